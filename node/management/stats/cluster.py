"""Combines the statistics of all nodes. Unreachable nodes are left out, and reported by name."""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

from node.management.partial_results import require_shards
from node.management.queries import BATCH_ROWS_MAX, Queries
from node.management.stats.local import (
    CloseConnection,
    CloseUserConnections,
    FirstConnections,
    LocalStats,
    OwnSamples,
    Traffic,
)
from node.management.stats.message_stats import add
from node.management.stats.percentiles import add_latencies
from node.management.stats.replicas import ShardSamples
from node.management.stats.shard_queries import ShardQuery, ShardRows, query_shards
from node.management.stats.time_series import Key, key_of
from node.session.clients.client import Row
from node.session.monitoring.counters import TotalsAndRates
from node.session.monitoring.latencies import Recent
from node.system.cooperative import filter_cooperatively, yield_if_due

TRAFFIC_CACHE_S: Final = 2.0
"""How long the cluster's counters are cached."""
SERIES_PER_QUERY_MAX: Final = 500
"""Series per query."""

SeriesDeltas = dict[Key, dict[str, list[tuple[int, int]]]]
"""By series and column: the index of each time at which the value changed, and the delta."""


class ClusterTraffic:
    """The counters of all nodes, summed.

    Attributes:
        open: the numbers of connections and channels.
        held: ready, unacked and consumers of each exclusive queue, by uid.
        grown: the growth of those among them that have any; see `Samples.growth`.
        losses, stats: of those among them that have lost messages; the `QueueStats` of those that were asked for.
        capacities: of those among them that have one; see `read_capacity`.
    """

    def __init__(self) -> None:
        self.open: dict[str, int] = {"connections": 0, "channels": 0}
        self.held: dict[int, tuple[int, int, int]] = {}
        self.grown: dict[int, int] = {}
        self.losses: dict[int, Sequence[int]] = {}
        self.stats: dict[int, Sequence[Any]] = {}
        self.capacities: dict[int, float] = {}
        self._latencies: dict[int, list[Recent]] = {}  # by uid, of each node that has any
        # By each node that has counted something.
        self._node_counters: dict[tuple[str, Any], list[TotalsAndRates]] = {}

    def merge(self, rows: list[Any]) -> None:
        for kind, name, value in rows:
            if kind == "open":
                self.open[name] += value
            elif kind == "held":
                self.held[name] = value
            elif kind == "losses":
                self.losses[name] = value
            elif kind == "stats":
                self.stats[name] = value
            elif kind == "grown":
                self.grown[name] = value
            elif kind == "capacity":
                self.capacities[name] = value
            elif kind == "fine latencies":
                self._latencies.setdefault(name, []).append((tuple(value[0]), tuple(value[1])))
            else:
                self._node_counters.setdefault(key_of(kind, name), []).append(value)

    @property
    def churn(self) -> TotalsAndRates:
        return add(self._node_counters.get(("churn", ""), []))

    def queue(self, uid: int) -> TotalsAndRates:
        return add(self._node_counters.get(("queue", uid), []))

    def latencies(self, uid: int) -> Recent | None:
        """The recent ones of a queue, if it has any."""
        parts = self._latencies.get(uid)
        return None if parts is None else parts[0] if len(parts) == 1 else add_latencies(parts)

    def growth(self, key: Key) -> dict[str, float]:
        """How fast the numbers of messages change in an exclusive queue, or in those of a vhost."""
        return {name: rate for name, (_, rate) in add(self._node_counters.get(key, [])).items()}

    def exchange(self, vhost: str, name: str) -> TotalsAndRates:
        return add(self._node_counters.get(("exchange", (vhost, name)), []))

    def vhosts(self, names: Iterable[str]) -> TotalsAndRates:
        return add([each for name in names for each in self._node_counters.get(("vhost", name), [])])


async def split_omitted(reported: list[Any]) -> tuple[list[Row], tuple[int, int]]:
    """The rows that the nodes have sent, and the sums of their counts of the others: matching, and not matching."""
    omitted = await filter_cooperatively(lambda row: isinstance(row, list), reported)
    rows = await filter_cooperatively(lambda row: isinstance(row, dict), reported)
    return rows, (sum([each[0] for each in omitted]), sum([each[1] for each in omitted]))


