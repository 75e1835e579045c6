"""The messages of one queue, and the rules that move them: requeueing, delays, expiry, limits and dead-lettering.

Its `Kind` moves runs to consumers, and `checkpoint` makes rows of them.
"""

import sys
from bisect import insort
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import chain, repeat
from operator import itemgetter
from typing import Any, Final

from cluster.replication.steps import Steps
from node.broker.priorities import FIRST_LOW_LANE, LANE_COUNT
from node.broker.queue_arguments import Settings
from node.broker.queues.commands import QueueConfig
from node.broker.queues.commands.costs import FREE_LANES_MAX
from node.broker.queues.kind import Blocks, EndedKind, Kind
from node.broker.queues.observer import Observer
from node.broker.queues.state import columns, packed, poison
from node.broker.queues.state.books import (
    ACKED,
    EXITS_FROM_OUTBOX,
    LOSS_EXITS,
    OUTBOX_ACCOUNT_OFFSET,
    Books,
    Departure,
    Exit,
)
from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.consumer_set import ConsumerSet, Pause
from node.broker.queues.state.dead_letter_outbox import (
    UNDELAYED_REASONS,
    WAITED_OFFSET,
    DeadLetter,
    DeathReason,
)
from node.broker.queues.state.dedup import NO_DEDUP_WINDOW, DedupWindow
from node.broker.queues.state.delayed import NO_DELAYED, DelayedRuns
from node.broker.queues.state.lane import BLOCK_RUNS, Lane, with_returns_counted
from node.broker.queues.state.outbox import NO_OUTBOX, DeadLetterOutbox
from node.broker.queues.state.parked import ParkedRuns
from node.broker.queues.state.rewrite import BackfillFloors
from node.broker.queues.state.runs import (
    ATTEMPTS_MAX,
    COUNT,
    EXPIRES_AT,
    FAILURES,
    FIRST,
    LOG_INDEX,
    OFFSET,
    PRIORITY,
    PRIORITY_MASK,
    REPLAY_RANK_RANGE,
    RETURNS,
    RETURNS_MAX,
    SIZE,
    TRAITS,
    Run,
    count_of,
    size_of,
    with_traits,
)
from node.broker.queues.state.sequence_window import SequenceWindow
from node.broker.queues.state.unique_ids import UniqueIds
from node.broker.queues.state.unused import EMPTY_DICT, EMPTY_LIST
from node.sizes import CountedByOwner

TIME_MAX = (1 << 63) - 1
"""A time that never comes. It is the highest one that fits into a row."""
STEP_BLOCKS_MAX = 16
"""The blocks that one step unpacks for a new delivery limit."""

DelayedKey = tuple[int, int, int, int]
"""When a delayed run is due, its log index, command offset and first record."""

_EXIT_BY_DEATH_REASON = {
    reason: Exit(UNDELAYED_REASONS.get(reason, reason)) for reason in DeathReason if reason < WAITED_OFFSET
}
_EXITS_WITHOUT_UNIQUE_IDS: Final = EXITS_FROM_OUTBOX | {Exit.DUPLICATE}
_NO_OBSERVER: Final = Observer()
"""Of a queue that is in no engine."""


