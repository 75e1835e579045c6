"""The kind of a stream: all its messages are in its history, and its consumers are readers."""

import struct
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Any, Final

from cluster.replication import incarnations
from cluster.replication.steps import Steps
from node.broker.effects import Rejection
from node.broker.queues import retention
from node.broker.queues.checkpoint.layout import PUBLISHER, QUEUE_KEY, STORED_OFFSET
from node.broker.queues.commands import MessageOptions, Range
from node.broker.queues.commands.consuming import UNSENT, ReturnAs
from node.broker.queues.engine import Engine
from node.broker.queues.kind import Kind, Ranges
from node.broker.queues.legacy import name_limits
from node.broker.queues.read_ahead import needs_more_read_ahead
from node.broker.queues.state.books import Exit
from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.history import History
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, FIRST, Run
from node.broker.queues.streams import appending, forgetting, groups, merging, overtaking, publishers, readers
from node.broker.queues.streams.commands import ReaderOptions, decode_reader_options
from node.broker.queues.streams.names import NameTable
from node.broker.queues.streams.stream import LastPublished, StoredOffset, Stream
from node.broker.version import Behaviour
from node.sizes import PAIR_BYTES, Holder, Sizes

_MERGE_STATE_LAYOUT: Final = struct.Struct(">Qq?")
"""In the head of the history: `merged_end`, `weight_until_merge_check`, `is_merge_due`. The incarnations follow."""
_OFFSET_VALUE: Final = struct.Struct(">QQ")
_PUBLISHING_ID_VALUE: Final = struct.Struct(">?QQ")  # whether there is an id, and a `LastPublished`
STREAM_BYTES = 2_300
"""The memory of an empty stream beside that of its queue."""


