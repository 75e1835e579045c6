"""Each query, with the JSON that 0.4.0 sends for it. Never change that JSON."""

import asyncio
import json
from types import SimpleNamespace
from typing import Any

import pytest

from cluster.recovery.participant import RecoveryStep
from cluster.types import Query
from node.management.api.resources.messages.remote_search import MessageSearch
from node.management.metrics.endpoints import Scrape
from node.management.mqtt import queries as mqtt
from node.management.queries import PING, TIMEOUT_S, Queries
from node.management.recovery import QueuesInGroups, RecoveryProgress
from node.management.stats import local, replicas
from node.management.status import CopiedBytes, LogSizes
from tests.management.api.simulated import SimulatedLoop
from tests.sim.world import START_MS

SEARCH: dict[str, Any] = {
    "uid": 7,
    "filters": {},
    "cursor": "c",
    "budget": [1, 2],
    "matches": 3,
    "body": [4, 5],
}
RELEASED: list[tuple[Query, dict[str, Any]]] = [
    (local.Clients("connections"), {"about": "clients", "kind": "connections"}),
    (local.Clients("channels", "c"), {"about": "clients", "kind": "channels", "connection": "c"}),
    (
        local.Clients("consumers", queue=["/", "q"]),
        {"about": "clients", "kind": "consumers", "queue": ["/", "q"]},
    ),
    (
        local.FirstConnections(9, "", None),
        {"about": "first connections", "first": 9, "text": "", "user": None},
    ),
    (local.CloseConnection("c", ""), {"about": "close", "name": "c", "reason": ""}),
    (local.CloseUserConnections("u", "r"), {"about": "close user", "name": "u", "reason": "r"}),
    (local.Traffic(), {"about": "traffic"}),
    (local.Traffic([]), {"about": "traffic", "queues": []}),
    (local.OwnSamples([["queue", 7]], [5]), {"about": "samples", "keys": [["queue", 7]], "times": [5]}),
    (local.LogLines("n1", [9, "", "", ""]), {"about": "log", "node": "n1", "wanted": [9, "", "", ""]}),
    (local.NodeInfo(), {"about": "node"}),
    (local.OwnTotals(), {"about": "totals"}),
    (local.HistoryRows(), {"about": "history"}),
    (replicas.ShardQueues([1], {"1": [7]}), {"about": "queues", "uids": {"1": [7]}, "shards": [1]}),
    (replicas.ShardVhosts([1], {"1": [0, 9]}), {"about": "vhosts", "uids": {"1": [0, 9]}, "shards": [1]}),
    (replicas.ShardSamples([1], [], [5]), {"about": "lengths", "keys": [], "times": [5], "shards": [1]}),
    (MessageSearch([1], **SEARCH), {"about": "messages", **SEARCH, "shards": [1]}),
    (mqtt.SessionConnections([["c", 1, 2]]), {"about": "mqtt connections", "sessions": [["c", 1, 2]]}),
    (mqtt.SessionFilters([["c", 1, 2]]), {"about": "mqtt filters", "sessions": [["c", 1, 2]]}),
    (CopiedBytes(), {"about": "copied"}),
    (LogSizes([1]), {"about": "sizes", "shards": [1]}),
    (Scrape("queues", None, []), {"about": "scrape", "endpoint": "queues", "vhosts": None, "families": []}),
    (RecoveryProgress(), {"about": "recovery progress"}),
    (QueuesInGroups([1]), {"about": "queues in", "groups": [1]}),
    (
        RecoveryStep("r", [1], [[1, 2]]),
        {"about": "recovery step", "roster": "r", "pause": [1], "create": [[1, 2]]},
    ),
    (
        RecoveryStep("r", force=[[1]], keepers=[[2]]),
        {"about": "recovery step", "roster": "r", "force": [[1]], "keepers": [[2]]},
    ),
]


async def answer(queries: Queries, request: dict[str, Any]) -> list[bytes]:
    return [part async for part in queries.answer_peer(json.dumps(request).encode())]


@pytest.mark.parametrize(("query", "released"), RELEASED, ids=[query.about for query, _ in RELEASED])
def test_query_is_understood_as_this_release_and_as_the_last_one_sends_it(
    query: Query, released: dict[str, Any]
) -> None:
    async def send(_node: int, request: bytes) -> list[bytes]:
        return await answer(queries, json.loads(request))

    queries = Queries(1, {1: "n1", 2: "n2"}, send)
    queries.serve(type(query), lambda received: [received == query])
    assert asyncio.run(queries.ask(2, query)) == [True]
    assert asyncio.run(answer(queries, released)) == [b"[true]"]


def test_what_a_newer_release_adds_is_ignored() -> None:
    queries = Queries(1, {1: "n1"}, pytest.fail)
    queries.serve(LogSizes, lambda query: query.shards)
    assert asyncio.run(answer(queries, {"about": "sizes", "shards": [1], "unit": "KiB"})) == [b"[1]"]
    assert asyncio.run(answer(queries, {"about": "streams"})) == []


def test_long_answer_is_awaited_while_its_node_lives() -> None:
    """The list of 18,000 connections takes a busy node longer than `TIMEOUT_S`."""

    async def send(_node: int, request: bytes) -> list[bytes]:
        await asyncio.sleep(0 if request == PING else 10 * TIMEOUT_S)
        return [b"[1]"]

    world: Any = SimpleNamespace(now_ms=START_MS, run=lambda until_ms: setattr(world, "now_ms", until_ms))
    with asyncio.Runner(loop_factory=lambda: SimulatedLoop(world, 50)) as runner:
        assert runner.run(Queries(1, {2: "n2"}, send).ask(2, local.NodeInfo())) == [1]
