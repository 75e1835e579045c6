"""Changes the arguments of a running queue, and backfills them into the messages that it already has.

Most settings are read when they are needed, so a new value takes effect at once. But the traits of a run were
computed when it arrived: its time of expiry, its key, and the size of its bodies if that counts. Recomputing them
needs the messages' entries, which the machine cannot read. So the queue records up to which entry a backfill is
pending. The leader reads these entries (`node.broker.backfill`), and replicates what it finds by the command
`backfill`. Until then a message follows the old settings.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from cluster.replication.state_machine import Meta
from node.broker.queues.commands import EntryTraits, QueueConfig, read_traits
from node.broker.queues.handlers.admission import by_size, by_times, expiries_of
from node.broker.queues.ordering import rekeying
from node.broker.queues.ordering.keys import by_key, read_all_hashes
from node.broker.queues.replay.retaining import as_retained
from node.broker.queues.state import columns, packed
from node.broker.queues.state.dead_letter_outbox import DeathReason
from node.broker.queues.state.lane import BLOCK_RUNS, Lane
from node.broker.queues.state.queue import TIME_MAX, Queue
from node.broker.queues.state.runs import (
    COUNT,
    EXPIRES_AT,
    FAILURES,
    FIRST,
    LOG_INDEX,
    OFFSET,
    PRIORITY,
    SIZE,
    TRAITS,
    Run,
    joined,
    size_of,
    with_traits,
)

COMMANDS_MAX = 32_768
"""About so many enqueue commands are read for one backfill. The leader has them all in memory."""

Recompute = Callable[[Run], list[Run]]
"""Recomputes the traits of a run by the current settings. Returns the run in parts that have equal traits."""


class Backfill(NamedTuple):
    """What the leader must read.

    Args:
        revision: of the settings.
        has_sizes: the queue needs the sizes of the bodies.
        commands: log index and offset of each enqueue command to read, ascending. No command of an entry is left out.
        last: log index. After this backfill, all messages up to this entry are done.
        order_by: where the keys are, if the queue needs them.
    """

    revision: int
    has_sizes: bool
    commands: list[tuple[int, int]]
    last: int
    order_by: str = ""

    def read(self, data: bytes, index: int, command_offset: int, ts: int) -> EntryTraits:
        """Read one of the commands from its entry."""
        traits = read_traits(data, index, command_offset, ts, has_sizes=self.has_sizes)
        keys = read_all_hashes(self.order_by, data, command_offset) if self.order_by else ()
        return traits._replace(keys=keys)


def change(queue: Queue, revision: int, config: QueueConfig, meta: Meta) -> None:
    before = queue.settings
    if config.arguments != queue.config.arguments:
        queue.used_ts = meta.ts  # x-expires counts from here
    queue.revision = revision
    queue.use(config)
    if queue.stream is not None:  # it knows the sizes, and its messages have no time to live
        return
    settings = queue.settings
    has_messages = (
        queue.ready_count
        or queue.unacked_count
        or queue.delayed.count
        or (queue.history and queue.history.count)
    )
    counts_bytes_now = before.bytes_max < 0 <= settings.bytes_max
    if settings.order_by != before.order_by:
        rekeying.begin(queue, has_messages=bool(has_messages))
    has_new_keys = settings.order_by not in ("", before.order_by)
    if has_messages and (settings.ttl_ms != before.ttl_ms or counts_bytes_now or has_new_keys):
        queue.backfill_pending = (1, meta.index)
    elif queue.backfill_pending[1]:
        # The leader may be reading for the settings before these. A new range makes it begin again.
        queue.backfill_pending = (queue.backfill_pending[0], meta.index)
    queue.drop_dead_letters()
    if settings.delivery_limit >= 0:
        for lane in queue.in_order:
            _enforce_delivery_limit(queue, lane, meta.ts)


def _enforce_delivery_limit(queue: Queue, lane: Lane, now: int) -> None:
    """Dead-letter the messages that exceed the new limit. Only returned ones can have failed."""
    limit = queue.settings.delivery_limit
    exhausted = [run for run in reversed(lane.returned) if run[FAILURES] > limit]
    if not exhausted:
        return
    lane.returned[:] = [run for run in lane.returned if run[FAILURES] <= limit]
    lane.returned_kept = 0
    queue.ready_count -= sum([run[COUNT] for run in exhausted])
    queue.ready_bytes -= size_of(exhausted)
    queue.dead_letter(exhausted, DeathReason.DELIVERY_LIMIT, now)


def to_backfill(queue: Queue, entries_max: int) -> Backfill:
    """Return what the leader must read next, of at most `entries_max` entries. This scans all blocks."""
    first, last = queue.backfill_pending
    pending = {
        run[:2] for run in queue.loose_runs(with_dead_letters=False) if first <= run[LOG_INDEX] <= last
    }
    for block in queue.blocks(with_dead_letters=False):
        if packed.may_refer(block, first, last):
            named = zip(columns.column(block, LOG_INDEX), columns.column(block, OFFSET), strict=True)
            pending.update([command for command in named if first <= command[0] <= last])
            if len(pending) > 2 * COMMANDS_MAX:
                commands, last = _first_commands(pending, entries_max, last)
                pending = set(commands)
    order_by = queue.settings.order_by if queue.order is not None and queue.order.is_rekeying else ""
    return Backfill(
        queue.revision, queue.counts_bytes, *_first_commands(pending, entries_max, last), order_by
    )


def _first_commands(
    pending: set[tuple[int, int]], entries_max: int, last: int
) -> tuple[list[tuple[int, int]], int]:
    """Return the commands that fit into one backfill, and the log index up to which none is left out."""
    commands = sorted(pending)
    entries = list(dict.fromkeys([index for index, _ in commands]))
    if len(entries) > entries_max:
        last = entries[entries_max - 1]
    if len(commands) > COMMANDS_MAX:
        last = min(last, commands[COMMANDS_MAX - 1][0])
    return [command for command in commands if command[0] <= last], last


def backfill(queue: Queue, last: int, entry_traits: Sequence[EntryTraits]) -> None:
    """Recompute the traits of messages, as if they had arrived under the current settings."""
    is_rekeying = queue.order is not None and queue.order.is_rekeying
    if any(bool(one.keys) != is_rekeying for one in entry_traits):
        return  # it was read before an upgrade gave the queue its order, or another leader has done the work
    if is_rekeying and last < queue.backfill_pending[0]:
        return  # a former leader's. The present one would not submit the same range twice
    if last >= queue.backfill_pending[1]:
        queue.backfill_pending = (0, 0)
    else:
        queue.backfill_pending = (last + 1, queue.backfill_pending[1])
    if not entry_traits:
        return
    by_command = {(one.index, one.command_offset): one for one in entry_traits}

    def recompute(run: Run) -> list[Run]:
        entry = by_command.get(run[:2])
        if entry is None:
            return [run]
        parts = with_current_traits(queue, run, entry)
        return by_key(parts, entry.keys, 0) if len(entry.keys) >= run[FIRST] + run[COUNT] else parts

    indexes = sorted({index for index, _ in by_command})
    queue.ready_bytes = 0
    for lane in queue.in_order:
        queue.ready_bytes += _backfill_lane(lane, recompute, indexes[0], indexes[-1])
    if queue.order is not None:
        parked = queue.order.parked
        parked.rewrite(lambda run: recompute(run)[0], indexes[0], indexes[-1])
        queue.ready_bytes += size_of(parked.loose_runs()) + sum(map(packed.size_of, parked.blocks()))
    for due, run in sorted(queue.delayed.take_of(indexes)):
        queue.mark_undelayed(run, due)
        for part in recompute(run):
            queue.delay(part, due)
    _backfill_held(queue, recompute)
    if queue.history is not None:
        queue.history.rewrite(
            lambda run: joined([*map(as_retained, recompute(run))]), indexes[0], indexes[-1]
        )
    queue.stored_bytes = size_of(queue.loose_runs()) + sum(map(packed.size_of, queue.blocks()))


def with_current_traits(queue: Queue, run: Run, entry: EntryTraits) -> list[Run]:
    """Compute the traits of one run, as `admission.admit` does for a new run."""
    own_priority = run[TRAITS][PRIORITY]
    ttls_ms = [ttl_ms for ttl_ms in (queue.settings.ttl_ms, entry.ttl_ms) if ttl_ms >= 0]
    expires_at = min(entry.begins_ms + min(ttls_ms), TIME_MAX) if ttls_ms else 0
    has_sizes = queue.counts_bytes and len(entry.sizes) >= run[FIRST] + run[COUNT]
    parts = by_size(run, entry.sizes) if has_sizes else [run]
    end = run[FIRST] + run[COUNT]
    if queue.config.exclusive:  # the entries of a transient group have no times
        expires_at = run[TRAITS][EXPIRES_AT]
    elif entry.times is not None and len(entry.times[0]) >= end:
        begins, ttls = (column[run[FIRST] : end] for column in entry.times)
        expiries = [min(each, TIME_MAX) for each in expiries_of(begins, ttls, queue.settings.ttl_ms)]
        return by_times(parts, own_priority, begins, expiries, run[FIRST])
    return [with_traits(part, (own_priority, expires_at, part[TRAITS][SIZE])) for part in parts]


def _backfill_lane(lane: Lane, recompute: Recompute, first: int, last: int) -> int:
    """Backfill the ready messages of a lane that are of the entries from `first` to `last`. Returns the bytes of all.

    All runs get new positions, as if they were taken out and put in again.
    """
    lane.pack()
    blocks = list(lane.packed)
    returned = [part for run in lane.returned for part in reversed(recompute(run))]
    lane.clear()
    for number, block in blocks:
        pieces = [block]
        if packed.may_refer(block, first, last):
            runs = [part for run in packed.unpack(block) for part in recompute(run)]
            pieces = [packed.pack(runs[at : at + BLOCK_RUNS]) for at in range(0, len(runs), BLOCK_RUNS)]
        for piece in pieces:
            lane.put_packed(max(number, lane.packed[-1][0] + 1) if lane.packed else number, piece)
    lane.returned.extend(returned)
    return size_of(returned) + sum(map(packed.size_of, lane.blocks()))


def _backfill_held(queue: Queue, recompute: Recompute) -> None:
    """Backfill the messages that consumers hold, because they may come back."""
    for key, consumer in queue.consumers.by_key.items():
        for number, chunk in consumer.chunks.items():
            recomputed = [
                (first_id + part[FIRST] - run[FIRST], part)
                for first_id, run in chunk
                for part in recompute(run)
            ]
            if recomputed != chunk:
                consumer.chunks[number] = recomputed
                consumer.dirty_chunks[number] = None
                queue.consumers.dirty[key] = None
