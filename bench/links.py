"""What a shovel carries beside RabbitMQ's, its memory at two sizes of backlog, and what idle links cost."""

import contextlib
import itertools
import json
import time
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import pika

from bench import backlogs, generator, report
from bench.clusters import GUEST, MIB, WARREN, YOUNG_S, Warren, cpu_s, private_bytes
from bench.comparison import Results, Series, in_turns, progress_line
from bench.generator import Figures, LoadError
from bench.rabbitmq import RabbitMq
from bench.tables import Table, number
from bench.workload import Plan
from node.links.amqp.source import IDLE_POLL_MS

PLUGINS = ("rabbitmq_shovel",)
PROTOCOLS = ("amqp091", "local")
"""By which RabbitMQ's shovel reaches its own cluster. The first is its default."""
BACKLOGS = (100_000, 1_000_000)
IDLE_LINKS = 100
POLL_S = 0.1
WAIT_S_MAX = 60.0

_rounds = itertools.count()


def measure_rates(
    ours: list[Warren], rival: RabbitMq | None, plan: Plan, log: Callable[[str], None]
) -> Results:
    contenders = {cluster.name: partial(_carry, cluster, PROTOCOLS[0], plan) for cluster in ours}
    if rival is not None:
        contenders |= {f"{rival.name} {each}": partial(_carry, rival, each, plan) for each in PROTOCOLS}
    series = in_turns(contenders, plan.rounds)
    log(progress_line("shovel", series))
    return {"shovel": series}


def _carry(cluster: Warren | RabbitMq, protocol: str, plan: Plan) -> Figures:
    """One round. The backlog is what a publisher sends in its time: no shovel is faster than that."""
    name = f"bench-shovel{next(_rounds)}"
    generator.run("setup", cluster.hosts[:1], {"name": name, "queues": 2})
    filling: generator.Settings = {
        "name": name,
        "consumers": 0,
        "seconds": plan.seconds + plan.warmup,
        "warmup": 0,
    }
    generator.run("traffic", cluster.hosts, filling)
    try:
        with lengths(cluster) as length:
            backlog = length(f"{name}-0")
            _create(cluster, f"{name}-0", f"{name}-1", protocol=protocol)
            try:
                return {"rate": rate(_arrivals(partial(length, f"{name}-1"), plan), backlog)}
            finally:
                delete_shovel(cluster, f"{name}-0")
    finally:
        generator.run("teardown", cluster.hosts, {"name": name, "queues": 2})


def _arrivals(length: Callable[[], int], plan: Plan) -> list[tuple[float, int]]:
    """Times, with the length of the destination. The warm-up begins with its first message."""
    wait(length, "the shovel carries nothing")
    time.sleep(plan.warmup)
    samples: list[tuple[float, int]] = []
    while not samples or samples[-1][0] < samples[0][0] + plan.seconds:
        count = length()
        samples.append((time.monotonic(), count))
        time.sleep(POLL_S)
    return samples


def rate(samples: list[tuple[float, int]], backlog: int) -> float:
    """Messages a second, for as long as the source had any."""
    busy = [sample for sample in samples if sample[1] < backlog]
    if len(busy) < 2:
        raise LoadError("the backlog was gone before the measurement: raise --seconds")
    (first_s, first), (last_s, last) = busy[0], busy[-1]
    return (last - first) / (last_s - first_s)


