"""Reads this node's replicas of shards, for its own API and for the queries of nodes without them."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain, islice
from typing import Any, Final, NamedTuple

from node.broker.queues.books_summary import BooksSummary
from node.broker.queues.levels import consumer_count_if_idle
from node.broker.queues.machine import QueueMachine
from node.management.queries import Queries
from node.management.stats.capacity import read_capacity
from node.management.stats.keys import read_fairness, read_hold_reason
from node.management.stats.shard_levels import BacklogLevelCache
from node.management.stats.shard_queries import ShardQuery
from node.management.stats.streams import read_cursors, read_publishers, read_readers, read_stream
from node.management.stats.time_series import LENGTH_COLUMNS, Samples, key_of
from node.management.view.node import NodeView
from node.management.waiting_letters import read_waiting


class QueueStats(NamedTuple):
    """What only a replica knows of a queue.

    Args:
        size_bytes: None: they are not known, nor are its parts `ready_bytes` and `unacked_bytes`.
        oldest_s: enqueue time of the oldest ready message, in Unix seconds.
        pause: who has paused the queue, and when.
        ready_rate, unacked_rate: how fast these numbers change.
        growth: see `Samples.growth`.
        sole_consumer: see `QueueMachine.sole_consumer`.
        stream: see `StreamStats`.
        retained: see `HistorySummary`.
        order: see `OrderSummary`.
        capacity: see `read_capacity`.
        losses: see `losses_of`.
        books: see `BooksSummary`. They are read only for the queues that are shown.
        priorities: see `count_by_priority`. They are read with the books.
        dedup: see `DedupSummary`.
        failures_max: see `Queue.failures_max`. It is read with the books. None: it is not known.
        held_by, fairness: see `read_hold_reason` and `FairSummary`.
        waiting_letters: see `WaitingStats`.
    """

    ready: int = 0
    unacked: int = 0
    consumers: int = 0
    delayed: int = 0
    dead_letters: int = 0
    size_bytes: int | None = 0
    oldest_s: int | None = None
    pause: tuple[str, int] | None = None
    ready_rate: float = 0.0
    unacked_rate: float = 0.0
    growth: int = 0
    sole_consumer: Sequence[int] | None = None
    stream: Sequence[int] | None = None
    retained: Sequence[Any] | None = None
    order: Sequence[Any] | None = None
    capacity: float | None = None
    ready_bytes: int | None = None
    unacked_bytes: int | None = None
    losses: Sequence[int] | None = None
    books: Sequence[Any] | None = None
    held_by: str | None = None
    fairness: Sequence[Any] | None = None
    dedup: Sequence[Any] | None = None
    unique_ids: int = 0
    priorities: Sequence[Sequence[int]] | None = None
    failures_max: int | None = None
    waiting_letters: Sequence[Any] | None = None

    @property
    def total(self) -> int:
        """The messages in any state."""
        return self.ready + self.unacked + self.delayed + self.dead_letters


IDLE_QUEUE_STATS: Final = QueueStats(ready_bytes=0, unacked_bytes=0)
"""Most queues of a large cluster are like this, so it is not sent."""


def read_queue_stats(
    view: NodeView, samples: Samples, machine: QueueMachine, group: int, uid: int, *, has_books: bool
) -> QueueStats:
    books = _read_books(view, machine, uid) if has_books else None
    rates = samples.rates(("replicated queue", uid))
    if not rates and (consumers := consumer_count_if_idle(machine, uid)) is not None:
        sole, capacity = (
            (machine.sole_consumer(uid), read_capacity(samples, machine, uid)) if consumers else (None, None)
        )
        return QueueStats(
            0,
            0,
            consumers,
            sole_consumer=sole,
            capacity=capacity,
            ready_bytes=0,
            unacked_bytes=0,
            books=books,
        )
    pause = machine.pause(uid)
    size_bytes, ready_bytes, unacked_bytes = machine.message_bytes(uid) or (None, None, None)
    return QueueStats(
        *machine.counts(uid),
        *machine.waiting(uid),
        size_bytes,
        read_oldest_s(view, machine, group, uid),
        None if pause is None else (pause.by.decode(errors="replace"), pause.ts),
        *length_rates(rates),
        read_growth(samples, machine, uid),
        machine.sole_consumer(uid),
        read_stream(machine, uid),
        machine.history_summary(uid),
        machine.order(uid),
        read_capacity(samples, machine, uid),
        ready_bytes=ready_bytes,
        unacked_bytes=unacked_bytes,
        held_by=read_hold_reason(view, machine, uid),
        fairness=read_fairness(machine, uid),
        unique_ids=machine.unique_id_count(uid),
        losses=machine.losses(uid, view.cluster_ms()),
        books=books,
        waiting_letters=read_waiting(view.metadata, machine, uid),
        dedup=machine.dedup_ids(uid),
        priorities=(machine.priority_counts(uid) or None) if has_books else None,
        failures_max=machine.failures_max(uid) if has_books else None,
    )


def _read_books(view: NodeView, machine: QueueMachine, uid: int) -> BooksSummary | None:
    """A shard learns of an imported queue only after the import is answered. Until then, nothing has come in."""
    books = machine.books(uid)
    if books is None and not machine.has_queue(uid):
        return BooksSummary(since_ms=view.cluster_ms())
    return books


def read_growth(samples: Samples, machine: QueueMachine, uid: int, kind: str = "replicated queue") -> int:
    ready, unacked, _ = machine.backlog(uid)
    return samples.growth((kind, uid), ready + unacked) if ready or unacked else 0


def read_oldest_s(view: NodeView, machine: QueueMachine, group: int, uid: int) -> int | None:
    run = machine.first_waiting(uid)
    return (view.arrival_ms(group, uid, run[:3]) // 1000 or None) if run else None


def length_rates(rates: Mapping[str, float]) -> tuple[float, float]:
    return rates.get(LENGTH_COLUMNS[0], 0.0), rates.get(LENGTH_COLUMNS[1], 0.0)


class ShardQueues(ShardQuery, about="queues"):
    """The uid and `QueueStats` of those queues that are not idle. `uids`: by shard, whose id JSON wants as text."""

    uids: Mapping[str, Sequence[int]]
    has_books: bool = False


class ShardVhosts(ShardQuery, about="vhosts"):
    """The totals of each vhost. `uids`: as above, the first uid that counts and the first that does not."""

    uids: Mapping[str, Sequence[int]]


class ShardReaders(ShardQuery, about="readers"):
    """The `ReaderStats` of all named readers of a stream, or of one.

    With `first`, only so many by name, and then the number of the others.
    """

    uid: int
    name: str | None
    first: int | None = None


class ShardPublishers(ShardQuery, about="publisher_ids"):
    """The name and the highest id of each named publisher of a stream. -1: it has stored nothing."""

    uid: int
    first: int | None = None


class ShardCursors(ShardQuery, about="cursors"):
    """The `Cursor` of each attached reader of these streams."""

    uids: Sequence[int]


class ShardSamples(ShardQuery, about="lengths"):
    """Like `OwnSamples`. Each key comes with its number and its shard; 0 for a vhost, which is in all."""

    keys: list[Any]
    times: list[int]


def register_queries(queries: Queries, view: NodeView, samples: Samples, levels: BacklogLevelCache) -> None:
    def answer(read: Callable[[_Replicas, Any], Iterator[Any]], query: ShardQuery) -> Iterator[Any]:
        replicas = _Replicas(view, samples, levels, query.shards)
        return chain([list(replicas.machines)], read(replicas, query))

    queries.serve(ShardQueues, partial(answer, _Replicas.queues))
    queries.serve(ShardVhosts, partial(answer, _Replicas.vhosts))
    queries.serve(ShardReaders, partial(answer, _Replicas.readers))
    queries.serve(ShardPublishers, partial(answer, _Replicas.publishers))
    queries.serve(ShardCursors, partial(answer, _Replicas.cursors))
    queries.serve(ShardSamples, partial(answer, _Replicas.changes))


class _Replicas:
    """The replicas that one query is about. They stay readable if the node gives them up meanwhile."""

    def __init__(
        self, view: NodeView, samples: Samples, levels: BacklogLevelCache, gids: Sequence[int]
    ) -> None:
        self._view = view
        self._samples = samples
        self._levels = levels
        self.machines = {gid: view.shards[gid] for gid in gids if gid in view.shards}

    def queues(self, query: ShardQueues) -> Iterator[Any]:
        for gid, machine in self.machines.items():
            for uid in query.uids[str(gid)]:
                queue_stats = read_queue_stats(
                    self._view, self._samples, machine, gid, uid, has_books=query.has_books
                )
                yield None if queue_stats == IDLE_QUEUE_STATS else (uid, *queue_stats)

    def readers(self, query: ShardReaders) -> Iterator[Any]:
        names = None if query.name is None else [query.name.encode(errors="surrogateescape")]
        for machine in self.machines.values():
            yield from islice(read_readers(machine, query.uid, names), query.first)
            if query.first and (stream := machine.stream(query.uid)) and len(stream.offsets) > query.first:
                yield len(stream.offsets) - query.first

    def publishers(self, query: ShardPublishers) -> Iterator[Any]:
        for machine in self.machines.values():
            yield from islice(read_publishers(machine, query.uid), query.first)

    def cursors(self, query: ShardCursors) -> Iterator[Any]:
        for machine in self.machines.values():
            for uid in query.uids:
                yield None
                yield from read_cursors(machine, uid)

    def vhosts(self, query: ShardVhosts) -> Iterator[Any]:
        return (row for gid in self.machines for row in self._totals(gid, range(*query.uids[str(gid)])))

    def _totals(self, gid: int, wanted: range) -> Iterator[Any]:
        """Rows of the shard, a vhost, and its `Lengths`.

        Only the queues with the `wanted` uids count, and the rates go with the first range. A uid stands for the vhost
        of a queue that this node's metadata does not have yet.
        """
        machine, metadata, now_ms = self.machines[gid], self._view.metadata, self._view.cluster_ms()
        for levels in self._levels.steps(gid, machine, wanted):  # noqa: B007 - the last one is the result
            yield None
        assert levels is not None
        lost: Counter[str | int] = Counter()
        not_ready: Counter[str | int] = Counter()
        for uid in levels.special:
            record = metadata.topology.queue_by_uid(uid)
            place = uid if record is None else record.vhost
            if losses := machine.losses(uid, now_ms):
                lost[place] += losses[1]
            not_ready[place] += sum(machine.waiting(uid))
            yield None
        names = self._samples.names("shard vhost")
        sampled = [vhost for vhost in metadata.vhosts.names() if (gid, vhost) in names]
        for vhost in dict.fromkeys([*levels.by_vhost, *lost, *not_ready, *sampled]):
            rates = {} if wanted.start else self._samples.rates(("shard vhost", (gid, vhost)))
            *counts, in_streams = levels.by_vhost.get(vhost, [0] * 4)
            values = (*counts, *length_rates(rates), in_streams, lost[vhost], not_ready[vhost])
            yield (gid, vhost, *values) if any(values) else None

    def changes(self, query: ShardSamples) -> Iterator[Any]:
        for number, kind, name, group in query.keys:
            if not group:
                series = [key_of("shard vhost", [gid, name]) for gid in self.machines]
            else:
                series = [key_of(kind, name)] if group in self.machines else []
            for key in series:
                yield None
                for index, changes in self._samples.changes(key, query.times):
                    yield [number, index, changes]
