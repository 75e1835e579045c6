"""Scatter-gather of statistics over all nodes. Unreachable nodes are left out, and reported by name."""

import asyncio
import json
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from cluster.roster import node_name_of
from node.management.stats.local import CLOSED, ROWS_MAX, LocalStats
from node.management.stats.message_stats import add
from node.management.stats.shard_queries import ShardRows, query_shards
from node.management.stats.time_series import Key, key_of
from node.session.client import Kind, Row
from node.session.counters import Counted
from node.system.cooperative import filter_cooperatively, yield_if_due

logger = logging.getLogger(__name__)

LOGGED_MAX: Final = 500
"""Characters of a reason that the log has."""
TRAFFIC_S: Final = 2.0
"""How long the cluster's counters are cached."""
KEYS_MAX: Final = 500
"""Series per query."""

TIMEOUT_S: Final = 2.0
"""For a peer's response. Only this detects a peer that is frozen rather than dead."""
RETRY_TIMEOUT_S: Final = TIMEOUT_S / 10
"""The timeout for a peer that missed the previous query."""

QueryPeer = Callable[[int, bytes], Awaitable[list[bytes] | None]]
"""Queries a peer; see `cluster.transport.network.Network.query`."""
Changes = dict[Key, dict[str, list[tuple[int, int]]]]
"""By series and column: the index of each time at which the value changed, and the delta."""


class Reported(NamedTuple):
    """The rows of all nodes that responded, and the names of the others."""

    rows: list[Any]
    unreachable: list[str]


class ClusterTraffic:
    """The counters of all nodes, summed.

    Attributes:
        unreachable: nodes whose counters are missing.
        open: the numbers of connections and channels.
        held: ready, unacked and consumers of each exclusive queue, by uid.
    """

    def __init__(self, unreachable: list[str]) -> None:
        self.unreachable = unreachable
        self.open: dict[str, int] = {"connections": 0, "channels": 0}
        self.held: dict[int, tuple[int, int, int]] = {}
        self._counted: dict[tuple[str, Any], list[Counted]] = {}  # by each node that has counted something

    def merge(self, rows: list[Any]) -> None:
        for kind, name, value in rows:
            if kind == "open":
                self.open[name] += value
            elif kind == "held":
                self.held[name] = value
            else:
                self._counted.setdefault(key_of(kind, name), []).append(value)

    @property
    def churn(self) -> Counted:
        return add(self._counted.get(("churn", ""), []))

    def queue(self, uid: int) -> Counted:
        return add(self._counted.get(("queue", uid), []))

    def growth(self, key: Key) -> dict[str, float]:
        """How fast the numbers of messages change in an exclusive queue, or in those of a vhost."""
        return {name: rate for name, (_, rate) in add(self._counted.get(key, [])).items()}

    def exchange(self, vhost: str, name: str) -> Counted:
        return add(self._counted.get(("exchange", (vhost, name)), []))

    def vhosts(self, names: Iterable[str]) -> Counted:
        return add([each for name in names for each in self._counted.get(("vhost", name), [])])


