"""The numbers of queues and vhosts for one request, wherever their shards are."""

from collections.abc import Callable, Iterable, Sequence
from itertools import islice
from typing import Final, NamedTuple

from cluster.types import transient_owner_of
from node.broker.metadata.records import QueueRecord
from node.broker.queues.machine import QueueMachine
from node.management.queries import read_row
from node.management.stats.cluster import ClusterStats, ClusterTraffic
from node.management.stats.replicas import (
    IDLE_QUEUE_STATS,
    QueueStats,
    ShardQueues,
    ShardVhosts,
    length_rates,
    read_growth,
    read_oldest_s,
    read_queue_stats,
)
from node.management.stats.shard_levels import ALL_UIDS
from node.management.stats.shard_queries import ShardRows
from node.management.stats.time_series import Key
from node.system.cooperative import filter_cooperatively, yield_if_due

QUEUES_PER_QUERY_MAX: Final = 2_000
"""In one round of queries, so that each is answered long before its timeout."""
SUMMED_PER_QUERY_MAX: Final = 5_000
"""The same for the queues of each shard that are only added up."""


class QueueStatsReader:
    """Reads local replicas on demand. Other shards need `load` first.

    A method returns None if no replica of the queue's shard is in reach; `unreachable` has these shards.
    Only its node knows an exclusive queue, and reports it in the `traffic`. One that is missing there seems idle.
    """

    def __init__(self, stats: ClusterStats, traffic: ClusterTraffic | None = None) -> None:
        self.traffic = traffic or ClusterTraffic()
        self._stats = stats
        self._view = view = stats.local.view
        self._machines = dict(view.queues)  # a replica may leave during the request
        self._loaded_stats: dict[int, QueueStats] = {}
        self._reads_books = False
        self.unreachable: set[int] = set()

    async def load(self, records: Iterable[QueueRecord], *, has_books: bool = False) -> None:
        self._reads_books = has_books
        remote = self._view.cluster.groups.keys() - self._machines.keys() - {0}
        if remote or self._view.has_cutovers():
            records = await filter_cooperatively(
                lambda record: record.group in remote or self._is_arriving(record), records
            )
            for start in range(0, len(records), QUEUES_PER_QUERY_MAX):
                await self._load(records[start : start + QUEUES_PER_QUERY_MAX])

    async def backlog_or_loss_filter(self) -> Callable[[QueueRecord], bool]:
        """A quick test that is false for most queues that neither hold a message nor have lost one."""
        uids, machines = set(self._loaded_stats), self._machines
        for gid, machine in machines.items():
            uids |= (await self._stats.local.levels.of(gid, machine)).backlog_or_loss_uids()
        return lambda record: record.uid in uids or record.group not in machines

    def _is_arriving(self, record: QueueRecord) -> bool:
        """Whether it has moved to a shard whose local replica lags behind that. The old shard still knows it."""
        machine, move = self._machines.get(record.group), self._view.metadata.moves.last(record.uid)
        return machine is not None and record.group == move.target and not machine.has_queue(record.uid)

    async def _load(self, records: Sequence[QueueRecord]) -> None:
        uids: dict[int, list[int]] = {}
        for record in records:
            move = self._view.metadata.moves.last(record.uid)
            uids.setdefault(move.source if self._is_arriving(record) else record.group, []).append(record.uid)
        rows, unreachable = await self._stats.query_shards(
            uids.keys() - self.unreachable,
            lambda gids: ShardQueues(gids, {str(gid): uids[gid] for gid in gids}, self._reads_books),
        )
        self.unreachable.update(unreachable)
        for uid, *values in rows:
            self._loaded_stats[uid] = read_row(QueueStats, values)
            await yield_if_due()

    def _machine_of(self, record: QueueRecord) -> QueueMachine | None:
        return None if record.uid in self._loaded_stats else self._machines.get(record.group)

    def is_known(self, record: QueueRecord) -> bool:
        """Whether its numbers come from a replica."""
        if transient_owner_of(record.group) and record.group not in self._machines:
            return record.uid in self.traffic.held
        return record.group not in self.unreachable

    def queue_stats(self, record: QueueRecord) -> QueueStats | None:
        group, uid = record.group, record.uid
        if (machine := self._machine_of(record)) is not None:
            found = read_queue_stats(
                self._view, self._stats.local.samples, machine, group, uid, has_books=self._reads_books
            )
        elif uid in self.traffic.stats:
            found = read_row(QueueStats, self.traffic.stats[uid])
        elif transient_owner_of(group):
            found = QueueStats(
                *self.traffic.held.get(uid, (0, 0, 0)),
                size_bytes=None,
                capacity=self.traffic.capacities.get(uid),
            )
        else:
            return None if group in self.unreachable else self._loaded_stats.get(uid, IDLE_QUEUE_STATS)
        if not transient_owner_of(group):
            return found
        ready_rate, unacked_rate = length_rates(self.traffic.growth(length_series_key(record)))
        return found._replace(ready_rate=ready_rate, unacked_rate=unacked_rate)

    # These are much cheaper than `queue_stats`, which matters when all queues are sorted.

    def counts(self, record: QueueRecord) -> tuple[int, int, int] | None:
        """Ready messages, unacked messages and consumers."""
        machine = self._machine_of(record)
        if machine is not None:
            return machine.counts(record.uid)
        if transient_owner_of(record.group):
            return self.traffic.held.get(record.uid, (0, 0, 0))
        queue_stats = self.queue_stats(record)
        return None if queue_stats is None else queue_stats[:3]

    def delayed_or_outgoing(self, record: QueueRecord) -> int:
        """The messages that `counts` leaves out. 0 if it is out of reach."""
        if (machine := self._machine_of(record)) is not None:
            return sum(machine.waiting(record.uid))
        queue_stats = self.queue_stats(record)
        return 0 if queue_stats is None else queue_stats.delayed + queue_stats.dead_letters

    def oldest_s(self, record: QueueRecord) -> int | None:
        machine = self._machine_of(record)
        if machine is not None:
            return read_oldest_s(self._view, machine, record.group, record.uid)
        return self._loaded_stats.get(record.uid, IDLE_QUEUE_STATS).oldest_s

    def growth(self, record: QueueRecord) -> int:
        """0 if it is out of reach."""
        if transient_owner_of(record.group):
            return self.traffic.grown.get(record.uid, 0)
        machine = self._machine_of(record)
        if machine is not None:
            return read_growth(self._stats.local.samples, machine, record.uid)
        return self._loaded_stats.get(record.uid, IDLE_QUEUE_STATS).growth

    def losses(self, record: QueueRecord) -> Sequence[int]:
        """See `losses_of`. 0 if it is out of reach."""
        if (machine := self._machine_of(record)) is not None:
            found: Sequence[int] | None = machine.losses(record.uid, self._view.cluster_ms())
        elif transient_owner_of(record.group):
            found = self.traffic.losses.get(record.uid)
        else:
            found = self._loaded_stats.get(record.uid, IDLE_QUEUE_STATS).losses
        return found or (0, 0)

    def sole_consumer(self, record: QueueRecord) -> tuple[int, int] | None:
        machine = self._machine_of(record)
        if machine is not None:
            return machine.sole_consumer(record.uid)
        key = self._loaded_stats.get(record.uid, IDLE_QUEUE_STATS).sole_consumer
        return None if key is None else (key[0], key[1])


