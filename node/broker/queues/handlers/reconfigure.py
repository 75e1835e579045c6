"""Changes the arguments of a running queue, and backfills them into the messages that it already has.

Most settings are read when they are needed, so a new value takes effect at once. But the traits of a run were
computed when it arrived: its time of expiry, its key, and the size of its bodies if that counts. Recomputing them
needs the messages' entries, which the machine cannot read. So the queue records up to which entry a backfill is
pending. The leader reads these entries (`node.control.backfill`), and replicates what it finds by the command
`backfill`. Until then a message follows the old settings.

A backfill may have to wait for memory, and no message must expire by a former time to live meanwhile. So the leader
then goes through the rest with `extend_expiries`, which takes no memory because it cuts no run.
"""

from collections.abc import Callable, Mapping, Sequence
from operator import itemgetter
from typing import NamedTuple

from cluster.replication.state_machine import ApplyContext
from node.broker.queues.commands import EntryTraits, QueueConfig, read_traits
from node.broker.queues.handlers.admission import expiries_of, split_by_size, split_by_times
from node.broker.queues.handlers.uniqueness import backfill_ids, free_delivered_ids, read_all_digests
from node.broker.queues.ordering.key_order import KeyBackfill
from node.broker.queues.ordering.keys import by_key, read_all_hashes
from node.broker.queues.ordering.kind import apply_ordering_change, order_of
from node.broker.queues.state import columns, packed
from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.queue import TIME_MAX, Queue
from node.broker.queues.state.rewrite import BackfillFloors, BackfillStep
from node.broker.queues.state.runs import (
    COUNT,
    FIRST,
    LOG_INDEX,
    PLAIN_TRAITS,
    REPLAY_RANK_RANGE,
    RETURNS,
    SIZE,
    TRAITS,
    Run,
    expiry_of,
    size_of,
    with_traits,
)
from node.broker.version import Behaviour

BACKFILL_RUNS_MAX = 4_096
"""About so many runs are rewritten by one backfill, on all replicas at once. That should take less than a tick."""
BLOCK_COST_DIVISOR = 24
"""To change any run of a block is as much work as this part of its runs."""
CUT_BLOCK_COST_DIVISOR = 3
"""The same, if it has runs of several messages: cutting one packs the block anew."""
UNPACED_PARKING_MAX = 256
"""An ordered queue with more ready messages becomes fair by a backfill. It is a part of the behaviour version."""

RecomputeTraits = Callable[[Run], list[Run]]
"""Recomputes the traits of a run by the current settings. Returns the run in parts that have equal traits."""


class BackfillRequest(NamedTuple):
    """What the leader must read.

    Args:
        revision: of the settings.
        has_sizes: the queue needs the sizes of the bodies.
        commands: log index and offset of each enqueue command to read, ascending. No command of an entry is left out.
        last: log index. After this backfill, all messages up to this entry are done.
        run_count: the runs that the queue has of these commands, and as many more as their blocks cost.
        order_by: where the keys are, if the queue needs them.
        needs_unique_ids: the queue needs these too.
        runs: those that the queue has of these commands.
    """

    revision: int
    has_sizes: bool
    commands: list[tuple[int, int]]
    last: int
    run_count: int
    order_by: str = ""
    needs_unique_ids: bool = False
    runs: Sequence[Run] = ()

    def expiring_runs(self) -> dict[tuple[int, int], list[Run]]:
        """Those with a time of expiry, by their commands."""
        by_command: dict[tuple[int, int], list[Run]] = {}
        for run in filter(expiry_of, self.runs):
            by_command.setdefault(run[:2], []).append(run)
        return by_command

    def read(self, data: bytes, index: int, command_offset: int, ts: int) -> EntryTraits:
        """Read one of the commands from its entry."""
        traits = read_traits(data, index, command_offset, ts, has_sizes=self.has_sizes)
        keys = read_all_hashes(self.order_by, data, command_offset) if self.order_by else ()
        ids = read_all_digests(data, command_offset) if self.needs_unique_ids else ()
        return traits._replace(keys=keys, unique_ids=ids)