class ClusterStats:
    """Queries this node through `local`, and the others through `query_peer`. `names`: of the members, by id; live."""

    def __init__(self, local: LocalStats, names: Mapping[int, str], query_peer: QueryPeer) -> None:
        self.local = local
        self._names = names
        self._query_peer = query_peer
        self._peers: dict[int, _Peer] = {}
        self._traffic: dict[bool, tuple[float, asyncio.Task[ClusterTraffic]]] = {}  # by has_queues
        self.copied_bytes = 0  # by all nodes for the moves in flight, as of `update_copied`

    async def clients(self, kind: Kind, connection: str | None = None) -> Reported:
        """Connections, channels or consumers, optionally of one connection. Older releases ignore that filter."""
        query = {"about": kind}
        return await self.query(query if connection is None else {**query, "connection": connection})

    async def first_connections(
        self, count: int, text: str, user: str | None
    ) -> tuple[list[Row], tuple[int, int]]:
        """Each node's first connections by vhost and name, of `user` (None: all) and with `text` in their names.

        Also returns how many others that user has, with and without the text. Older releases send all connections.
        """
        reported = await self.query({"about": "connections", "first": count, "text": text, "user": user})
        omitted = await filter_cooperatively(lambda row: isinstance(row, list), reported.rows)
        rows = await filter_cooperatively(lambda row: isinstance(row, dict), reported.rows)
        return rows, (sum([each[0] for each in omitted]), sum([each[1] for each in omitted]))

    async def consumers(self, vhost: str, queue: str) -> Reported:
        """The consumers of one queue. Older releases return all consumers."""
        return await self.query({"about": "consumers", "queue": [vhost, queue]})

    async def nodes(self) -> Reported:
        return await self.query({"about": "node"})

    async def update_copied(self) -> None:
        """While the cluster is at rest, this asks nobody."""
        host, responses = self.local.core.host, []
        if self.local.copied_bytes() is not None:
            nodes = [host.node, *host.failure_detector.contacts]
            responses = await asyncio.gather(*[self.query_node(node, {"about": "copied"}) for node in nodes])
        self.copied_bytes = sum([rows[0] for rows in responses if rows])

    async def close(self, connection: str, reason: str, user: str) -> bool:
        """Close a connection by name; False if no reachable node has it.

        The client gets `reason`, or RabbitMQ's text if that is empty. `user` is for the log.
        """
        logger.info("user %r closes connection %r: %s", user, connection, (reason or CLOSED)[:LOGGED_MAX])
        return bool((await self.query({"close": connection, "reason": reason})).rows)

    async def close_all(self, owner: str, reason: str, user: str) -> list[str]:
        """Like `close` for all connections of `owner`, in one pass. Returns their names. Older releases close none."""
        logger.info("user %r closes the connections of %r: %s", user, owner, (reason or CLOSED)[:LOGGED_MAX])
        return (await self.query({"close user": owner, "reason": reason})).rows

    async def traffic(self, queues: Sequence[int] | None = None) -> ClusterTraffic:
        """The counters of the cluster, at most `TRAFFIC_S` old.

        Args:
            queues: the uids of those whose counters are needed; None: all. Each takes some time of each node.
        """
        if queues:
            return await self._query_traffic({"about": "traffic", "queues": list(queues)})
        has_queues = queues is None
        now_s = asyncio.get_running_loop().time()
        cached = self._traffic.get(has_queues)
        if cached is None or now_s >= cached[0]:
            query = {"about": "traffic"} if has_queues else {"about": "traffic", "queues": []}
            task = asyncio.create_task(self._query_traffic(query))
            cached = self._traffic[has_queues] = (now_s + TRAFFIC_S, task)
        # One waiter's cancellation must not cancel the shared task.
        return await asyncio.shield(cached[1])

    async def samples(self, keys: Sequence[Key], times_s: Sequence[int]) -> Changes:
        """How these series have changed in the whole cluster. Nodes of older releases have none."""
        changes: Changes = {}
        for is_replicated in (True, False):
            selected = [key for key in keys if key[0].startswith("replicated") == is_replicated]
            for start in range(0, len(selected), KEYS_MAX):
                batch = selected[start : start + KEYS_MAX]
                query = {"about": "samples", "keys": batch, "times": list(times_s)}
                rows = (
                    await self._lengths(batch, times_s) if is_replicated else (await self.query(query)).rows
                )
                for number, index, changed in rows:
                    for name, change in changed.items():
                        changes.setdefault(batch[number], {}).setdefault(name, []).append((index, change))
                    await yield_if_due()
        return changes

    async def _lengths(self, keys: Sequence[Key], times_s: Sequence[int]) -> list[Any]:
        """The changes of replicated queues and vhosts, from one replica of each shard."""
        core = self.local.core
        placed: list[tuple[int, str, Any, int]] = []
        name: Any
        for number, (kind, name) in enumerate(keys):
            if kind == "replicated vhost":
                placed.append((number, kind, name, 0))
            elif (record := core.metadata.topology.queue_by_uid(name)) is not None:
                placed.append((number, kind, name, record.group))
        gids = {each[3] for each in placed}

        def query_for(shards: list[int]) -> Row:
            wanted = {0, *shards}
            keys = [each for each in placed if each[3] in wanted]
            return {"about": "lengths", "keys": keys, "times": list(times_s)}

        all_shards = range(1, core.host.roster.shard_count + 1)
        return (await self.query_shards(all_shards if 0 in gids else gids, query_for)).rows

    async def query_shards(self, gids: Iterable[int], query_for: Callable[[list[int]], Row]) -> ShardRows:
        """See shard_queries.py."""
        return await query_shards(self.local.core, self.query_node, gids, query_for)

    async def query_node(self, node: int, query: Row) -> list[Any] | None:
        """The rows of one node; None if it does not respond."""
        if node == self.local.core.node_id:
            return await self._query_local(query)
        if node not in self._other_members():
            return None
        parts = await self._peers[node].query(json.dumps(query).encode())
        return None if parts is None else await _decode(parts)

    async def _query_local(self, query: Row) -> list[Any]:
        return [row async for part in self.local.answer(query) for row in part]

    async def _query_traffic(self, query: Row) -> ClusterTraffic:
        reported = await self.query(query)
        traffic = ClusterTraffic(reported.unreachable)
        for start in range(0, len(reported.rows), ROWS_MAX):
            traffic.merge(reported.rows[start : start + ROWS_MAX])
            await yield_if_due()
        return traffic

    async def query_siblings(self, query: Row) -> dict[str, list[Any]]:
        """The rows of this node's other processes, by name. Those that do not respond are left out."""
        payload, own = json.dumps(query).encode(), node_name_of(self.local.name)
        names = {node: name for node, name in self._other_members().items() if node_name_of(name) == own}
        responses = await asyncio.gather(*[self._peers[node].query(payload) for node in names])
        return {
            name: [row for encoded in parts for row in json.loads(encoded)]
            for name, parts in zip(names.values(), responses, strict=True)
            if parts is not None
        }

    def _other_members(self) -> dict[int, str]:
        """Their names. Each has an entry in `_peers` afterwards."""
        names = {node: name for node, name in self._names.items() if node != self.local.core.node_id}
        self._peers = {
            node: self._peers.get(node) or _Peer(partial(self._query_peer, node)) for node in names
        }
        return names

    async def query(self, query: Row) -> Reported:
        """Query all nodes concurrently, including this one."""
        payload, names = json.dumps(query).encode(), self._other_members()
        responses = asyncio.gather(*[peer.query(payload) for peer in self._peers.values()])
        rows = await self._query_local(query)
        unreachable = []
        for name, parts in zip(names.values(), await responses, strict=True):
            if parts is None:
                unreachable.append(name)
                continue
            rows += await _decode(parts)
        return Reported(rows, unreachable)


async def _decode(parts: list[bytes]) -> list[Any]:
    rows: list[Any] = []
    for encoded in parts:
        rows += json.loads(encoded)
        await yield_if_due()
    return rows


class _Peer:
    """A peer. After one timeout it gets only a short one, until it responds again."""

    def __init__(self, query_peer: Callable[[bytes], Awaitable[list[bytes] | None]]) -> None:
        self._query_peer = query_peer
        self._timed_out = False

    async def query(self, query: bytes) -> list[bytes] | None:
        pending = asyncio.ensure_future(self._query_peer(query))
        pending.add_done_callback(self._on_done)
        done, _ = await asyncio.wait([pending], timeout=RETRY_TIMEOUT_S if self._timed_out else TIMEOUT_S)
        if done:
            return pending.result()
        self._timed_out = True
        return None

    def _on_done(self, pending: "asyncio.Future[list[bytes] | None]") -> None:
        self._timed_out = pending.cancelled() or pending.result() is None


async def answer_peer(local: LocalStats, query: bytes) -> AsyncIterator[bytes]:
    """Serve a peer's `ClusterStats.query`."""
    async for part in local.answer(json.loads(query)):
        yield json.dumps(part).encode()