class StreamKind(Kind[Queue, Engine]):
    HAS_COMPETING_CONSUMERS = False
    history: History

    def __init__(self, initial_offset: int = 0) -> None:
        self.history = History(initial_offset)
        self.stream = Stream(self.history)

    def admit(  # noqa: PLR0917 - as the method that it overrides
        self,
        queue: Queue,
        run: Run,
        options: MessageOptions | None,
        sizes: list[int],
        engine: Engine,
        data: bytes,
        *,
        is_warned: bool = True,
    ) -> list[Range]:
        """A stream rejects only the messages of a named publisher that is not in `publishing_ids`."""
        new: Run | None = run
        rejected: list[Range] = []
        if options is not None and options.named is not None:
            if options.named.name in self.stream.publishing_ids:
                new = publishers.drop_duplicates(queue, self.stream, run, options.named, engine.now)
            else:
                new, rejected = None, [(run[FIRST], run[FIRST] + run[COUNT] - 1)]
                queue.drop([run], Exit.REFUSED)
        if new is not None:
            appending.admit(queue, self.stream, new, options, sizes, engine, data)
        engine.follow_up(queue)
        return rejected

    # --- serving ---

    def attach(
        self, queue: Queue, consumer: Consumer, start: bytes, engine: Engine, *, is_pinned: bool
    ) -> Rejection | bytes | None:
        seek, name, is_dated, partition = decode_reader_options(start) if start else ReaderOptions()
        now, offsets = engine.now, self.stream.offsets
        if name and not groups.can_join(queue, name, partition):
            return Rejection.MIXED_GROUP
        if partition is not None:
            readers.set_start_cursor(self.stream, consumer, seek, b"", now)
            groups.join(queue, consumer, name, partition)
        elif not name or name_limits.has_room_for_offset(self.stream, name, engine.version):
            readers.set_start_cursor(self.stream, consumer, seek, name, now)
        else:
            return Rejection.TOO_MANY_NAMES
        if name in offsets:
            if engine.version >= Behaviour.RELEASE_1_1:
                offsets.put(name, offsets[name]._replace(ts=now))
            forgetting.on_names_changed(engine, queue, self.stream)
        consumer.is_pinned, consumer.is_dated = is_pinned, is_dated
        return incarnations.pack(self.stream.unique_incarnations(queue.uid)) if is_pinned else None

    def serve(self, queue: Queue, engine: Engine, *, allow_read_ahead: bool) -> bool:
        now, uid, stream, history = engine.now, queue.uid, self.stream, self.history
        engine.dirty.touched[uid] = None
        if queue.ready_count:
            appending.append_due_delayed(queue, stream, engine)
        if (age_ms := queue.settings.retention_ms) and (
            end := retention.expired_end_position(history, age_ms, history.end, now)
        ):
            retention.truncate(queue, history, end, Exit.RETENTION)
        if queue.consumers.changed_names or stream.activation_deadlines:
            groups.advance_activations(queue, stream, engine)
            readers.promote_standbys(queue, stream)
        readers.assign(queue, stream, engine)
        # Last, so that a reader at the end gets a message of any size.
        retention.enforce_size(queue, history, engine.version)
        if engine.version >= Behaviour.RELEASE_1_0 and (
            stream.grace_due_ts <= now
            if stream.grace_due_ts
            else queue.unacked_count and history.start > stream.grace_end_offset
        ):
            overtaking.advance_grace_period(queue, stream, engine.effects)
            engine.retimed[uid] = None
        if history.start > stream.merged_end if stream.is_merge_due else stream.weight_until_merge_check < 0:
            merging.find_next_merge(stream)
        if stream.is_merge_due:
            engine.to_merge[uid] = None
        elif uid in engine.to_merge:
            del engine.to_merge[uid]
        return self.is_unfinished(queue)

    def is_unfinished(self, queue: Queue) -> bool:
        return bool(queue.consumers.with_credit or queue.consumers.with_read_ahead_credit)

    def has_more_for(self, queue: Queue, consumer: Consumer) -> bool:
        return self.history.count > 0 and consumer.next_id <= self.history.end

    # --- acks and returns: each only releases the reader's own references ---

    def settle(self, queue: Queue, engine: Engine, consumer: Consumer, ranges: Ranges) -> bool:
        if readers.is_local(consumer) and engine.version >= Behaviour.RELEASE_1_2:
            readers.follow_local_reader(queue, self.stream, engine, consumer, ranges)
        if consumer.next_id <= self.history.end and needs_more_read_ahead(consumer):
            engine.effects.late = consumer
        engine.refcounts.release(queue, engine.release(consumer, queue, ranges))
        readers.store_progress(self.stream, consumer, engine.now)
        return True

    def discard(self, queue: Queue, engine: Engine, consumer: Consumer, ranges: Ranges) -> None:
        queue.gone += engine.release(consumer, queue, ranges)
        readers.store_progress(self.stream, consumer, engine.now)

    def requeue(
        self, queue: Queue, engine: Engine, consumer: Consumer, ranges: Ranges, how: ReturnAs, *, due_ms: int
    ) -> None:
        readers.return_deliveries(queue, engine, consumer, ranges, is_unsent=how is UNSENT)

    def take_back(self, queue: Queue, engine: Engine, runs: list[Run], *, failed: bool) -> None:
        queue.gone += runs

    def purge(self, queue: Queue) -> None:
        retention.truncate(queue, self.history, self.history.end, Exit.PURGED)

    def purge_before(self, queue: Queue, end: int, count_max: int) -> int:
        return retention.truncate(queue, self.history, min(end, self.history.end), Exit.PURGED)

    # --- counts and time ---

    def counts(self, queue: Queue) -> tuple[int, int]:
        """All its messages count as ready, also those that readers hold."""
        return self.history.count, 0

    @property
    def keeps_messages(self) -> bool:
        """An empty one still has its offsets, which belong to the incarnations of this log."""
        return True

    @property
    def is_merge_due(self) -> bool:
        return self.stream.is_merge_due

    @property
    def has_many_names(self) -> bool:
        return self.stream.offsets.is_large or self.stream.publishing_ids.is_large

    def next_due(self, queue: Queue) -> int:
        age_ms, overtaken_ts = queue.settings.retention_ms, self.stream.grace_due_ts
        aged = retention.next_due(self.history, age_ms, self.history.end) if age_ms else 0
        due = aged if 0 < aged < overtaken_ts else overtaken_ts or aged
        answers_due = self.stream.activation_deadlines
        return min(filter(None, (due, *answers_due.values()))) if answers_due else due

    # --- checksums and rows ---

    def checksum_numbers(self) -> tuple[int, ...]:
        stream = self.stream
        return stream.merged_end, stream.offsets.total + stream.publishing_ids.total + len(
            stream.publishing_ids
        )

    def history_head(self) -> tuple[tuple[int, int], bytes]:
        stream = self.stream
        rest = _MERGE_STATE_LAYOUT.pack(
            stream.merged_end, stream.weight_until_merge_check, stream.is_merge_due
        )
        return (stream.grace_end_offset, stream.grace_due_ts), rest + incarnations.pack(stream.incarnations)

    def read_history_head(self, queue: Queue, extension: tuple[int, int], rest: bytes) -> None:
        stream = self.stream
        stream.merged_end, stream.weight_until_merge_check, stream.is_merge_due = (
            _MERGE_STATE_LAYOUT.unpack_from(rest)
        )
        stream.restore_incarnations(incarnations.unpack(rest[_MERGE_STATE_LAYOUT.size :]))
        stream.grace_end_offset, stream.grace_due_ts = extension
        queue.is_timed = queue.is_timed or stream.grace_due_ts > 0

    def all_rows(self, uid: int) -> dict[bytes, bytes]:
        return {
            key: value
            for key, value in self.name_rows(uid, self.stream.offsets, self.stream.publishing_ids)
            if value
        }

    def tables(self, uid: int) -> dict[bytes, NameTable[Any]]:
        """By what the keys of their rows have before the name."""
        return {
            QUEUE_KEY.pack(b"Q", uid, STORED_OFFSET): self.stream.offsets,
            QUEUE_KEY.pack(b"Q", uid, PUBLISHER): self.stream.publishing_ids,
        }

    def saved_keys(self, uid: int) -> Iterator[bytes]:
        return chain(*[map(prefix.__add__, each.drain_names()) for prefix, each in self.tables(uid).items()])

    def take_changed_rows(self, uid: int) -> dict[bytes, bytes | None]:
        stream = self.stream
        return dict(self.name_rows(uid, stream.offsets.take_dirty(), stream.publishing_ids.take_dirty()))

    def name_rows(
        self, uid: int, of_readers: Iterable[bytes], of_publishers: Iterable[bytes]
    ) -> Iterator[tuple[bytes, bytes | None]]:
        for name in of_readers:
            stored = self.stream.offsets.get(name)
            yield (
                QUEUE_KEY.pack(b"Q", uid, STORED_OFFSET) + name,
                _OFFSET_VALUE.pack(*stored) if stored else None,
            )
        for name in of_publishers:
            last = self.stream.publishing_ids.get(name)
            value = (
                _PUBLISHING_ID_VALUE.pack(last.last_id >= 0, max(last.last_id, 0), last.ts) if last else None
            )
            yield QUEUE_KEY.pack(b"Q", uid, PUBLISHER) + name, value

    def read_row(self, key: bytes, value: bytes) -> None:
        name = key[QUEUE_KEY.size :]
        if QUEUE_KEY.unpack_from(key)[2] == PUBLISHER:
            has_id, last_id, ts = _PUBLISHING_ID_VALUE.unpack(value)
            self.stream.publishing_ids.restore(name, LastPublished(last_id if has_id else -1, ts))
        else:
            self.stream.offsets.restore(name, StoredOffset(*_OFFSET_VALUE.unpack(value)))

    def restore_blocks(self, queue: Queue) -> Steps[None]:
        groups.rebuild_answer_deadlines(queue, self.stream)
        yield

    def count_memory(self, uid: int, sizes: Sizes) -> None:
        stream = self.stream
        pairs = (
            len(stream.activation_deadlines)
            + len(stream.incarnations)
            + 2 * len(stream.readers_to_wake or ())
        )
        sizes.add(Holder.QUEUES, STREAM_BYTES + PAIR_BYTES * pairs)
        if stream.offsets or stream.offsets.dirty:
            sizes.add(Holder.STORED_OFFSETS, stream.offsets_bytes, uid=uid)
        if stream.publishing_ids or stream.publishing_ids.dirty:
            sizes.add(Holder.PUBLISHER_NAMES, stream.publishing_ids_bytes, uid=uid)


def stream_of(queue: Queue | None) -> Stream | None:
    """None: it is no stream."""
    return queue.kind.stream if queue is not None and isinstance(queue.kind, StreamKind) else None
