"""The part `sizes`: the sizes of docs/operations/sizing.md, on three nodes of 1 GiB, through a kill and restarts.

The part `sizing` is its short form, which that page shows. It ends when the killed node is back.
"""

import contextlib
import json
import resource
import signal
import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

import pika
from pika import spec

from bench.clusters import MIB, NODES, WARREN, YOUNG_S
from bench.comparison import Results, Series, recording_errors
from bench.generator import Figures, LoadError
from bench.tables import Table, number
from bench.wide import amqp, loads
from bench.wide.devices import Count
from bench.wide.fleet import Fleet
from bench.wide.servers import Servers
from bench.wide.steps import wait_for
from bench.wide.watchers import longest_turn
from bench.workload import Plan

MEMORY_BYTES = 1024 * MIB
QUICK_DIVISOR = 10
SPARE_DESCRIPTORS = 2000
QUEUES_PER_VHOST = 100
BACKLOG_MESSAGES = 1000
VICTIM = NODES - 1


class Trial:
    """The figures of one size. Those of earlier steps stay if a later one fails."""

    def __init__(
        self, servers: Servers, figures: Figures, log: Callable[[str], None], *, is_short: bool = False
    ) -> None:
        self.servers, self.figures, self._log, self.is_short = servers, figures, log, is_short
        self.probe_s = 0.05

    @contextlib.contextmanager
    def step(self, name: str) -> Iterator[None]:
        """Notes its time, and the longest turn in it."""
        with longest_turn(self.figures, f"{name}: longest turn, s", self.servers, self.probe_s):
            began_s = time.monotonic()
            yield
            took_s = self.figures[f"{name}, s"] = time.monotonic() - began_s
        self._log(
            f"{name}: {number(took_s)} s, longest turn {number(self.figures[f'{name}: longest turn, s'])} s"
        )

    def note(self, figure: str, value: float) -> None:
        self.figures[figure] = value
        self._log(f"{figure}: {number(value)}")

    def note_memory(self, when: str) -> None:
        self.note(f"memory {when}, MiB", self.servers.memory_bytes() / MIB)


def empty(trial: Trial, _: int) -> None:
    time.sleep(YOUNG_S)
    _through_restarts(trial, loads.FANOUT, "")


def sessions(trial: Trial, count: int, *, has_tls: bool = False, cores: float = 0) -> None:
    """As many are connected as two nodes have descriptors for. The others fetch their messages at the end."""
    servers = trial.servers
    descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)[1] - SPARE_DESCRIPTORS
    away = range(min(count, (NODES - 1) * descriptors), count)
    hosts = servers.mqtts_hosts if has_tls else servers.mqtt_hosts
    trial.note("connections", away.start)
    with contextlib.closing(Fleet(hosts, away.start, has_tls=has_tls)) as fleet:
        with trial.step("subscribe"):
            before = servers.memory_bytes()
            fleet.visit(away, loads.RECONNECT_WINDOW)
            if away:
                trial.note(
                    "a session that is away, KiB", (servers.memory_bytes() - before) / len(away) / 1024
                )
            fleet.connect(loads.RECONNECT_WINDOW)
        if cores:
            servers.cap(cores)
            trial.probe_s /= cores
        with trial.step("a message to all"):
            fleet.reach_all(servers.mqtt_hosts[0])
        trial.note_memory("when full")
        closed = _through_failover(trial, fleet)
        if not trial.is_short:
            closed += _through_kill_of_all(trial, fleet)
            with trial.step("those that were away fetch their messages"):
                fleet.visit(away, loads.RECONNECT_WINDOW)
        trial.note_memory("at the end")
        trial.note("deliveries", fleet.count(Count.RECEIVED))
        trial.note("failed logins", fleet.count(Count.FAILED_LOGINS))
        trial.note("closed by a living node", by_living := _closed(fleet) - closed)
        fleet.check()
        if by_living:
            raise LoadError(f"living nodes have closed {by_living:,} devices")


def _through_failover(trial: Trial, fleet: Fleet) -> int:
    """The kill comes right after the PUBACK of a message to all. Returns how many connections it ended."""
    servers, host = trial.servers, trial.servers.mqtt_hosts[0]
    fleet.publish(host)
    before = fleet.count(Count.CLOSED + VICTIM)
    with trial.step("failover"):
        servers.end([VICTIM])
        wait_for("closed devices", lambda: min(fleet.count(Count.CLOSED + VICTIM) - before, 1), 1)
        fleet.wait_until_online()
        fleet.reach_all(host, 0)
    closed = fleet.count(Count.CLOSED + VICTIM) - before
    trial.note("closed by a living node until the failover has ended", _closed(fleet) - closed)
    with trial.step("start of the killed node"):
        servers.launch([VICTIM])
    return closed