async def read_queues(
    stats: ClusterStats,
    records: Iterable[QueueRecord],
    traffic: ClusterTraffic | None = None,
    *,
    has_books: bool = False,
) -> QueueStatsReader:
    """A reader that has loaded these queues."""
    reader = QueueStatsReader(stats, traffic)
    await reader.load(records, has_books=has_books)
    return reader


def length_series_key(record: QueueRecord) -> Key:
    """The time series of its numbers of messages."""
    return "exclusive queue" if transient_owner_of(record.group) else "replicated queue", record.uid


class Lengths(NamedTuple):
    """Sums over queues. The rates say how fast the first two change. These leave out the messages `stream_messages`."""

    ready: int = 0
    unacked: int = 0
    consumers: int = 0
    ready_rate: float = 0.0
    unacked_rate: float = 0.0
    stream_messages: int = 0
    lost_recently: int = 0
    delayed_or_outgoing: int = 0

    @property
    def total(self) -> int:
        """The messages in any state."""
        return self.ready + self.unacked + self.stream_messages + self.delayed_or_outgoing


def add_lengths(parts: Iterable[Lengths]) -> Lengths:
    return Lengths._make(map(sum, zip(Lengths(), *parts, strict=True)))


class ShardTotals(NamedTuple):
    """What the replicated queues hold, by vhost and by shard. The shards that are `unreachable` are missing."""

    by_vhost: dict[str, Lengths]
    by_shard: dict[int, Lengths]
    unreachable: list[int]


async def read_shard_totals(stats: ClusterStats) -> ShardTotals:
    view = stats.local.view
    gids = range(1, view.cluster.roster.shard_count + 1)
    rows, unreachable = await _query_totals(stats, gids)
    totals = ShardTotals({}, {gid: Lengths() for gid in gids if gid not in unreachable}, unreachable)
    parts: dict[str | int, list[Lengths]] = {}  # by vhost, and by shard
    for gid, place, *values in rows:
        record = view.metadata.topology.queue_by_uid(place) if isinstance(place, int) else None
        vhost = place if record is None else record.vhost
        # A queue without a vhost is deleted, and its shard has yet to learn of it.
        if isinstance(vhost, str) and gid in totals.by_shard:
            lengths = read_row(Lengths, values)
            parts.setdefault(vhost, []).append(lengths)
            parts.setdefault(gid, []).append(lengths)
        await yield_if_due()
    for place, own in parts.items():
        if isinstance(place, str):
            totals.by_vhost[place] = add_lengths(own)
        else:
            totals.by_shard[place] = add_lengths(own)
        await yield_if_due()
    return totals


async def _query_totals(stats: ClusterStats, gids: Iterable[int]) -> ShardRows:
    """In rounds, each with one range of the uids of each shard."""
    view, all_rows = stats.local.view, ShardRows([], [])
    bounds: dict[int, list[int]] = {}
    for gid in gids:
        uids = () if gid in view.shards else view.metadata.topology.uids_in(gid)
        bounds[gid] = [
            0,
            *sorted(islice(uids, SUMMED_PER_QUERY_MAX, None, SUMMED_PER_QUERY_MAX)),
            ALL_UIDS.stop,
        ]
    while bounds:
        rows, unreachable = await stats.query_shards(
            bounds, lambda shards: ShardVhosts(shards, {str(gid): bounds[gid][:2] for gid in shards})
        )
        all_rows.rows.extend(rows)
        all_rows.unreachable.extend(unreachable)
        for gid, left in list(bounds.items()):
            del left[0]
            if len(left) == 1 or gid in unreachable:
                del bounds[gid]
    return all_rows
