"""The part `commands`: what the commands for messages cost in each kind of queue, at two sizes.

The larger queue has ten times the messages of the smaller one. The cost is the processor time of the nodes.
"""

import contextlib
import json
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple

from pika import spec

from bench import generator
from bench.clusters import NODES, ClusterError, cpu_s
from bench.comparison import Results
from bench.generator import Figures
from bench.growth import MIB, set_up
from bench.probes import peak_memory
from bench.wide import amqp, sizes
from bench.wide.servers import Servers
from bench.wide.sizes import Case, Trial
from bench.wide.steps import STEP_S_MAX, wait_for
from bench.wide.watchers import bystander, longest_turn
from bench.workload import Plan

BODY = b"x" * 1024
MESSAGES = 200_000
CUSTOMERS = 10
HOUR_MS = 3_600_000
PROBE_S = 0.02
SCATTER = 7919
"""A prime. Its multiples give neighbouring messages times that lie far apart."""


@dataclass(frozen=True)
class Kind:
    """`headers` and `properties` take the number of a message. `is_ready`: its messages end up ready."""

    arguments: dict[str, Any] = field(default_factory=dict)
    headers: Callable[[int], dict[str, Any]] = lambda _: {}
    properties: Callable[[int], dict[str, Any]] = lambda _: {}
    is_ready: bool = True

    def properties_of(self, number: int) -> spec.BasicProperties:
        headers = {"customer": f"c{number % CUSTOMERS}", "order": f"o{number % 500}", **self.headers(number)}
        return spec.BasicProperties(delivery_mode=2, headers=headers, **self.properties(number))


KINDS = {
    "plain": Kind(),
    "priorities": Kind({"x-max-priority": 4}, properties=lambda number: {"priority": number % 5}),
    "ordered": Kind({"x-order-by": "header:order"}),
    "fair": Kind({"x-fair-by": "header:order"}),
    "unique": Kind({"x-message-deduplication": True}, lambda number: {"x-deduplication-header": str(number)}),
    "expiring": Kind(properties=lambda number: {"expiration": str(HOUR_MS + number * SCATTER % HOUR_MS)}),
    "once-delayed": Kind(headers=lambda number: {"x-delay": 500 + number * SCATTER % 2000}),
    "delayed": Kind(headers=lambda number: {"x-delay": HOUR_MS + number * SCATTER % HOUR_MS}, is_ready=False),
}


class Cost(NamedTuple):
    """`turn_s` is processor time of a node, and `wait_s` is what another client has waited for a confirm."""

    seconds: float
    nodes_s: float
    turn_s: float
    wait_s: float
    command_bytes: int


