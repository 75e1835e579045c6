"""Scatter-gather of statistics over the nodes."""

import asyncio
from collections.abc import Callable

import pytest

from node.management import queries
from node.management.stats.cluster import ClusterStats
from node.management.stats.local import Clients, NodeInfo
from tests.management.api.client import ApiDriver


class Peer:
    """Another node, which answers with a row of its own; frozen: it does not, and does not refuse either."""

    def __init__(self) -> None:
        self.thaw = asyncio.Event()
        self.asked = 0

    async def query(self, _node: int, query: bytes) -> list[bytes] | None:
        self.asked += 1
        await self.thaw.wait()
        return [b'[["open", "channels", 1]]' if b"traffic" in query else b'[{"name": "n2"}]']


def _with_peer(use: Callable[[ClusterStats, Peer], object]) -> None:
    async def run() -> None:
        peer = Peer()
        await use(ApiDriver("n2", send=peer.query).node.stats, peer)  # type: ignore[misc]

    asyncio.run(run())


def test_frozen_node_is_waited_for_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """The first query waits for it, later ones hardly do, until it responds again."""
    monkeypatch.setattr(queries, "TIMEOUT_S", 0.05)
    monkeypatch.setattr(queries, "LATE_PEER_TIMEOUT_S", 0)

    async def use(cluster: ClusterStats, peer: Peer) -> None:
        assert (await cluster.queries.ask_all(NodeInfo())).unreachable == ["n2"]
        monkeypatch.setattr(queries, "TIMEOUT_S", 60)
        assert (await cluster.queries.ask_all(NodeInfo())).unreachable == ["n2"]
        peer.thaw.set()
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        reported = await cluster.queries.ask_all(NodeInfo())
        assert (reported.unreachable, [row["name"] for row in reported.rows]) == ([], ["n1", "n2"])

    _with_peer(use)


def test_concurrent_traffic_queries_are_coalesced() -> None:
    async def use(cluster: ClusterStats, peer: Peer) -> None:
        peer.thaw.set()
        first, second = await asyncio.gather(cluster.traffic(), cluster.traffic())
        assert (peer.asked, first is second) == (1, True)

    _with_peer(use)


def test_query_for_one_connection_returns_only_it() -> None:
    """A page that shows one of 5,000 connections asks every few seconds."""

    async def api() -> list[str]:
        api_client = ApiDriver()
        api_client.connect()
        api_client.connect()
        reported = await api_client.node.queries.ask_all(Clients("channels", "client 1"))
        return [row["name"] for row in reported.rows]

    assert asyncio.run(api()) == ["client 1 (1)"]
