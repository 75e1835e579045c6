"""The part `moves`: how fast a queue moves with its backlog, and how new nodes relieve full ones."""

import contextlib
import json
import re
import signal
import statistics
import time
import urllib.request
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import pika

from bench import generator
from bench.clusters import NODES, ClusterError, cpu_s
from bench.comparison import Results
from bench.generator import Figures, LoadError, Settings
from bench.growth import MIB, drain, fill, set_up
from bench.wide import sizes
from bench.wide.servers import Servers
from bench.wide.sizes import Case, Trial
from bench.wide.steps import STEP_S_MAX, wait_for
from bench.wide.watchers import noting_most
from bench.workload import Plan

BODY_BYTES = 2000
MESSAGES_PER_MB = 1_000_000 // BODY_BYTES
BACKLOG: Settings = {"size": BODY_BYTES, "kind": "classic"}
BESIDE: Settings = {"name": "beside", "seconds": STEP_S_MAX}
QUEUES = 24
TURNS = 3
PROBE_S = 0.2
BALANCING_S_MAX = 3_600
REST_S = 40
"""The cluster is at rest when nothing has moved for so long, and no node has freed a hundredth of its bytes."""
COPIED = ("warren_queue_move_sent_bytes_total", "warren_snapshot_sent_bytes_total")


def beside_a_replica(trial: Trial, size_mb: int) -> None:
    """In turns, a node copies a backlog that it has missed, and that backlog moves: alone, and beside other traffic."""
    servers, rates, shares = trial.servers, list[tuple[float, float]](), []
    set_up(servers, "beside")
    set_up(servers, "deep", **BACKLOG)
    for _ in range(TURNS):
        servers.end([NODES - 1], signal.SIGTERM)
        fill(servers, "deep", size_mb * MESSAGES_PER_MB, **BACKLOG, publish_at=0)
        rates.append((_catch_up(servers, size_mb), size_mb / _move(servers)))
        servers.wait_until_at_rest()
        alone = generator.run("traffic", servers.hosts, BESIDE | {"seconds": 5})
        with generator.background_traffic(servers.hosts, BESIDE) as during:
            trial.note("a move beside other traffic, MB/s", size_mb / _move(servers))
        shares.append(during["rate"] / alone["rate"])
        generator.run("purge", servers.hosts, {"name": "deep"})
    trial.note("a replica's copy, MB/s", statistics.median([copy for copy, _ in rates]))
    trial.note("a move, MB/s", statistics.median([move for _, move in rates]))
    trial.note("a move / a replica's copy", statistics.median([move / copy for copy, move in rates]))
    trial.note("rate of another queue during a move / before", statistics.median(shares))


def _catch_up(servers: Servers, size_mb: int) -> float:
    """Start the last node. Returns the MB a second of the middle of its snapshot."""
    before = _sum(servers, COPIED[1], range(NODES - 1))

    def sent_mb() -> int:
        return int(_sum(servers, COPIED[1], range(NODES - 1)) - before) // 1_000_000

    def wait_until(share: float) -> float:
        goal = int(share * size_mb)
        return wait_for("MB", lambda: min(sent_mb(), goal), goal, pause_s=0.2)

    servers.spawn(NODES - 1)
    wait_until(0.1)
    took_s = wait_until(0.7)
    servers.launch(())
    servers.wait_until_at_rest()
    servers.wait_until_settled()
    return 0.6 * size_mb / took_s


def _move(servers: Servers) -> float:
    """Move the backlog to a shard without queues. Returns the seconds."""
    used = servers.shards_of_queues().values()
    target = next(shard for shard in range(1, len(used) + 2) if shard not in used)
    servers.request("queues/%2F/deep-0/move", {"shard": target})
    return wait_for("moves", lambda: int(servers.shards_of_queues()["deep-0"] == target), 1, pause_s=0.2)


