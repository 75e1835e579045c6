"""The consumers of a stream: each reads all messages, from its own cursor.

A reader's delivery id is the message's offset plus one. So `Consumer.next_id` is its cursor, and its node knows each
offset from the `Slice`. Ids come again after a rewind, which is safe: their messages were never sent.

A reader has its own reference to what it holds. Every way of settling only releases that.

In a stream, the rotations of the `ConsumerSet` are work lists: a reader leaves them when it has caught up, and `wake`
brings it back. So an ack costs the same with any number of readers, and a publish nothing for those without credit.

A reader of chunks that has neither a name nor a window is local: its node finds its messages (local_reading.py), and
the group only follows its acks.

Of the attached readers with one name, only the oldest is served. The others are on standby. The name's stored offset
is that of the first message which its reader has neither acked nor rejected for good. The members of a group
(groups.py) have a name too, but only their clients store offsets.
"""

from operator import attrgetter
from typing import Final

from node.broker.effects import StreamGrew
from node.broker.queues.commands.consuming import ALL_IDS, range_pairs
from node.broker.queues.engine import Engine
from node.broker.queues.kind import Ranges
from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.history import History
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, LOG_INDEX, first_part, last_part
from node.broker.queues.streams.commands import Seek, Whence
from node.broker.queues.streams.stream import StoredOffset, Stream

WINDOW_MAX: Final = 65_535
"""The window of a reader without a prefetch: the highest that AMQP 0-9-1 can ask for."""
SLICES_PER_READER_TURN: Final = 256
"""After so many slices it is another reader's turn."""

_number_of = attrgetter("number")


def offset_of(history: History, seek: Seek, now: int) -> int:
    """It may lie behind the end."""
    match seek.whence:
        case Whence.NEXT:
            return history.end
        case Whence.FIRST:
            return history.start
        case Whence.LAST:
            return max(history.end - 1, history.start)
        case Whence.OFFSET:
            return max(seek.value, history.start)
        case Whence.TIME:
            return history.position_at_time(seek.value)
        case Whence.AGE:
            return history.position_at_time(now - seek.value)


def set_start_cursor(stream: Stream, reader: Consumer, start: Seek, name: bytes, now: int) -> None:
    """Set the cursor of a reader that is about to be attached."""
    offset = offset_of(stream.history, start, now)
    reader.next_id = offset + 1
    if name:
        if name not in stream.offsets:
            stream.offsets.put(name, StoredOffset(offset, now))
        reader.name = name
        reader.is_standby = True


def promote_standbys(queue: Queue, stream: Stream) -> None:
    """Start the oldest standby of each changed name that has no other attached reader."""
    consumers, promoted = queue.consumers, []
    for name in consumers.changed_names:
        named = consumers.by_name.get(name, [])
        oldest = next((each for each in named if each.attached), None)
        if oldest is not None and oldest.is_standby:
            promoted.append(oldest)
            if not named[0].is_standby:
                stop_offset_tracking(queue, named[0])
    consumers.changed_names = {}
    for reader in sorted(promoted, key=_number_of):
        reader.is_standby, reader.next_id = False, stream.offsets[reader.name].offset + 1
        consumers.dirty[reader.key] = None
        consumers.serve(reader)


def stop_offset_tracking(queue: Queue, reader: Consumer) -> None:
    """Keep the late acks of a cancelled reader from changing the stored offset."""
    queue.consumers.remove_name(reader)
    reader.name, reader.member, reader.first_returned_id, reader.is_standby = b"", None, 0, False
    queue.consumers.dirty[reader.key] = None


def store_progress(stream: Stream, reader: Consumer, now: int) -> None:
    """Call this when a reader has settled messages."""
    if reader.name and not reader.is_standby and reader.member is None:
        first_id = reader.first_unacked_id(1) or reader.next_id
        offset = min(first_id, reader.first_returned_id or first_id) - 1
        if offset > stream.offsets[reader.name].offset:
            stream.offsets.put(reader.name, StoredOffset(offset, now))