def commands(trial: Trial, count: int, *, kind: Kind) -> None:
    small, large = [_costs(trial, kind, each) for each in (count // 10, count)]
    for name, cost in large.items():
        trial.note(f"{name}: cost / that of a tenth", cost.nodes_s / small[name].nodes_s)
        for size, each in (("a tenth", small[name]), ("all", cost)):
            trial.note(f"{name} of {size}: longest turn, ms", 1000 * each.turn_s)
            trial.note(f"{name} of {size}: longest wait of a client, ms", 1000 * each.wait_s)
    for name in ("dump", "load"):
        trial.note(f"{name}, messages/s", count / large[name].seconds)
        trial.note(f"{name} of a tenth: memory, MiB", small[name].command_bytes / MIB)
        trial.note(f"{name} of all: memory, MiB", large[name].command_bytes / MIB)
    if len(trial.servers.hosts) == NODES:
        _compare_with_clients(trial)


def _compare_with_clients(trial: Trial) -> None:
    set_up(trial.servers, "rate")
    rate = generator.run("traffic", trial.servers.hosts, {"name": "rate", "seconds": 3})["rate"]
    trial.note("a publisher and a consumer, messages/s", rate)
    for name in ("dump", "load"):
        share = trial.figures[f"{name}, messages/s"] / rate
        trial.note(f"{name}: rate / that of a publisher and a consumer", share)


def _costs(trial: Trial, kind: Kind, count: int) -> dict[str, Cost]:
    servers = trial.servers
    queue, other, origin = (f"{name}-{count}" for name in ("queue", "other", "origin"))
    file, costs = str(servers.data / f"{queue}.jsonl"), {}
    selected, rest = count // CUSTOMERS, count - count // CUSTOMERS

    def run(name: str, *words: str, says: int | None) -> None:
        costs[name] = _cost(servers, words, says)
        trial.note(f"{name}, {count:,} messages, s", costs[name].seconds)

    _declare(servers, queue, kind.arguments)
    _declare(servers, other, {})
    _fill(servers, queue, kind, count)
    _wait_until_ready(servers, queue, count if kind.is_ready else 0)
    run("search", "browse", queue, "--text", "absent", says=None)
    run("dump", "dump", queue, file, says=count)
    run("remove", "remove", queue, "--header", "customer=c1", says=selected)
    run("move", "move", queue, "--all", "--to", other, says=rest)
    run("load", "load", file, "--to", queue, says=count)
    state = "ready" if kind.is_ready else "delayed"
    run("reschedule", "reschedule", queue, "--all", "--state", state, "--in", "3h", says=count)
    run("remove all", "remove", queue, "--all", says=count)
    if kind.is_ready:
        dead_letters = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}
        _declare(servers, origin, {"x-message-ttl": 0, **dead_letters})
        _fill(servers, origin, kind, count)
        _wait_until_ready(servers, queue, count)
        _run(servers, "queues", "change", origin, "x-message-ttl=10d")
        run("redrive", "redrive", queue, "--all", says=count)
        _run(servers, "purge", origin)
    _run(servers, "purge", other)
    return costs


def _declare(servers: Servers, queue: str, arguments: dict[str, Any]) -> None:
    with contextlib.closing(amqp.Client(servers.hosts[0])) as client:
        client.call(spec.Queue.Declare(queue=queue, durable=True, arguments=arguments))


def _fill(servers: Servers, queue: str, kind: Kind, count: int) -> None:
    with contextlib.closing(amqp.Client(servers.hosts[0])) as client:
        for number in range(count):
            client.publish("", queue, BODY, kind.properties_of(number))
        client.call(spec.Channel.Close(200, "", 0, 0))


def _wait_until_ready(servers: Servers, queue: str, count: int) -> None:
    def ready() -> int:
        return int(json.loads(servers.request(f"queues/%2F/{queue}"))["messages_ready"])

    wait_for("ready messages", ready, count, pause_s=0.5)


def _command(servers: Servers, *words: str) -> list[str]:
    return servers.command(*words, "--url", servers.http(0))


def _run(servers: Servers, *words: str) -> None:
    done = subprocess.run(_command(servers, *words), capture_output=True, text=True, check=False)
    if done.returncode:
        raise ClusterError(f"warren {' '.join(words)}: {done.stderr.strip()}")


def _cost(servers: Servers, words: tuple[str, ...], says: int | None) -> Cost:
    """`says`: the number of messages that the command must report."""
    servers.wait_until_at_rest()
    most = Figures()
    with contextlib.closing(amqp.confirming(servers.hosts[0])) as client:
        client.call(spec.Queue.Declare(queue="probe", durable=True, arguments={"x-max-length": 1}))
        with (
            longest_turn(most, "turn_s", servers, PROBE_S),
            bystander(most, partial(client.publish_in_turn, "", "probe")),
        ):
            began_s, before_s = time.monotonic(), sum(map(cpu_s, servers.pids()))
            command = subprocess.Popen(
                _command(servers, *words), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
            )
            with command, peak_memory(command.pid) as peak_bytes:
                output, _ = command.communicate(timeout=STEP_S_MAX)
            seconds, nodes_s = time.monotonic() - began_s, sum(map(cpu_s, servers.pids())) - before_s
    if command.returncode or (says is not None and f"{says} messages" not in output.replace(",", "")):
        raise ClusterError(f"warren {' '.join(words)}: {output.strip()[-300:]}")
    return Cost(seconds, nodes_s, most["turn_s"], most["bystander_s"], peak_bytes.result())


CASES = {
    f"{name}-queue": Case(
        partial(commands, kind=kind), MESSAGES, NODES if name == "plain" else 1, {"move_queues": "false"}
    )
    for name, kind in KINDS.items()
}
"""Replicas repeat the work of a leader, so the other kinds are measured on one node."""


def measure(plan: Plan, log: Callable[[str], None]) -> Results:
    return sizes.measure(plan, log, CASES)