def growth(trial: Trial, size_mb: int) -> None:
    """The cost of a move at a tenth of the size and at all of it, on one node."""
    servers = trial.servers
    set_up(servers, "deep", **BACKLOG)
    for before_mb, now_mb in ((0, size_mb // 10), (size_mb // 10, size_mb)):
        fill(servers, "deep", (now_mb - before_mb) * MESSAGES_PER_MB, **BACKLOG)
        servers.wait_until_at_rest()
        before_s, title = cpu_s(servers.pid(0)), f"a move of {now_mb:,} MB"
        with _watching(trial, title, ["deep-0"]):
            _move(servers)
        trial.note(f"{title}: processor time, s", cpu_s(servers.pid(0)) - before_s)


def full_nodes(trial: Trial, size_mb: int) -> None:
    """Three nodes are under the disk alarm, with queues that share their log entries, and a stream. Three more join."""
    servers, each = trial.servers, size_mb * MESSAGES_PER_MB // (QUEUES + 1)
    loads = {
        "full": (QUEUES * each, BACKLOG | {"queues": QUEUES, "scatter": 1}),
        "stream": (each, BACKLOG | {"kind": "stream"}),
    }
    with trial.step("filling"):
        for name, (count, settings) in loads.items():
            generator.run("setup", servers.hosts[:1], {"name": name, **settings})  # all in one shard
            fill(servers, name, count, **settings, publish_at=0)
    _shrink_disks(servers, size_mb)
    trial.note_memory("when full")
    with _watching(trial, "from the join to rest", [f"full-{number}" for number in range(QUEUES)]):
        servers.launch(range(NODES, 2 * NODES))
        trial.note(
            "until the alarm ends, s", wait_for("disk alarms", partial(_alarms, servers), 0, pause_s=5)
        )
        stored = _wait_for_rest(servers)
    trial.note("fullest node / mean", max(stored) / statistics.mean(stored))
    trial.note("stored by all nodes, MB", sum(stored) / 1e6)
    trial.note("sent by moves, MB", _sum(servers, COPIED[0], servers.nodes) / 1e6)
    trial.note("sent by snapshots, MB", _sum(servers, COPIED[1], servers.nodes) / 1e6)
    for name, (count, settings) in loads.items():
        consumed = drain(servers, name, count, **settings, consumers=settings.get("queues", 1))["consumed"]
        if consumed != count:
            raise LoadError(f"{consumed:,.0f} of {count:,} messages were consumed")


def _shrink_disks(servers: Servers, size_mb: int) -> None:
    """Restart the nodes with room for a little less than they have."""
    reserve_bytes = max(size_mb * MIB // 5, 256 * MIB)
    servers.end(range(NODES), signal.SIGTERM)
    servers.settings |= {
        "store_size_bytes_max": str(size_mb * 1_000_000 + reserve_bytes),
        "disk_free_bytes_min": str(reserve_bytes),
    }
    servers.launch(range(NODES))
    wait_for("disk alarms", partial(_alarms, servers), NODES, pause_s=1)


def _wait_for_rest(servers: Servers) -> list[int]:
    """Returns the bytes that each node stores."""
    last, since_s = list[int](), time.monotonic()

    def rested_s() -> int:
        nonlocal last, since_s
        stored = [
            sum(shard["log_bytes"] for shard in _status(servers, node)["shards"]) for node in servers.nodes
        ]
        cluster = json.loads(servers.request("cluster"))
        has_changed = not last or any(
            abs(new - old) > max(last) / 100 for new, old in zip(stored, last, strict=True)
        )
        if has_changed or cluster["moves"] or cluster["queue_moves"]:
            last, since_s = stored, time.monotonic()
        return min(int(time.monotonic() - since_s), REST_S)

    wait_for("seconds of rest", rested_s, REST_S, pause_s=5, limit_s=BALANCING_S_MAX)
    return last


@contextlib.contextmanager
def _watching(trial: Trial, title: str, queues: list[str]) -> Iterator[None]:
    """A client gets and returns one message of each queue, again and again."""
    servers, most, trial.probe_s = trial.servers, Figures(), PROBE_S
    with pika.BlockingConnection(pika.URLParameters(f"amqp://{servers.hosts[0]}")) as connection:
        channel = connection.channel()

        def get_s(name: str) -> float:
            began_s = time.monotonic()
            channel.basic_reject(channel.basic_get(name)[0].delivery_tag)
            return time.monotonic() - began_s

        with (
            trial.step(title),
            noting_most(most, "get_s", [lambda: max(map(get_s, queues))], PROBE_S),
            noting_most(most, "bytes", [servers.memory_bytes], 1),
        ):
            yield
    trial.note(f"{title}: longest pause of a client, s", most["get_s"])
    trial.note(f"{title}: peak of memory, MiB", most["bytes"] / MIB)


def _alarms(servers: Servers) -> int:
    return sum(alarm["name"] == "disk" for node in range(NODES) for alarm in _status(servers, node)["alarms"])


def _status(servers: Servers, node: int) -> dict[str, Any]:
    if (status := servers.status(node, timeout_s=STEP_S_MAX)) is None:
        raise ClusterError(f"node {node + 1} does not answer")
    return status


def _sum(servers: Servers, metric: str, nodes: range) -> float:
    total = 0.0
    for node in nodes:
        with urllib.request.urlopen(f"{servers.http(node)}/metrics", timeout=STEP_S_MAX) as answer:
            total += float(re.findall(rf"^{metric}\S* (\S+)$", answer.read().decode(), re.MULTILINE)[0])
    return total


CASES = {
    "move-rate": Case(beside_a_replica, 1_000, settings={"move_queues": "false"}),
    "move-growth": Case(growth, 10_000, nodes=1, settings={"move_queues": "false"}),
    "full-nodes": Case(full_nodes, 10_000, nodes=2 * NODES),
}
"""The sizes are in MB."""


def measure(plan: Plan, log: Callable[[str], None]) -> Results:
    return sizes.measure(plan, log, CASES)