class ClusterStats:
    """The queries whose rows must be combined. It has `local` answer them for this node."""

    def __init__(self, local: LocalStats, queries: Queries) -> None:
        self.local = local
        self.queries = queries
        self._traffic_cache: dict[bool, tuple[float, asyncio.Task[ClusterTraffic]]] = {}  # by has_queues
        local.serve(queries)

    async def first_connections(
        self, count: int, text: str, user: str | None, *, is_search: bool
    ) -> tuple[list[Row], tuple[int, int]]:
        """Each node's first connections by vhost and name, of `user` (None: all) and with `text` in their names.

        Also returns how many others that user has, with and without the text.
        With `is_search` the text may also be in one of `CONNECTION_SEARCH_COLUMNS`.
        """
        reported = await self.queries.ask_all(FirstConnections(count, text, user, is_search))
        return await split_omitted(reported.rows)

    async def close(self, connection: str, reason: str) -> bool:
        """Close a connection by name; False if no reachable node has it.

        The client gets `reason`, or RabbitMQ's text if that is empty.
        """
        return bool((await self.queries.ask_all(CloseConnection(connection, reason))).rows)

    async def close_all(self, owner: str, reason: str) -> list[str]:
        """Like `close` for all connections of `owner`, in one pass. Returns their names."""
        return (await self.queries.ask_all(CloseUserConnections(owner, reason))).rows

    async def traffic(self, queues: Sequence[int] | None = None) -> ClusterTraffic:
        """The counters of the cluster, at most `TRAFFIC_CACHE_S` old.

        Args:
            queues: the uids of those whose counters are needed; None: all. With any, the result may lack all else.
        """
        if queues:
            return await self._query_traffic(Traffic(list(queues), is_only_queues=True))
        has_queues = queues is None
        now_s = asyncio.get_running_loop().time()
        cached = self._traffic_cache.get(has_queues)
        if cached is None or now_s >= cached[0]:
            task = asyncio.create_task(self._query_traffic(Traffic(None if has_queues else [])))
            cached = self._traffic_cache[has_queues] = (now_s + TRAFFIC_CACHE_S, task)
            asyncio.get_running_loop().call_later(
                TRAFFIC_CACHE_S, self._traffic_cache.pop, has_queues, None
            )  # it can be large
        # One waiter's cancellation must not cancel the shared task.
        return await asyncio.shield(cached[1])

    async def samples(self, keys: Sequence[Key], times_s: Sequence[int]) -> SeriesDeltas:
        """How these series have changed in the whole cluster."""
        changes: SeriesDeltas = {}
        for is_replicated in (True, False):
            selected = [key for key in keys if key[0].startswith("replicated") == is_replicated]
            for start in range(0, len(selected), SERIES_PER_QUERY_MAX):
                batch = selected[start : start + SERIES_PER_QUERY_MAX]
                query = OwnSamples(batch, list(times_s))
                rows = (
                    await self._query_length_samples(batch, times_s)
                    if is_replicated
                    else (await self.queries.ask_all(query)).rows
                )
                for number, index, changed in rows:
                    for name, change in changed.items():
                        changes.setdefault(batch[number], {}).setdefault(name, []).append((index, change))
                    await yield_if_due()
        return changes

    async def _query_length_samples(self, keys: Sequence[Key], times_s: Sequence[int]) -> list[Any]:
        """The changes of replicated queues and vhosts, from one replica of each shard."""
        view = self.local.view
        placed: list[tuple[int, str, Any, int]] = []
        name: Any
        for number, (kind, name) in enumerate(keys):
            if kind == "replicated vhost":
                placed.append((number, kind, name, 0))
            elif (record := view.metadata.topology.queue_by_uid(name)) is not None:
                placed.append((number, kind, name, record.group))
        gids = {each[3] for each in placed}

        def query_for(shards: list[int]) -> ShardQuery:
            wanted = {0, *shards}
            keys = [each for each in placed if each[3] in wanted]
            return ShardSamples(shards, keys, list(times_s))

        all_shards = range(1, view.cluster.roster.shard_count + 1)
        return (await self.query_shards(all_shards if 0 in gids else gids, query_for)).rows

    async def query_shards(
        self, gids: Iterable[int], query_for: Callable[[list[int]], ShardQuery]
    ) -> ShardRows:
        """See shard_queries.py."""
        return await query_shards(self.local.view, self.queries, gids, query_for)

    async def query_shard(self, query: ShardQuery) -> list[Any]:
        """The rows of a query about one shard. Raises UnansweredError if no replica is in reach."""
        rows, unreachable = await self.query_shards(query.shards, lambda _: query)
        require_shards(unreachable)
        return rows

    async def _query_traffic(self, query: Traffic) -> ClusterTraffic:
        reported = await self.queries.ask_all(query)
        traffic = ClusterTraffic()
        for start in range(0, len(reported.rows), BATCH_ROWS_MAX):
            traffic.merge(reported.rows[start : start + BATCH_ROWS_MAX])
            await yield_if_due()
        return traffic