@dataclass(slots=True, eq=False)
class Queue(CountedByOwner):
    """Invariant: each message is in one place: a lane, `delayed`, `outbox`, a chunk of one `Consumer`, or its kind.

    Only the readers of a stream hold messages that are in the history too, each with a reference of its own.

    Whatever leaves the queue or its outbox passes `count_exit`. Runs that nothing needs any more go to `gone` or
    `blocks_to_release`, from where the engine releases them.

    Most queues are idle, so they share the parts that they do not use: see `unused`, and methods like `ensure_outbox`.
    """

    uid: int
    config: QueueConfig
    kind: Kind[Queue, Any] = field(default_factory=EndedKind)
    uses_blocks: bool = False
    """Its checkpoints have blocks (version 18). Only otherwise are `dirty_dead_letters` and `dirty_delayed` kept."""
    books: Books = field(default_factory=Books)
    settings: Settings = field(init=False)
    is_plain_fifo: bool = field(init=False)  # its settings are, and it has only one lane
    skips_admission: bool = field(init=False)  # no rule of the queue concerns new plain messages
    is_limited: bool = field(init=False)  # the number of messages or of bytes has a limit
    counts_bytes: bool = field(init=False)  # see `Settings.counts_bytes`
    keeps_acked: bool = field(init=False)  # an exclusive queue never does: its messages do not last
    base: Lane = field(init=False)  # the lane of priority 0; most queues have no other
    by_priority: dict[int, Lane] = EMPTY_DICT  # the other lanes
    in_order: Sequence[Lane] = ()  # all lanes, highest priority first
    # All places of ready messages: `in_order`, and the parked ones.
    ready_sources: Sequence[Lane | ParkedRuns] = ()
    ready_count: int = 0  # messages in all of them
    ready_bytes: int = 0  # bytes of their bodies; see `Traits`
    stored_bytes: int = 0  # bytes of all bodies that the queue still needs, as far as it has counted them
    unacked_count: int = 0
    consumers: ConsumerSet = field(default_factory=ConsumerSet)
    delayed: DelayedRuns = NO_DELAYED
    outbox: DeadLetterOutbox = NO_OUTBOX
    sources: dict[int, SequenceWindow] = EMPTY_DICT  # by the uid of the sending queue
    dedup_window: DedupWindow = NO_DEDUP_WINDOW
    unique_ids: UniqueIds | None = None  # only with x-message-deduplication
    has_ended: bool = False  # only its outbox is left; see `Engine.ended`
    is_sealed: bool = False  # see `Engine.sealed`
    seal_count: int = 0  # in all shards that have had it
    used_ts: int = 0  # the last use of the queue; x-expires counts from here
    due_ts: int = 0  # when its timer fires; 0: it has none
    is_timed: bool = False  # time may change something in the queue
    has_timeouts: bool = False  # it has or had a consumer with a timeout
    timeout_ms_min: int = 0  # a new deadline of a consumer lies at least so far ahead; 0: unknown
    observer: Observer = _NO_OBSERVER  # that of its engine
    gone: list[Run] = EMPTY_LIST
    blocks_to_release: list[bytes] = EMPTY_LIST
    revision: int = 0  # of the arguments; 0: as declared
    backfill_pending: tuple[int, int] = (0, 0)  # first and last log index, see `reconfigure`; (0, 0): none
    backfill_floors: BackfillFloors | None = None
    dirty_dead_letters: dict[int, DeadLetter | None] = EMPTY_DICT
    dirty_sources: dict[int, None] = EMPTY_DICT
    dirty_delayed: dict[DelayedKey, Run | None] = EMPTY_DICT
    saved_blocks: Blocks = EMPTY_DICT
    """The blocks in the last checkpoint."""
    saved_pause: Pause | None = None

    def __post_init__(self) -> None:
        self.base = Lane(0)
        self.ready_sources = self.in_order = (self.base,)
        if self.kind.parked:
            self.refresh_ready_sources()
        self.use(self.config)

    def use(self, config: QueueConfig) -> None:
        """Put a configuration into effect."""
        self.config = config
        settings = self.settings = config.settings
        self.is_limited = settings.is_limited
        self.skips_admission = settings.skips_admission
        self.unique_ids = (self.unique_ids or UniqueIds()) if settings.is_unique else None
        self.is_timed = self.is_timed or settings.is_timed
        self.counts_bytes = settings.counts_bytes
        self.keeps_acked = bool(settings.retain_acked) and not config.exclusive
        self.consumers.is_single_active = settings.single_active
        self.is_plain_fifo = settings.is_plain_fifo
        if self.by_priority:
            self._use_lanes(sorted(self.in_order, key=self._place_of_lane))

    def refresh_ready_sources(self) -> None:
        """Call this when the lanes or the kind have changed."""
        self.ready_sources = [*self.kind.parked, *self.in_order] if self.kind.parked else self.in_order

    # --- parts that exist only while they are used ---

    def ensure_delayed(self) -> DelayedRuns:
        if self.delayed is NO_DELAYED:
            self.delayed = DelayedRuns()
        return self.delayed

    def ensure_outbox(self) -> DeadLetterOutbox:
        if self.outbox is NO_OUTBOX:
            self.outbox = DeadLetterOutbox()
        return self.outbox

    def ensure_dedup_window(self) -> DedupWindow:
        if self.dedup_window is NO_DEDUP_WINDOW:
            self.dedup_window = DedupWindow()
        return self.dedup_window

    @property
    def has_no_message_state(self) -> bool:
        """Whether it has no run, in memory or in blocks of the store, and its kind has no state. Most queues are so."""
        if self.ready_count or self.unacked_count or self.delayed.count or self.outbox.run_count:
            return False
        if self.outbox.waiting is not None or self.outbox.taken_back:
            return False
        return self.uses_blocks and self.kind.history is None and not (self.saved_blocks or self.kind.parked)

    @property
    def generation(self) -> int:
        """How often it has moved with its messages before it came to this shard."""
        return self.seal_count - self.is_sealed

    def shrink(self) -> None:
        """Give up the parts that are empty. That is local to a replica."""
        self.gone, self.blocks_to_release = self.gone or EMPTY_LIST, self.blocks_to_release or EMPTY_LIST
        self.sources, self.saved_blocks = self.sources or EMPTY_DICT, self.saved_blocks or EMPTY_DICT
        for lane in self.in_order:
            lane.shrink()

    # --- the books ---

    @property
    def held_count(self) -> int:
        """The messages that have come in and not left. Those in the outbox have left."""
        kept = self.unacked_count if self.kind.HAS_COMPETING_CONSUMERS else self.waiting_count
        return self.ready_count + self.delayed.count + kept

    def open_books(self, now: int) -> None:
        self.books = Books(max(now, 1), self.held_count, self.outbox.message_count)

    def count_exit(
        self,
        reason: Exit,
        count: int,
        runs: Sequence[Run],
        blocks: Sequence[bytes] = (),
        *,
        is_sent: bool = False,
    ) -> None:
        """Count the messages of some runs and blocks as gone, and tell the observers. The caller disposes of them."""
        if not count:
            return
        account, observers = (
            reason + OUTBOX_ACCOUNT_OFFSET if is_sent else reason,
            self.observer.exit_observers,
        )
        if account is ACKED:
            self.books.acked += count
        elif account in self.books.others:
            self.books.others[account] += count
        else:
            self.books.others |= {account: count}
        ids = self.unique_ids
        if ids is not None and reason not in _EXITS_WITHOUT_UNIQUE_IDS and ids.free(count, runs, blocks):
            observers.unswept_queue_uids[self.uid] = None
        if account in LOSS_EXITS:
            self.books.note_loss(count, observers.now)
        if reason in observers.by_reason:
            departure = Departure(reason, is_sent, observers.now, count, runs, blocks)
            for observer in observers.by_reason[reason]:
                observer(self, departure)

    def sweep_unique_ids(self) -> Steps[None]:
        """Free the ids of many messages that have left. It passes over these or over the others, if they are few."""
        if (ids := self.unique_ids) is None:
            return
        if 3 * self.held_count < ids.count:
            yield from ids.keep_only(
                self._queued_runs() + self._delivered_runs(), list(self._queued_blocks())
            )
        else:
            yield from ids.sweep()
        yield from ids.sweep_suspensions()

    def hand_out(self, consumer: Consumer, runs: Iterable[Run]) -> None:
        """Call this for the runs that a consumer is assigned, if the queue has `unique_ids`.

        Its node may send them as soon as it has applied this entry. So an id that ends with the delivery must end here.
        """
        if consumer.settles_on_send or self.settings.frees_ids_at_delivery:
            self.suspend_ids(runs, is_suspended=True)

    def suspend_ids(self, runs: Iterable[Run], blocks: Sequence[bytes] = (), *, is_suspended: bool) -> None:
        """Let messages give up their unique ids, or take them again. It holds from the next command on."""
        if (ids := self.unique_ids) is not None and ids.count:
            ids.unswept_suspensions.append((list(runs), blocks, is_suspended))
            self.observer.exit_observers.unswept_queue_uids[self.uid] = None

    def drop(self, runs: list[Run], reason: Exit) -> None:
        """Dispose of runs that were taken from their place."""
        self.count_exit(reason, sum(map(count_of, runs)), runs)
        self.gone += runs

    def drop_blocks(self, blocks: Sequence[bytes], size_bytes: int) -> None:
        """Dispose of blocks that were booked. The caller knows their bytes, and to weigh thousands would take long."""
        self.blocks_to_release += blocks
        self.stored_bytes -= size_bytes

    def count_deletion(self) -> None:
        """Call this when the queue ends with all that it has."""
        runs, blocks = self._queued_runs(), list(self._queued_blocks())
        if self.kind.HAS_COMPETING_CONSUMERS:
            runs += self._delivered_runs()
        elif (history := self.kind.history) is not None:
            runs, blocks = runs + history.unpacked_runs(), blocks + history.blocks()
        self.count_exit(Exit.DELETED, self.held_count, runs, blocks)
        outbox = self.outbox
        if outbox is not NO_OUTBOX:
            self.count_exit(
                Exit.ABANDONED, outbox.message_count, outbox.all_unpacked_runs(), outbox.all_blocks()
            )

    # --- ready messages ---

    @property
    def waiting_count(self) -> int:
        """Number of messages that clients see as ready."""
        return self.kind.counts(self)[0]

    def lane(self, priority: int) -> Lane:
        """Return the lane of a priority, which is created if need be."""
        lane = self.by_priority.get(priority) if priority else self.base
        if lane is None:
            lane = Lane(priority)
            self.by_priority |= {priority: lane}
            insort(lanes := list(self.in_order), lane, key=self._place_of_lane)
            self._use_lanes(lanes)
            if self.observer is not _NO_OBSERVER:
                self.observer.opened_lanes[self.uid] += 1
        return lane

    @property
    def has_surplus_lanes(self) -> bool:
        """Whether there are so many lanes that most of them must be empty."""
        return len(self.by_priority) > FREE_LANES_MAX + 2 * self.ready_count

    def close_empty_lanes(self) -> int:
        """Returns their number. One stays, because a queue without `by_priority` follows other rules."""
        empty = [lane for lane in self.in_order if lane.priority and lane.is_empty]
        closed = set(empty[1:])
        self._use_lanes([lane for lane in self.in_order if lane not in closed])
        self.by_priority = {lane.priority: lane for lane in self.in_order if lane.priority}
        return len(closed)

    def _place_of_lane(self, lane: Lane) -> int:
        return -self.lane_rank(lane.priority)

    def _use_lanes(self, in_order: list[Lane]) -> None:
        self.in_order = in_order
        self.is_plain_fifo = False
        self.refresh_ready_sources()

    def lane_rank(self, priority: int) -> int:
        """Orders the lanes. It is negative for those below `base`; see node/broker/priorities.py."""
        return (
            priority - LANE_COUNT if priority >= FIRST_LOW_LANE and self.settings.has_low_lanes else priority
        )

    def put(self, run: Run) -> None:
        """Append a new run to the lane of its priority."""
        priority, _, size = run[TRAITS]
        self.ready_count += run[COUNT]
        self.ready_bytes += run[COUNT] * size
        (self.lane(priority & PRIORITY_MASK) if priority else self.base).tail.append(run)

    def put_all(self, runs: list[Run]) -> None:
        """Append new runs of one command, at least one."""
        self.lane(runs[0][TRAITS][PRIORITY] & PRIORITY_MASK).tail.extend(runs)
        count = sum(map(count_of, runs))
        self.ready_count += count
        self.ready_bytes += size_of(runs) if self.counts_bytes else count * runs[0][TRAITS][SIZE]

    def insert(self, priority: int, runs: list[Run]) -> None:
        """Put undelivered runs back among the others of their lane."""
        self.lane(priority).insert(runs)
        self.ready_count += sum(map(count_of, runs))
        self.ready_bytes += size_of(runs)

    def pack_backlog(self) -> None:
        """Pack the lanes that have many loose runs, without waiting for a checkpoint."""
        for lane in self.in_order:
            if len(lane.tail) > 4 * BLOCK_RUNS:
                lane.pack()

    def pack_new_runs(self) -> None:
        """Pack the runs at the ends of the lanes and of the history, however few they are."""
        for lane in self.in_order:
            lane.pack()
        if self.kind.history is not None:
            self.kind.history.pack_tail()

    def top(self) -> Lane:
        """Return the lane with the next message. The queue must not be empty."""
        if not self.by_priority:
            return self.base
        if self.settings.has_quorum_priorities:  # there a redelivery goes first, whatever its priority
            for lane in self.in_order:
                if lane.returned.run_count and lane.returned.oldest[RETURNS]:
                    return lane
        for lane in self.in_order:
            if not lane.is_empty:
                return lane
        raise AssertionError(self.uid)

    def take(self, limit: int) -> Run:
        """Remove and return the next run, or its first `limit` (>= 1) messages. The queue must not be empty."""
        return self.take_from(self.top(), limit)

    def take_adjacent(self, lane: Lane, count: int) -> list[Run]:
        runs = lane.take_adjacent(count)
        self.ready_count -= count
        if self.ready_bytes:
            self.ready_bytes -= size_of(runs)
        return runs

    def take_from(self, lane: Lane | ParkedRuns, limit: int) -> Run:
        run = lane.take(limit)
        self.ready_count -= run[COUNT]
        size = run[TRAITS][SIZE]
        if size:
            self.ready_bytes -= run[COUNT] * size
        return run

    def drop_ready(self) -> None:
        runs = [run for lane in self.ready_sources for run in lane.unpacked_runs()]
        blocks = [block for lane in self.ready_sources for block in lane.blocks()]
        self.count_exit(Exit.PURGED, self.ready_count, runs, blocks)
        self.gone += runs
        self.drop_blocks(blocks, self.ready_bytes - size_of(runs))
        for lane in self.ready_sources:
            lane.clear()
        self.ready_count = self.ready_bytes = 0

    def drop_ready_before(self, end: int, count_max: int) -> int:
        """Purge each lane from its head, up to a message from the log index `end` on. Returns how many have gone."""
        runs: list[Run] = []
        blocks: list[bytes] = []
        left = count_max
        for lane in self.ready_sources:
            while left and not lane.is_empty:
                block = lane.next_block()
                if block is not None and packed.are_before(end, blocks=[block]):
                    count, size_bytes = packed.count_and_bytes(block)
                    if count <= left:
                        blocks.append(lane.take_block())
                        self.drop_blocks([block], size_bytes)
                        self.ready_count -= count
                        self.ready_bytes -= size_bytes
                        left -= count
                        continue
                if lane.first_index >= end:
                    break
                runs.append(self.take_from(lane, left))
                left -= runs[-1][COUNT]
        self.count_exit(Exit.PURGED, count_max - left, runs, blocks)
        self.gone += runs
        return count_max - left

    # --- all messages ---

    def unpacked_runs(self, *, with_dead_letters: bool = True) -> list[Run]:
        """Return the runs that are not packed, wherever they wait or whoever holds them, in no order."""
        runs = self._queued_runs() + self._delivered_runs()
        if self.kind.history is not None:
            runs += self.kind.history.unpacked_runs()
        return (
            runs + self.outbox.all_unpacked_runs()
            if with_dead_letters and self.outbox is not NO_OUTBOX
            else runs
        )

    def blocks(self, *, with_dead_letters: bool = True) -> Iterator[bytes]:
        """Yield the blocks with all other runs."""
        yield from self._queued_blocks()
        if self.kind.history is not None:
            yield from self.kind.history.blocks()
        if with_dead_letters and self.outbox is not NO_OUTBOX:
            yield from self.outbox.all_blocks()

    def _queued_runs(self) -> list[Run]:
        """The ready and the delayed ones that are not packed."""
        return [run for lane in self.ready_sources for run in lane.unpacked_runs()] + [
            run for _, run in self.delayed.fresh
        ]

    def _queued_blocks(self) -> Iterator[bytes]:
        for lane in self.ready_sources:
            yield from lane.blocks()
        for remainder in self.delayed.blocks.values():
            yield remainder.as_block()

    def _delivered_runs(self) -> list[Run]:
        """Without those of `NO_ENTRY`, which is 0."""
        runs = chain.from_iterable(map(Consumer.all_runs, self.consumers.by_key.values()))
        return list(filter(itemgetter(LOG_INDEX), runs))

    def outstanding_runs(self, *, with_retries: bool = True) -> Iterator[Run]:
        """Yield the runs that consumers hold or that wait for a retry, in no order."""
        for consumer in self.consumers.by_key.values():
            yield from consumer.all_runs()
        if with_retries:
            yield from (run for _, run in self.delayed.retries())

    def release(self, consumer: Consumer, first: int, last: int) -> list[Run]:
        """Take the deliveries `first..last` from a consumer. The caller gives them their next place."""
        runs = consumer.release(first, last)
        self.unacked_count -= sum(map(count_of, runs))
        self.kind.on_released(runs)
        return runs

    # --- returned messages ---

    def requeue(
        self,
        runs: list[Run],
        *,
        failed: bool,
        now: int,
        returns_max: int = RETURNS_MAX,
        due_ms: int = 0,
        may_reorder: bool = False,
    ) -> None:
        """Make returned runs ready again, in their old order. Each has one more return, and a failure if `failed`.

        `may_reorder`: poison messages may lose their place, as from `Behaviour.RELEASE_1_3` on.
        """
        if not runs:
            return
        if self.uid in self.observer.traced:
            self.observer.returned(self.uid, runs, was_sent=True)
        settings = self.settings
        last: list[Run] = []
        if may_reorder and poison.lets_others_pass(settings):
            runs, last = poison.split_off(runs, settings, failed=failed)
        runs = with_returns_counted(runs, failed=failed, returns_max=returns_max)
        if settings.delivery_limit >= 0:
            runs = self._within_delivery_limit(runs, now)
        if due_ms > now or (settings.retries_failed if failed else settings.retries_returned):
            # Runs that are due at the same time come in the order of the log, so `last` are a millisecond apart.
            for lag_ms, run in chain(zip(repeat(0), runs), enumerate(last)):
                due = due_ms if due_ms > now else now + self._retry_wait_ms(run, failed, returns_max)
                self.delay(run, due + lag_ms)
            return
        self.make_ready_again(runs)
        for run in last:
            self._put_last(run)
        if last:
            self.pack_backlog()

    def _retry_wait_ms(self, run: Run, failed: bool, returns_max: int) -> int:
        settings = self.settings
        if settings.has_unlimited_returns:
            return min(settings.retry_ms * (run[FAILURES] or 1), settings.retry_max_ms or settings.retry_ms)
        times = run[FAILURES] if failed else run[RETURNS] & returns_max
        return min(settings.retry_ms * times, max(settings.retry_ms, settings.retry_max_ms))

    def _put_last(self, run: Run) -> None:
        """Put a run behind all ready messages. It takes the priority of the last one, if that is lower."""
        priority, expires_at, size = run[TRAITS]
        waiting = [lane.priority for lane in self.in_order if not lane.is_empty]
        lowest = min([priority & PRIORITY_MASK, *waiting], key=self.lane_rank)
        self.put(with_traits(run, (priority & ~PRIORITY_MASK | lowest, expires_at, size)))

    def undo(self, runs: list[Run], now: int, *, as_redelivered: bool) -> None:
        """Make runs ready again that were assigned but never sent. They go back to their old places at once.

        With `as_redelivered` they count as redelivered, as before `Behaviour.RELEASE_0_3`.
        """
        if self.uid in self.observer.traced:
            self.observer.returned(self.uid, runs, was_sent=False)
        if self.unique_ids is not None:  # only a message that no consumer has ever seen takes its id again
            self.suspend_ids([run for run in runs if not run[RETURNS]], is_suspended=False)
        runs = (
            with_returns_counted(runs, failed=False, returns_max=ATTEMPTS_MAX)
            if as_redelivered
            else sorted(runs)
        )
        self.make_ready_again(self._within_delivery_limit(runs, now))

    def _within_delivery_limit(self, runs: list[Run], now: int) -> list[Run]:
        """Dead-letter the runs that exceed the delivery limit. Returns the others."""
        limit = self.settings.delivery_limit
        if limit < 0:
            return runs
        exhausted = [run for run in runs if run[FAILURES] > limit]
        if exhausted:
            self.dead_letter(exhausted, DeathReason.DELIVERY_LIMIT, now)
            runs = [run for run in runs if run[FAILURES] <= limit]
        return runs

    def enforce_delivery_limit(self, now: int) -> bool:
        """Dead-letter the next ready messages that exceed a new limit. Returns whether there may be more.

        Only returned ones can have failed.
        """
        limit, blocks = self.settings.delivery_limit, list[bytes]()

        def may_exceed(block: bytes) -> bool:
            return len(blocks) < STEP_BLOCKS_MAX and columns.bounds(block, FAILURES)[1] > limit

        def keep_within(runs: Sequence[Run]) -> list[Run]:
            if exhausted := [run for run in runs if run[FAILURES] > limit]:
                blocks.append(packed.pack(exhausted))
            return [run for run in runs if run[FAILURES] <= limit]

        for lane in self.in_order:
            if len(blocks) < STEP_BLOCKS_MAX:
                lane.returned.rewrite(keep_within, may_exceed)
        reason = DeathReason.DELIVERY_LIMIT
        count = sum([self._dispose_of_ready_block(block, reason, now) for block in blocks])
        self.count_exit(_EXIT_BY_DEATH_REASON[reason], count, (), blocks, is_sent=self.settings.dead_letters)
        return len(blocks) >= STEP_BLOCKS_MAX

    def failures_max(self) -> int:
        """No ready message has failed more often. It unpacks no block."""
        most = 0
        for lane in self.in_order:
            if lane.returned.run_count:
                in_blocks = [columns.bounds(block, FAILURES)[1] for block in lane.returned.blocks()]
                most = max([most, *in_blocks, *[run[FAILURES] for run in lane.returned.unpacked_runs()]])
        return most

    def make_ready_again(self, runs: list[Run]) -> None:
        self.kind.on_ready_again(runs)
        count = size_bytes = 0
        by_priority: dict[int, list[Run]] = {}
        for run in runs:
            priority, _, size = run[TRAITS]
            count += run[COUNT]
            size_bytes += run[COUNT] * size
            if (priority := priority & PRIORITY_MASK) in by_priority:
                by_priority[priority].append(run)
            else:
                by_priority[priority] = [run]
        self.ready_count += count
        self.ready_bytes += size_bytes
        for priority, part in by_priority.items():
            (self.lane(priority) if priority else self.base).requeue(part)

    # --- delayed messages ---

    def delay(self, run: Run, due: int) -> None:
        """Keep a run back until the time `due`."""
        due = min(due, TIME_MAX)
        self.ensure_delayed().add(due, run)
        if self.uid in self.observer.traced:
            self.observer.delayed(self.uid, run, due)
        if run[RETURNS]:
            self.kind.on_retry(run)
        if not self.uses_blocks:
            self.dirty_delayed |= {(due, run[LOG_INDEX], run[OFFSET], run[FIRST]): run}
        self.is_timed = True

    def mark_undelayed(self, run: Run, due: int) -> None:
        """Record that a run has left `delayed`."""
        if run[RETURNS]:
            self.kind.on_retry_ended(run)
        if not self.uses_blocks:
            self.dirty_delayed |= {(due, run[LOG_INDEX], run[OFFSET], run[FIRST]): None}

    def release_delayed(self, now: int, runs_max: int, *, may_reorder: bool = False) -> int:
        """Make at most `runs_max` due runs ready, and return their number. A retried run is placed as in `requeue`."""
        released = 0
        may_reorder = may_reorder and poison.lets_others_pass(self.settings)
        while released < runs_max and (item := self.delayed.take(now)) is not None:
            due, run = item
            released += 1
            self.mark_undelayed(run, due)
            if may_reorder and poison.is_poison(run, self.settings):
                self._put_last(run)
            else:
                self.end_delay(run, now)
        if released:
            self.pack_backlog()
        return released

    def end_delay(self, run: Run, now: int) -> None:
        """Make a delayed run ready."""
        if run[RETURNS]:
            self.make_ready_again(self._within_delivery_limit([run], now))
        else:
            self.put(run)

    def expire(self, now: int, *, is_served: bool) -> None:
        """Discard expired messages at the head of each lane.

        A message that expires at `now` can still go to a consumer that is waiting, but only once. That is how a message
        with a time to live of 0 gets delivered.

        Args:
            is_served: all consumers were served. So messages that expire at `now` are discarded too.
        """
        for lane in self.ready_sources if self.ready_count else ():
            expired: list[Run] = []
            blocks: list[bytes] = []
            count = 0
            while True:
                block = lane.next_block() if lane.packed or lane.returned.run_count else None
                if block is not None and packed.has_expired(block, now):
                    count += self._dead_letter_block(lane, expired, DeathReason.EXPIRED, now)
                    blocks += (block,)
                    expired = []
                    continue
                run = lane.next_run()
                if run is None or not 0 < run[TRAITS][EXPIRES_AT] < now + (is_served or run[RETURNS] > 0):
                    break
                expired.append(self.take_from(lane, run[COUNT]))
            if blocks:
                self.count_exit(Exit.EXPIRED, count, (), blocks, is_sent=self.settings.dead_letters)
            if expired:
                self.dead_letter(expired, DeathReason.EXPIRED, now)

    # --- length limits and dead letters ---

    def enforce_length_limits(self, now: int) -> None:
        """Drop messages until the queue is within its limits: the lowest priority first, and of that the oldest."""
        settings = self.settings
        if settings.rejects_publish:
            return
        dropped: list[Run] = []
        blocks: list[bytes] = []
        count, lanes = 0, reversed(self.in_order)
        lane: Lane | ParkedRuns = next(lanes)
        while True:
            excess = self.ready_count - settings.length_max if settings.length_max >= 0 else 0
            excess_bytes = self.ready_bytes - settings.bytes_max if settings.bytes_max >= 0 else 0
            if (excess <= 0 and excess_bytes <= 0) or not self.ready_count:
                break
            if settings.key_by:
                lane = self._oldest_ready_source()
            while lane.is_empty:
                lane = next(lanes)
            if (
                excess_bytes > 0
                and self.awaits_size_backfill
                and self.backfill_pending[0] <= lane.first_index <= self.backfill_pending[1]
            ):
                if excess <= 0:
                    break
                excess_bytes = 0
            block = lane.next_block() if lane.packed or lane.returned.run_count else None
            if block is not None and (
                excess >= packed.message_count(block)
                or (excess_bytes > packed.size_of(block) and self._knows_sizes_in(block))
            ):
                count += self._dead_letter_block(lane, dropped, DeathReason.MAXLEN, now)
                blocks += (block,)
                dropped = []
                continue
            run = lane.next_run()
            assert run is not None
            if excess_bytes > 0:
                size = run[TRAITS][SIZE]
                excess = max(excess, -(-excess_bytes // size) if size else run[COUNT])
            dropped.append(self.take_from(lane, excess))
        if blocks:
            self.count_exit(Exit.MAXLEN, count, (), blocks, is_sent=settings.dead_letters)
        if dropped:
            self.dead_letter(dropped, DeathReason.MAXLEN, now)

    @property
    def awaits_size_backfill(self) -> bool:
        """Whether some runs may have a mean size until their backfill. No limit may drop messages by that."""
        return self.backfill_pending[1] > 0 and self.books.since_ms > 0

    def _knows_sizes_in(self, block: bytes) -> bool:
        """A backfill may have passed only some of its runs, and each replica cuts its blocks elsewhere."""
        first, last = self.backfill_pending
        return not (self.awaits_size_backfill and columns.positions_within(block, LOG_INDEX, first, last))

    def _oldest_ready_source(self) -> Lane | ParkedRuns:
        """The parked messages stand between the returned ones and the rest."""
        returned = [lane for lane in self.in_order if lane.returned.run_count]
        return returned[0] if returned else next(front for front in self.ready_sources if not front.is_empty)

    def capacity(self, size: int) -> int:
        """Return how many more messages of `size` bytes the limits of the queue allow."""
        settings = self.settings
        count = settings.length_max - self.ready_count if settings.length_max >= 0 else sys.maxsize
        if settings.bytes_max >= 0 and size:
            count = min(count, (settings.bytes_max - self.ready_bytes) // size)
        return max(count, 0)

    def dead_letter(self, runs: list[Run], reason: DeathReason, now: int) -> None:
        """Dead-letter runs, or drop them if the queue has no dead letter exchange."""
        if self.settings.dead_letters:
            self.send(runs, reason, 0, now)
        else:
            self.drop(runs, _EXIT_BY_DEATH_REASON[reason])

    def _dead_letter_block(
        self, lane: Lane | ParkedRuns, before: list[Run], reason: DeathReason, now: int
    ) -> int:
        """Dead-letter some runs, and then the next block. Returns the number of its messages.

        There may be thousands of blocks. So each stays packed, and the caller books all at once.
        """
        if before:
            self.dead_letter(before, reason, now)
        return self._dispose_of_ready_block(lane.take_block(), reason, now)

    def _dispose_of_ready_block(self, block: bytes, reason: DeathReason, now: int) -> int:
        count, size_bytes = packed.count_and_bytes(block)
        self.ready_count -= count
        self.ready_bytes -= size_bytes
        if not self.settings.dead_letters:
            self.drop_blocks((block,), size_bytes)
        elif self.uses_blocks:
            self.ensure_outbox().append_block(block, count, size_bytes, reason, now)
        else:
            self._append_to_outbox(packed.unpack(block), reason, 0, now)
        return count

    def send(self, runs: list[Run], reason: DeathReason, target: int, now: int) -> None:
        """Put runs into the outbox; see `DeadLetter` for `target`."""
        self.count_exit(_EXIT_BY_DEATH_REASON[reason], sum(map(count_of, runs)), runs, is_sent=True)
        self._append_to_outbox(runs, reason, target, now)

    def refuse(self, run: Run, now: int, *, is_kept_by_sender: bool, is_dead_letter: bool) -> None:
        """Dispose of a new run for which there is no room."""
        if self.settings.dead_letters_rejected and self.settings.dead_letters and not is_kept_by_sender:
            self.count_exit(Exit.REFUSED, run[COUNT], (run,), is_sent=True)
            self._append_to_outbox([run], DeathReason.MAXLEN, 0, now)
        else:
            self.drop([run], Exit.SENT_BACK if is_kept_by_sender or is_dead_letter else Exit.REFUSED)

    def _append_to_outbox(self, runs: list[Run], reason: DeathReason, target: int, now: int) -> None:
        outbox = self.ensure_outbox()
        for run in runs:
            dead_letter = DeadLetter(reason, now, run, target)
            number = outbox.append(dead_letter)
            if not self.uses_blocks:
                self.dirty_dead_letters |= {number: dead_letter}

    def inherit_outbox(self, other: Queue) -> None:
        """Begin with the outbox of another object of this queue, and go on with its numbers."""
        self.outbox, other.outbox = other.outbox, NO_OUTBOX
        self.stored_bytes = self.outbox.total_bytes

    def dead_letters_done(self, last: int, reason: Exit = Exit.FORWARDED) -> None:
        """Dispose of the dead letters up to number `last`."""
        self.drop([each.run for each in self.take_dead_letters(last)], reason)

    def take_dead_letters(self, last: int) -> list[DeadLetter]:
        """Remove those up to number `last`. The caller disposes of them."""
        dead_letters, taken = self.outbox, []
        while dead_letters.run_count and dead_letters.peek()[0] <= last:
            first, dead_letter = dead_letters.peek()
            done = dead_letters.take(last - first + 1)
            taken.append(dead_letter._replace(run=done))
            if not self.uses_blocks:
                self.dirty_dead_letters |= {first: None}
                if done[COUNT] < dead_letter.run[COUNT]:
                    self.dirty_dead_letters |= {last + 1: dead_letters.peek()[1]}
        return taken

    def drop_dead_letters(self) -> None:
        """Drop the dead letters at the head of the outbox if the queue no longer has a dead letter exchange."""
        dead_letters = self.outbox
        while dead_letters.run_count and not self.settings.dead_letters:
            if self.uses_blocks and (block := dead_letters.take_untargeted_block()) is not None:
                self.count_exit(Exit.ABANDONED, packed.message_count(block), (), (block,))
                self.drop_blocks((block,), packed.size_of(block))
                continue
            first, dead_letter = dead_letters.peek()
            if dead_letter.target:
                break
            self.dead_letters_done(first + dead_letter.run[COUNT] - 1, Exit.ABANDONED)

    # --- time ---

    def is_drained(self) -> bool:
        """Whether nothing in the queue refers to its shard's log, and no request waits in it. A stream never is."""
        has_messages = self.ready_count or self.unacked_count or self.delayed.count or self.outbox.run_count
        is_busy = self.backfill_pending[1] or len(self.consumers.by_key) > self.consumers.attached_count
        return not (has_messages or is_busy or self.kind.keeps_messages or self.outbox.waiting)

    def note_timeout(self) -> None:
        """Call this when a consumer gets a timeout."""
        self.is_timed = self.has_timeouts = True
        self.timeout_ms_min = 0

    def due_for_timer(self, now: int) -> int:
        """Like `next_due` at the end of an entry, but it may leave out what is not due before the present timer.

        A deadline only moves later, and a new one lies a whole timeout ahead. So a busy queue looks at all its
        consumers when its timer fires, and not in each entry.
        """
        if not self.has_timeouts or (self.timeout_ms_min and 0 < self.due_ts <= now + self.timeout_ms_min):
            return self._due_without_deadlines()
        timed = [consumer for consumer in self.consumers.by_key.values() if consumer.timeout_ms]
        # A running commit hides a deadline, which may return at any time.
        self.timeout_ms_min = min([0 if each.prepared_id else each.timeout_ms for each in timed], default=0)
        return self._due_with_deadlines(timed)

    def next_due(self) -> int:
        """Return when time will change something here, 0: never. The answer is in the past if work was deferred."""
        return self._due_with_deadlines(self.consumers.by_key.values() if self.has_timeouts else ())

    def _due_with_deadlines(self, consumers: Iterable[Consumer]) -> int:
        due = self._due_without_deadlines()
        for consumer in consumers:
            deadline = consumer.deadline() if consumer.timeout_ms else 0
            if deadline:
                due = min(due or deadline, deadline)
        return due

    def _due_without_deadlines(self) -> int:
        due = self.delayed.next_due() if self.delayed.count else 0
        for lane in self.ready_sources:
            run = lane.next_run()
            expires_at = run[TRAITS][EXPIRES_AT] if run is not None else 0
            if expires_at and not 0 < due < expires_at and expires_at not in REPLAY_RANK_RANGE:
                due = expires_at
        if (own := self.kind.next_due(self)) and not 0 < due < own:
            due = own
        if self.settings.expires_ms and not self.consumers.attached_count:
            unused = self.used_ts + self.settings.expires_ms
            due = min(due or unused, unused)
        return due