def measure_costs(plan: Plan, log: Callable[[str], None]) -> Results:
    """Of Warren alone, and once each."""
    with Warren() as plain:
        with Warren() as linked:
            idle = _idle(plain, linked, plan)
        log(f"idle       {idle}")
        memory = [_memory(plain, count // 10 if plan.quick else count) for count in BACKLOGS]
        log(f"memory     {memory}")
    return {"memory": {WARREN: Series(memory)}, "idle": {WARREN: Series([idle])}}


def _memory(cluster: Warren, count: int) -> Figures:
    """A consumer empties the destination meanwhile."""
    source, destination = f"bench-from{count}", f"bench-to{count}"
    for name in (source, destination):
        backlogs.set_up(cluster, name)
    backlogs.fill(cluster, source, count)
    pids = cluster.pids()
    before = peak = sum(map(private_bytes, pids))
    _create(cluster, f"{source}-0", f"{destination}-0")
    with ThreadPoolExecutor(1) as thread:
        draining = thread.submit(backlogs.drain, cluster, destination, count, seconds=3 * WAIT_S_MAX)
        while not draining.done():
            peak = max(peak, sum(map(private_bytes, pids)))
            time.sleep(POLL_S)
    if (consumed := draining.result()["consumed"]) != count:
        raise LoadError(f"the shovel has carried {consumed:,.0f} of {count:,} messages")
    delete_shovel(cluster, f"{source}-0")
    return {"backlog": count, "before_mib": before / MIB, "peak_mib": peak / MIB}


def _idle(plain: Warren, linked: Warren, plan: Plan) -> Figures:
    """Two clusters with the same queues, at the same time. Each link has one local end, and one over TCP."""
    for cluster in (plain, linked):
        backlogs.set_up(cluster, "bench-idle", queues=IDLE_LINKS + 1)
    for each, host in zip(range(IDLE_LINKS), itertools.cycle(linked.hosts)):
        _create(linked, f"bench-idle-{each}", f"bench-idle-{IDLE_LINKS}", destination_uri=f"amqp://{host}")
    wait(
        lambda: [row["state"] for row in _api(linked, "GET", "links")] == ["running"] * IDLE_LINKS,
        "the idle links do not all run",
    )
    time.sleep(YOUNG_S)
    seconds = plan.seconds if plan.quick else IDLE_POLL_MS / 1000
    pids = {"plain": plain.pids(), "linked": linked.pids()}
    before = {name: sum(map(cpu_s, each)) for name, each in pids.items()}
    time.sleep(seconds)
    figures: Figures = {"links": IDLE_LINKS}
    for name, its in pids.items():
        figures[f"{name}_percent"] = 100 * (sum(map(cpu_s, its)) - before[name]) / seconds
        figures[f"{name}_mib"] = sum(map(private_bytes, its)) / MIB
    return figures


def table(results: Results) -> Table:
    rows = report.ratio_table([report.Line("a shovel, 1 KiB", results["shovel"], ("rate",))])
    alone = []
    for run in results["memory"][WARREN].runs:
        alone += [
            (f"a backlog of {run['backlog']:,.0f}", "memory before the shovel, MiB", run["before_mib"]),
            ("", "most memory while it is carried, MiB", run["peak_mib"]),
        ]
    (idle,) = results["idle"][WARREN].runs
    for title, name in (("idle, without links", "plain"), (f"idle, {idle['links']:.0f} links", "linked")):
        alone += [
            (title, "CPU, % of a core", idle[f"{name}_percent"]),
            ("", "memory, MiB", idle[f"{name}_mib"]),
        ]
    return rows + [[title, unit, number(figure), *[""] * (len(rows[0]) - 3)] for title, unit, figure in alone]


# -- the brokers


def _create(
    cluster: Warren | RabbitMq,
    source: str,
    destination: str,
    *,
    protocol: str = PROTOCOLS[0],
    destination_uri: str = "amqp://",
) -> None:
    """A shovel with the name of its source."""
    value: dict[str, object] = {"src-queue": source, "dest-queue": destination}
    for end, uri in (("src", "amqp://"), ("dest", destination_uri)):
        value |= {f"{end}-uri": uri, f"{end}-protocol": protocol, f"{end}-predeclared": True}
    put_shovel(cluster, source, value)


def put_shovel(cluster: Warren | RabbitMq, name: str, value: dict[str, object]) -> None:
    if isinstance(cluster, Warren):
        _api(cluster, "PUT", f"parameters/shovel/%2F/{name}", {"value": value})
    else:
        cluster.control("set_parameter", "shovel", name, json.dumps(value))


def delete_shovel(cluster: Warren | RabbitMq, name: str) -> None:
    if isinstance(cluster, Warren):
        _api(cluster, "DELETE", f"parameters/shovel/%2F/{name}")
    else:
        cluster.control("clear_parameter", "shovel", name)


def _api(cluster: Warren, method: str, path: str, body: object = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(
        f"{cluster.http(0)}/api/{path}", data, {"Authorization": GUEST}, method=method
    )
    with urllib.request.urlopen(request, timeout=WAIT_S_MAX) as answer:
        return json.loads(answer.read() or b"null")


@contextlib.contextmanager
def lengths(cluster: Warren | RabbitMq) -> Iterator[Callable[[str], int]]:
    """Yields a function that counts the ready messages of a queue."""
    try:
        with pika.BlockingConnection(pika.URLParameters(f"amqp://{cluster.hosts[0]}")) as connection:
            channel = connection.channel()
            yield lambda queue: int(channel.queue_declare(queue, passive=True).method.message_count)
    except pika.exceptions.AMQPError as error:
        raise LoadError(f"counting messages: {error!r}") from error


def wait(holds: Callable[[], object], complaint: str) -> None:
    deadline = time.monotonic() + WAIT_S_MAX
    while not holds():
        if time.monotonic() > deadline:
            raise LoadError(f"{complaint} after {WAIT_S_MAX:.0f} s")
        time.sleep(POLL_S)