def is_local(reader: Consumer) -> bool:
    return reader.is_dated and not (reader.window or reader.name)


def follow_local_reader(
    queue: Queue, stream: Stream, engine: Engine, reader: Consumer, ranges: Ranges
) -> None:
    """Move its cursor behind the messages that its node has settled."""
    for first, last in range_pairs(ranges):
        start, stop = max(first, reader.next_id) - 1, min(last, stream.history.end)
        if start < stop:
            engine.effects.delivered[reader.key[0]][queue.uid] += stream.count_between(start, stop)
            reader.next_id, queue.consumers.dirty[reader.key] = stop + 1, None


def return_deliveries(
    queue: Queue, engine: Engine, reader: Consumer, ranges: Ranges, *, is_unsent: bool
) -> None:
    """A rewind sets the cursor back. Other messages do not come again, but the stored offset does not pass them."""
    for first, last in range_pairs(ranges):
        held, is_rewind = reader.first_unacked_id(first), is_unsent and last == ALL_IDS
        if 0 < held <= last:
            queue.gone += engine.release(reader, queue, (first, last))
            if is_rewind:
                reader.rewind_next_id(held)
            elif reader.name:
                reader.first_returned_id = min(reader.first_returned_id or held, held)
        if is_rewind:
            queue.consumers.drop_read_ahead(reader)
            engine.effects.rewound(reader.key)


def wake(queue: Queue, stream: Stream, engine: Engine) -> None:
    """Call this when the stream has grown."""
    by_key = queue.consumers.by_key
    keys, stream.readers_to_wake = by_key if stream.readers_to_wake is None else stream.readers_to_wake, {}
    for reader in sorted(filter(None, map(by_key.get, keys)), key=_number_of):
        queue.consumers.serve(reader)
        if reader.key[0] == engine.effects.local_node and is_local(reader):
            engine.effects.add(reader.key[0], StreamGrew(reader.key[1]))


def assign(queue: Queue, stream: Stream, engine: Engine) -> None:
    """Serve the readers in the rotations, within the budget of the entry."""
    consumers, history, live = queue.consumers, stream.history, engine.refcounts.recent
    while engine.slices_left > 0 and (reader := consumers.take_next()) is not None:
        note_for_wake(queue, stream, reader)
        credit = min(reader.window, WINDOW_MAX) + reader.read_ahead - reader.unacked
        if credit <= 0 or reader.next_id > history.end or not history.count:
            continue
        reader.next_id = max(reader.next_id, history.start + 1)  # retention may have overtaken it
        if reader.timeout_ms:
            reader.note_assigned(reader.next_id, engine.now)
        turn_end = max(engine.slices_left - SLICES_PER_READER_TURN, 0)
        for extent in history.extents(reader.next_id - 1):
            if reader.next_id <= extent.start:  # it is in a gap
                reader.next_id = extent.start + 1
            run = last_part(extent.run, reader.next_id - 1 - extent.start)
            if run[COUNT] > credit:
                run = first_part(run, credit)
            live[run[LOG_INDEX]] += run[COUNT]
            queue.unacked_count += run[COUNT]
            if reader.is_dated:
                engine.effects.add_delivery_time(reader, extent.ts, history.end)
            if queue.uid in engine.observer.streams.by_uid:
                engine.observer.read(reader, run[COUNT])
            engine.effects.deliver(reader, run, reader.hold(run), 0)
            credit -= run[COUNT]
            engine.slices_left -= 1
            if not credit:
                break
            if engine.slices_left == turn_end:
                consumers.serve(reader)
                break
        consumers.dirty[reader.key] = None
        consumers.update_reading_ahead(reader)


def note_for_wake(queue: Queue, stream: Stream, reader: Consumer) -> None:
    if stream.readers_to_wake is not None:
        stream.readers_to_wake[reader.key] = None
        if len(stream.readers_to_wake) > len(queue.consumers.by_key):  # readers come and go in an idle stream
            stream.readers_to_wake = None