def _through_kill_of_all(trial: Trial, fleet: Fleet) -> int:
    """Like `_through_failover`."""
    servers, host = trial.servers, trial.servers.mqtt_hosts[0]
    fleet.publish(host)
    fleet.wait_until_online()
    servers.end(servers.nodes)
    wait_for("devices online", lambda: fleet.count(Count.ONLINE), 0)
    with trial.step("start of all nodes"):
        servers.launch(servers.nodes)
    with trial.step("all devices return"):
        fleet.wait_until_online()
        fleet.reach_all(host, 0)
    return len(fleet.online)


def _closed(fleet: Fleet) -> int:
    return sum(fleet.count(Count.CLOSED + node) for node in range(NODES))


def topology(trial: Trial, count: int) -> None:
    """Queues with a topic binding each, in many virtual hosts."""
    servers = trial.servers
    vhosts = ["/", *[f"tenant-{each}" for each in range(1, count // QUEUES_PER_VHOST)]]
    with trial.step("import"):
        loads.import_queues(servers, count, vhosts)
    _through_restarts(trial, "amq.topic", "to.wide-0")
    with trial.step("export"):
        exported = servers.request("definitions")
    document = json.loads(exported)
    found = [len(document[kind]) for kind in ("queues", "bindings", "vhosts")]
    if found != [count, count, len(vhosts)]:
        raise LoadError(f"the queues, bindings and virtual hosts that are left number {found}")


def backlog(trial: Trial, count: int) -> None:
    """The same messages wait in each of many queues."""
    servers = trial.servers
    with trial.step("import"):
        loads.import_queues(servers, count, ["/"], loads.FANOUT)
    with trial.step("publish"), contextlib.closing(amqp.confirming(servers.hosts[0])) as publisher:
        publisher.publish_in_turn(loads.FANOUT, times=BACKLOG_MESSAGES - 1)
    _through_restarts(trial, loads.FANOUT, "")
    with pika.BlockingConnection(pika.URLParameters(f"amqp://{servers.hosts[VICTIM]}")) as connection:
        channel = connection.channel()
        for name in map("wide-{}".format, range(0, count, 97)):
            answer: spec.Queue.DeclareOk = channel.queue_declare(name, passive=True).method
            if answer.message_count != BACKLOG_MESSAGES:
                raise LoadError(f"{name} has {answer.message_count:,} of {BACKLOG_MESSAGES:,} messages")


def _through_restarts(trial: Trial, exchange: str, key: str) -> None:
    """The failover ends when one more message is confirmed, and every shard has a leader."""
    servers = trial.servers
    with trial.step("coming to rest"):
        servers.wait_until_at_rest()
    trial.note_memory("when full")
    with contextlib.closing(amqp.confirming(servers.hosts[0])) as publisher, trial.step("failover"):
        servers.end([VICTIM])
        publisher.publish_in_turn(exchange, key)
        wait_for("shards without a leader", partial(_leaderless, servers), 0, pause_s=0.1)
    with trial.step("start of the killed node"):
        servers.launch([VICTIM])
    if trial.is_short:
        return
    with trial.step("rolling restart"):
        for node in servers.nodes:
            servers.end([node], signal.SIGTERM)
            servers.launch([node])
    servers.end(servers.nodes)
    with trial.step("start of all nodes"):
        servers.launch(servers.nodes)
    trial.note_memory("at the end")


def _leaderless(servers: Servers) -> int:
    status = servers.status(0, timeout_s=60)
    if status is None:
        raise LoadError("the first node does not answer")
    return sum(not shard["leader"] or shard["leader"] == f"n{VICTIM + 1}" for shard in status["shards"])


class Case(NamedTuple):
    run: Callable[[Trial, int], None]
    size: int


CASES = {
    "empty": Case(empty, 0),
    "sessions": Case(sessions, 100_000),
    "slow-nodes": Case(partial(sessions, has_tls=True, cores=0.1), 10_000),
    "topology": Case(topology, 100_000),
    "wide-backlog": Case(backlog, 10_000),
}


def measure(plan: Plan, log: Callable[[str], None], *, is_short: bool = False) -> Results:
    """In the short form, the limit of memory is only the nodes' setting, and no control group enforces it."""
    results: Results = {}
    for name in filter(plan.includes, CASES):
        run, count = CASES[name]
        series = results.setdefault(name, {WARREN: Series()})[WARREN]
        for _ in range(plan.rounds):
            size = count // QUICK_DIVISOR if plan.quick else count
            log(f"{name}, {size:,}")
            series.runs.append({"size": size})
            settings = {"memory_bytes_max": str(MEMORY_BYTES)}
            with (
                recording_errors(series),
                Servers(memory_bytes=0 if is_short else MEMORY_BYTES, settings=settings) as servers,
            ):
                run(Trial(servers, series.runs[-1], log, is_short=is_short), size)
    return results


def table(results: Results) -> Table:
    columns = [brokers[WARREN] for brokers in results.values()]
    figures = dict.fromkeys(figure for series in columns for run in series.runs for figure in run)
    return [
        ["", *results],
        *[[each, *[number(series.median(each)) for series in columns]] for each in figures],
    ]
