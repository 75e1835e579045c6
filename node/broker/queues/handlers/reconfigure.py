"""New settings for a running queue, and what they mean for the messages that it already has.

Most settings are read when they are needed, so a new value counts at once. But the traits of a run were worked out when
the run came: the time when its messages expire, and the size of their bodies (if the queue limits bytes). To work them
out anew, somebody must read the entries of the messages again, and the machine cannot read old entries. So the queue
notes up to which entry its messages are *unreviewed*. The leader of the group reads these entries
(`node.broker.backfill`), and tells all members what they say by the command `backfill`. Until then a message follows
the old settings.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from cluster.replication.state_machine import Meta
from node.broker.queues.commands import EntryTraits
from node.broker.queues.handlers.admission import by_size
from node.broker.queues.state import columns, packed
from node.broker.queues.state.dead_letter_outbox import DeathReason
from node.broker.queues.state.lane import Lane
from node.broker.queues.state.queue import TIME_MAX, Queue
from node.broker.queues.state.runs import (
    COUNT,
    FAILURES,
    FIRST,
    LOG_INDEX,
    OFFSET,
    PLAIN,
    PRIORITY,
    SIZE,
    TRAITS,
    Run,
    size_of,
)

COMMANDS_MAX = 32_768
"""About so many enqueue commands are read for one review. The leader has them all in memory."""

Rejudge = Callable[[Run], list[Run]]
"""Works out the traits of a run anew, by the present settings. Returns the run in parts that have the same traits."""


class Backfill(NamedTuple):
    """What the leader must read.

    Args:
        revision: of the settings.
        has_sizes: the queue needs the sizes of the bodies.
        commands: log index and offset of each enqueue command to read, ascending. No command of an entry is left out.
        last: log index. After this review, all messages up to this entry are reviewed.
    """

    revision: int
    has_sizes: bool
    commands: list[tuple[int, int]]
    last: int


def change(queue: Queue, revision: int, arguments: bytes, meta: Meta) -> None:
    """Let a queue follow other arguments from now on."""
    before = queue.settings
    if arguments != queue.config.arguments:
        queue.used_ts = meta.ts  # x-expires counts from here
    queue.revision = revision
    queue.use(queue.config._replace(arguments=arguments))
    settings = queue.settings
    has_messages = queue.ready_count or queue.unacked_count or queue.delayed.count
    counts_bytes_now = before.bytes_max < 0 <= settings.bytes_max
    if has_messages and (settings.ttl_ms != before.ttl_ms or counts_bytes_now):
        queue.backfill_pending = (1, meta.index)
    elif queue.backfill_pending[1]:
        # The leader may be reading for the settings before these. A new range makes it begin again.
        queue.backfill_pending = (queue.backfill_pending[0], meta.index)
    queue.drop_dead_letters()
    if settings.delivery_limit >= 0:
        for lane in queue.in_order:
            _give_up_spent(queue, lane, meta.ts)


def _give_up_spent(queue: Queue, lane: Lane, now: int) -> None:
    """Give up messages that have failed more often than the new limit allows. Only returned ones can have failed."""
    limit = queue.settings.delivery_limit
    spent = [run for run in reversed(lane.returned) if run[FAILURES] > limit]
    if not spent:
        return
    lane.returned[:] = [run for run in lane.returned if run[FAILURES] <= limit]
    lane.returned_kept = 0
    queue.ready_count -= sum([run[COUNT] for run in spent])
    queue.ready_bytes -= sum([run[COUNT] * run[TRAITS][SIZE] for run in spent])
    queue.dead_letter(spent, DeathReason.DELIVERY_LIMIT, now)


def to_backfill(queue: Queue, entries_max: int) -> Backfill:
    """Say what the leader must read next, of at most `entries_max` entries. This looks at all blocks of the queue."""
    first, last = queue.backfill_pending
    found = {run[:2] for run in queue.loose_runs(has_letters=False) if first <= run[LOG_INDEX] <= last}
    for block in queue.blocks(has_letters=False):
        if packed.may_refer(block, first, last):
            named = zip(columns.column(block, LOG_INDEX), columns.column(block, OFFSET), strict=True)
            found.update([command for command in named if first <= command[0] <= last])
            if len(found) > 2 * COMMANDS_MAX:
                commands, last = _first_commands(found, entries_max, last)
                found = set(commands)
    return Backfill(queue.revision, queue.counts_bytes, *_first_commands(found, entries_max, last))


def _first_commands(
    found: set[tuple[int, int]], entries_max: int, last: int
) -> tuple[list[tuple[int, int]], int]:
    """Return the commands that fit into one review, and the log index up to which none is left out."""
    commands = sorted(found)
    entries = list(dict.fromkeys([index for index, _ in commands]))
    if len(entries) > entries_max:
        last = entries[entries_max - 1]
    if len(commands) > COMMANDS_MAX:
        last = min(last, commands[COMMANDS_MAX - 1][0])
    return [command for command in commands if command[0] <= last], last


def backfill(queue: Queue, last: int, facts: Sequence[EntryTraits]) -> None:
    """Work out the traits of messages anew, as if the messages had come under the present settings."""
    if last >= queue.backfill_pending[1]:
        queue.backfill_pending = (0, 0)
    else:
        queue.backfill_pending = (last + 1, queue.backfill_pending[1])
    if not facts:
        return
    known = {(one.index, one.command_offset): one for one in facts}

    def anew(run: Run) -> list[Run]:
        said = known.get(run[:2])
        return _judged(queue, run, said) if said is not None else [run]

    indexes = sorted({index for index, _ in known})
    queue.ready_bytes = 0
    for lane in queue.in_order:
        queue.ready_bytes += _review_lane(lane, anew, indexes[0], indexes[-1])
    for due, run in sorted(queue.delayed.take_of(indexes)):
        queue.note_undelayed(run, due)
        for part in anew(run):
            queue.delay(part, due)
    _review_held(queue, anew)
    queue.stored_bytes = size_of(queue.loose_runs()) + sum(map(packed.size_of, queue.blocks()))


def _judged(queue: Queue, run: Run, said: EntryTraits) -> list[Run]:
    """Work out the traits of one run, as `intake.admit` does for a new run."""
    own_priority = run[TRAITS][PRIORITY]
    lives = [ttl_ms for ttl_ms in (queue.settings.ttl_ms, said.ttl_ms) if ttl_ms >= 0]
    expires_at = min(said.begins_ms + min(lives), TIME_MAX) if lives else 0
    has_sizes = queue.counts_bytes and len(said.sizes) >= run[FIRST] + run[COUNT]
    parts = by_size(run, said.sizes) if has_sizes else [run]
    found: list[Run] = []
    for part in parts:
        traits = (own_priority, expires_at, part[TRAITS][SIZE])
        found.append((*part[:6], traits if traits != PLAIN else PLAIN))
    return found


def _review_lane(lane: Lane, anew: Rejudge, first: int, last: int) -> int:
    """Review the ready messages of a lane that are of the entries from `first` to `last`. Returns the bytes of all.

    All runs get new positions, as if they were taken out and put in again.
    """
    lane.pack()
    blocks = list(lane.packed)
    returned = [part for run in lane.returned for part in reversed(anew(run))]
    lane.clear()
    for number, block in blocks:
        if packed.may_refer(block, first, last):
            block = packed.pack([part for run in packed.unpack(block) for part in anew(run)])
        lane.put_packed(number, block)
    lane.returned.extend(returned)
    return size_of(returned) + sum(map(packed.size_of, lane.blocks()))


def _review_held(queue: Queue, anew: Rejudge) -> None:
    """Review the messages that consumers hold, because they may come back."""
    for key, consumer in queue.consumers.by_key.items():
        for number, chunk in consumer.chunks.items():
            judged = [
                (first_id + part[FIRST] - run[FIRST], part) for first_id, run in chunk for part in anew(run)
            ]
            if judged != chunk:
                consumer.chunks[number] = judged
                consumer.dirty_chunks[number] = None
                queue.consumers.dirty[key] = None