def change(queue: Queue, revision: int, config: QueueConfig, meta: ApplyContext, version: int) -> None:
    before = queue.settings
    if config.arguments != queue.config.arguments:
        queue.used_ts = meta.ts  # x-expires counts from here
    queue.revision, queue.backfill_floors = revision, None
    queue.use(config)
    settings = queue.settings
    has_messages = (
        queue.ready_count or queue.unacked_count or queue.delayed.count or queue.kind.keeps_messages
    )
    counts_bytes_now = settings.counts_bytes and not before.counts_bytes
    if counts_bytes_now:
        queue.books.odd_bytes = 0
    if settings.schedule != before.schedule:
        apply_ordering_change(queue, before, meta.ts, version, has_messages=bool(has_messages))
    if settings.frees_ids_at_delivery and not before.frees_ids_at_delivery:
        free_delivered_ids(queue)
    has_new_keys = settings.key_by not in ("", before.key_by)
    is_fair_now = version >= Behaviour.RELEASE_1_2 and settings.is_fair and not before.is_fair
    if is_fair_now and queue.ready_count > UNPACED_PARKING_MAX and (order := order_of(queue)):
        # A fair queue parks all messages whose keys it knows. If those in its lanes count as unread, the leader admits
        # that step by step. What it knows of the messages that are out, returned or parked stays.
        order.rekeying, has_new_keys = order.rekeying or KeyBackfill.AHEAD, True
    is_unique_now = settings.is_unique and not before.is_unique
    if has_messages and (
        is_unique_now or settings.ttl_ms != before.ttl_ms or counts_bytes_now or has_new_keys
    ):
        queue.backfill_pending = (1, meta.index)
    elif queue.backfill_pending[1]:
        # The leader may be reading for the settings before these. A new range makes it begin again.
        queue.backfill_pending = (queue.backfill_pending[0], meta.index)
    queue.drop_dead_letters()


def next_extension(queue: Queue, entries_max: int) -> BackfillRequest | None:
    """Like `next_backfill`, for `extend_expiries`. None: no pending message needs that."""
    done = queue.backfill_floors.extended_index if queue.backfill_floors else 0
    if not queue.is_timed or done >= queue.backfill_pending[1]:
        return None
    request = next_backfill(queue, entries_max, after=done)
    return request._replace(has_sizes=False, order_by="", needs_unique_ids=False)


def next_backfill(queue: Queue, entries_max: int, *, after: int = 0) -> BackfillRequest:
    """Return what the leader must read next, of at most `entries_max` entries. Most blocks stay packed."""
    first, last = max(queue.backfill_pending[0], after + 1), queue.backfill_pending[1]
    named = [run for run in queue.unpacked_runs(with_dead_letters=False) if first <= run[LOG_INDEX] <= last]
    work = [run[LOG_INDEX] for run in named]  # for each run's worth of it, the entry that causes it
    floors = sorted(_block_index_floors(queue, first).items(), key=itemgetter(1))
    for block, floor in floors:  # what the blocks alone cost ends the range before any is read
        if len(work) > BACKFILL_RUNS_MAX + BACKFILL_RUNS_MAX // 8:
            last = _trim_backfill_work(work, last)
        if floor > last:
            break
        divisor = BLOCK_COST_DIVISOR if columns.bounds(block, COUNT)[1] == 1 else CUT_BLOCK_COST_DIVISOR
        work += [floor] * (columns.record_count(block) // divisor)
    last = _trim_backfill_work(work, last)
    for block, floor in floors:
        if floor > last:
            break
        runs = packed.runs_of_entries(block, first, last).values()
        named += runs
        work += [run[LOG_INDEX] for run in runs]
        if len(work) > BACKFILL_RUNS_MAX + BACKFILL_RUNS_MAX // 8:
            last = _trim_backfill_work(work, last)
    last = _trim_backfill_work(work, last)
    named = [run for run in named if run[LOG_INDEX] <= last]
    commands = sorted({run[:2] for run in named})
    entries = list(dict.fromkeys([index for index, _ in commands]))
    if len(entries) > entries_max:
        last = entries[entries_max - 1]
        commands = [command for command in commands if command[0] <= last]
    order_by = queue.settings.key_by if queue.kind.is_rekeying else ""
    return BackfillRequest(
        queue.revision,
        queue.counts_bytes,
        commands,
        last,
        max(len(named), len(work)),
        order_by,
        queue.settings.is_unique,
        named,
    )


def _trim_backfill_work(work: list[int], last: int) -> int:
    """Keep the work that fits into one backfill. Returns its last entry, which is `last` if all fits."""
    if len(work) <= BACKFILL_RUNS_MAX:
        return last
    work.sort()
    del work[BACKFILL_RUNS_MAX:]
    return work[-1]


def _block_index_floors(queue: Queue, first: int) -> Mapping[bytes, int]:
    queue.backfill_floors = queue.backfill_floors or BackfillFloors()
    return queue.backfill_floors.of(queue.blocks(with_dead_letters=False), first)


def backfill(queue: Queue, last: int, entry_traits: Sequence[EntryTraits]) -> None:
    """Recompute the traits of messages, as if they had arrived under the current settings."""
    is_rekeying = queue.kind.is_rekeying
    if any(bool(one.keys) != is_rekeying for one in entry_traits):
        return  # it was read before an upgrade gave the queue its order, or another leader has done the work
    if any(bool(one.unique_ids) != queue.settings.is_unique for one in entry_traits):
        return  # likewise
    if is_rekeying and last < queue.backfill_pending[0]:
        return  # a former leader's. The present one would not submit the same range twice
    if last >= queue.backfill_pending[1]:
        queue.backfill_pending = (0, 0)
    else:
        queue.backfill_pending = (last + 1, queue.backfill_pending[1])
    if entry_traits:
        _rewrite_traits(queue, entry_traits, is_rekeying=is_rekeying)
    if not queue.backfill_pending[1]:
        queue.backfill_floors = None


def _rewrite_traits(queue: Queue, entry_traits: Sequence[EntryTraits], *, is_rekeying: bool) -> None:
    by_command = {(one.index, one.command_offset): one for one in entry_traits}

    with_ids: list[Run] = []

    def recompute(run: Run) -> list[Run]:
        entry = by_command.get(run[:2])
        if entry is None:
            return [run]
        parts = with_current_traits(queue, run, entry)
        if is_rekeying and len(entry.keys) >= run[FIRST] + run[COUNT]:
            parts = by_key(parts, entry.keys, 0)
        if entry.sizes or run[TRAITS][SIZE]:
            queue.stored_bytes += size_of(parts) - run[COUNT] * run[TRAITS][SIZE]
        if entry.unique_ids:
            with_ids.extend(parts)
        return parts

    step, held = _rewrite_runs(queue, entry_traits, recompute)
    if queue.unique_ids is not None:  # before the history, whose messages have left
        for run in sorted(with_ids):
            backfill_ids(queue.unique_ids, run, by_command[run[:2]].unique_ids)
        for consumer, runs in held:
            queue.hand_out(consumer, runs)
        if queue.settings.frees_ids_at_delivery:
            queue.suspend_ids([run for run in with_ids if run[RETURNS]], is_suspended=True)
    queue.kind.rewrite(step)


def extend_expiries(queue: Queue, last: int, entry_traits: Sequence[EntryTraits]) -> None:
    """Let each run live as long as any of its messages would by the current settings. Nothing else changes."""
    by_command = {(one.index, one.command_offset): one for one in entry_traits}

    def extend(run: Run) -> list[Run]:
        if run[:2] not in by_command or (later := extended(queue, run, by_command[run[:2]])) == run:
            return [run]
        if queue.unique_ids is not None:
            queue.unique_ids.update_expiry(later)
        return [later]

    if not queue.backfill_pending[1]:
        return
    if entry_traits:
        _rewrite_runs(queue, entry_traits, extend)
    queue.backfill_floors = queue.backfill_floors or BackfillFloors()
    queue.backfill_floors.extended_index = last


def extended(queue: Queue, run: Run, entry: EntryTraits) -> Run:
    """The run with the last time of expiry that the current settings give to its messages, if that is later."""
    if not (before := expiry_of(run)):
        return run
    expiries = [expiry_of(part) for part in with_current_traits(queue, run, entry)]
    priority, _, size = run[TRAITS]
    traits = (priority, max(before, *expiries) if all(expiries) else 0, size)
    return with_traits(run, traits if traits != PLAIN_TRAITS else PLAIN_TRAITS)


def _rewrite_runs(
    queue: Queue, entry_traits: Sequence[EntryTraits], recompute: RecomputeTraits
) -> tuple[BackfillStep, list[tuple[Consumer, list[Run]]]]:
    """Those that are ready, delayed or held. Returns the step, and the result of `_backfill_held`."""
    indexes = sorted({one.index for one in entry_traits})
    first, last, stored_bytes = indexes[0], indexes[-1], queue.stored_bytes
    step = BackfillStep(recompute, first, last, _block_index_floors(queue, first))
    for front in queue.ready_sources:
        front.rewrite(step)
    queue.ready_bytes += queue.stored_bytes - stored_bytes
    for due, run in sorted(queue.delayed.take_runs_of_entries(indexes, may_match=step.may_change)):
        queue.mark_undelayed(run, due)
        for part in recompute(run):
            queue.delay(part, due)
    return step, _backfill_held(queue, recompute, first, last)


def with_current_traits(queue: Queue, run: Run, entry: EntryTraits) -> list[Run]:
    """Compute the traits of one run, as `admission.admit` does for a new run."""
    index, offset, first, count, returns, failures, (priority, expires_at, size) = run
    end, ttl_ms, times = first + count, queue.settings.ttl_ms, entry.times
    has_sizes = queue.counts_bytes and len(entry.sizes) >= end
    # The entries of a transient group have no times, and a replayed message never expires.
    if not (queue.config.exclusive or expires_at in REPLAY_RANK_RANGE):
        if times is not None and len(times[0]) >= end:
            begins, ttls = (column[first:end] for column in times)
            expiries = [min(each, TIME_MAX) for each in expiries_of(begins, ttls, ttl_ms)]
            return split_by_times(
                split_by_size(run, entry.sizes) if has_sizes else [run], priority, begins, expiries, first
            )
        if ttl_ms < 0 or 0 <= entry.ttl_ms < ttl_ms:
            ttl_ms = entry.ttl_ms
        expires_at = min(entry.begins_ms + ttl_ms, TIME_MAX) if ttl_ms >= 0 else 0
    if has_sizes and count > 1:
        return [
            with_traits(part, (priority, expires_at, part[TRAITS][SIZE]))
            for part in split_by_size(run, entry.sizes)
        ]
    traits = (priority, expires_at, entry.sizes[first] if has_sizes else size)
    return [
        (index, offset, first, count, returns, failures, traits if traits != PLAIN_TRAITS else PLAIN_TRAITS)
    ]


def _backfill_held(
    queue: Queue, recompute: RecomputeTraits, first: int, last: int
) -> list[tuple[Consumer, list[Run]]]:
    """Backfill the messages that consumers hold, because they may come back. Returns them with their consumers."""
    held = []
    for key, consumer in queue.consumers.by_key.items():
        for number, chunk in consumer.chunks.items():
            if not any([first <= run[LOG_INDEX] <= last for _, run in chunk]):  # noqa: C419 - a list is faster
                continue
            recomputed = [
                (first_id + part[FIRST] - run[FIRST], part)
                for first_id, run in chunk
                for part in recompute(run)
            ]
            held.append((consumer, [run for _, run in recomputed if first <= run[LOG_INDEX] <= last]))
            if recomputed != chunk:
                consumer.chunks[number] = recomputed
                consumer.dirty_chunks[number] = None
                queue.consumers.dirty[key] = None
    return held
