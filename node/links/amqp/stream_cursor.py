"""How one connection of a link reads a stream: where it begins, the numbers of the messages, and its progress.

If a stream was replaced or its disks went back, the same offsets name other messages. The link must not skip
them, and its destination must not drop them as duplicates. So a Warren tells in which incarnation it has stored each
offset: that is part of the message's sequence, and must match the checkpointer. At any broker, the link also resumes
one message early, and compares its checksum.

A source before release 1.0 tells no incarnations, and a checkpoint of that age has none. A message's sequence is then
the checkpointer's alone, and an upgrade must not rename what may have been sent. So the messages in the incarnation of
the checkpoint keep their names, and those of a later one get new names. A few of them may then arrive twice. That
cannot be avoided: if such a link dies beyond its checkpoint, a source that has restarted looks the same as one that has
gone back. The first case needs the old names and the second new ones, and a repeat is better than a loss.
"""

import zlib
from collections import deque
from collections.abc import Sequence
from typing import Final

from cluster.replication.incarnations import Incarnation, incarnation_at
from node.broker.queue_arguments import age_ms
from node.broker.queues.streams import gaps
from node.links.amqp.client import AmqpClient
from node.links.amqp.stream_tail import (
    OFFSET_KEY,
    OFFSET_MAX,
    ORIGINAL_OFFSET_HEADER,
    StreamError,
    Tail,
    offset_of,
)
from node.links.checkpointer import Checkpointer, ResumePoint
from node.links.ends import Message
from node.message.content_header import header_fields, with_header_fields
from node.message.field_types import Long, Table, Timestamp
from node.protocols.amqp091.wire.link_methods import INCARNATIONS_ARGUMENT

STREAM_REPLACED_TEXT: Final = (
    "the stream no longer has the last message that was read, so it was replaced or restored: "
    f"set another {OFFSET_KEY}, or delete the link and add it again"
)


class StreamCursor:
    """`arguments` are those of the consumer. Its first call is `on_tail`.

    Attributes:
        is_pinned: the source cancels the consumer before the stream begins another incarnation.
        awaits_upgrade: the source's node knows incarnations, but its cluster cannot use them yet.
    """

    def __init__(self, client: AmqpClient, checkpointer: Checkpointer, queue: str, arguments: Table) -> None:
        self._client, self._checkpointer = client, checkpointer
        self._arguments = {key: value for key, value in arguments.items() if key != "x-priority"}
        self._start = arguments.get(OFFSET_KEY, "next")
        self._checkpoint_key = ascii((client.uri.vhost or "/", queue, self._start))
        self._is_filtered = "x-stream-filter" in arguments
        self.is_pinned = self.awaits_upgrade = False
        self._incarnations: Sequence[Incarnation] | None = None  # of all that this consumer gets
        self._tail: Tail | None = None
        self._end_offset_min = 0  # the stream was as long before the present search of its tail
        self._next_offset = 0  # the offset behind the last delivery
        self._resumed_from: ResumePoint | None = None  # until the first delivery
        # Offset, checksum, and offsets missed before it.
        self._held_offsets: deque[tuple[int, int, int]] = deque()
        self._acked_offsets: set[int] = set()  # offsets in `_held_offsets`
        if checkpointer.find(self._checkpoint_key) is not None:
            self._next_offset = self._resume_point.offset
            self._update_end_offset_min()

    @property
    def backlog(self) -> int | None:
        """At RabbitMQ it includes offsets without a message, but none behind the newest one."""
        tail = self._tail
        if tail is None or self._is_filtered or (self._resume_point.since_s and not self._next_offset):
            return None
        if tail.end is None:
            return 0 if tail.count == 0 else None
        return min(self._count_up_to(tail.end), tail.count or tail.end)

    def is_ready(self) -> bool:
        """Nothing is read before the start is saved: `next` would mean a later place to the next owner."""
        return self._tail is not None and self._checkpointer.adopt_saved_start()

    @property
    def has_tail(self) -> bool:
        return self._tail is not None

    def is_beyond_tail(self, tail: Tail) -> bool:
        return tail.end is not None and tail.end < self._end_offset_min

    def gap_before(self, offset: int) -> range:
        return range(self._next_offset, offset)

    def is_gap_expected(self, gap: range) -> bool:
        """Whether a filter, a start by time, or retention accounts for offsets that gave no message."""
        tail = self._tail
        if self._is_filtered or (self._resume_point.since_s and not self._next_offset):
            return True
        if tail is None or tail.end is None or tail.count == 0 or self._resumed_from is None:
            return False
        return tail.count is None or gap.stop <= tail.end - tail.count

    def on_tail(self, tail: Tail) -> None:
        if self.is_beyond_tail(tail):
            raise StreamError(STREAM_REPLACED_TEXT)
        if self._checkpointer.place is None:
            self._checkpointer.place = self._first_resume_point(tail)
            self._next_offset = self._resume_point.offset
        if tail.end is not None or tail.count == 0:
            self._checkpointer.note_stream_end(tail.end or 0)
        self._tail = tail
        self._update_end_offset_min()

    def resume(self) -> Table:
        """The arguments of a new consumer. The link holds no message."""
        place = self._resumed_from = self._resume_point
        self._next_offset = place.offset
        start = Long(place.offset - (place.checksum is not None))
        arguments = {**self._arguments, OFFSET_KEY: Timestamp(place.since_s) if place.since_s else start}
        return arguments | {INCARNATIONS_ARGUMENT: True} if self._client.is_numbered else arguments

    def on_incarnations(self, incarnations: Sequence[Incarnation] | None) -> None:
        """They come before the consumer's first delivery. None: the stream's group has none yet."""
        self.is_pinned = True
        self.awaits_upgrade = incarnations is None
        self._incarnations = incarnations
        place = self._resume_point
        found = self._incarnation_at(place.offset - 1)
        # 0 is also what the stream has forgotten, so then the checksum decides. Behind a gap, all messages are new.
        if place.incarnation is not None and found not in (None, 0, gaps.GAP_INCARNATION, place.incarnation):
            raise StreamError(STREAM_REPLACED_TEXT)
        if place.incarnation is None and place.checksum is not None and found is not None:
            # The next messages may have been sent without their incarnation. Those of this one keep that name.
            self._checkpointer.place = place._replace(sequence=place.sequence ^ found, incarnation=found)

    def number(self, message: Message) -> bool:
        """Give a delivery its identity. False: it is the one that is read again."""
        offset, resumed, self._resumed_from = offset_of(message), self._resumed_from, None
        expected = None if resumed is None else resumed.checksum
        if expected is not None and offset == self._next_offset - 1:
            if not message.fault and _checksum(message) != expected:
                raise StreamError(STREAM_REPLACED_TEXT)
            return False
        if offset is None or offset < self._next_offset:
            offset, message.fault = (
                self._next_offset,
                f"the message at offset {self._next_offset} has no valid {OFFSET_KEY}",
            )
        # RabbitMQ's offsets have gaps. There, only a missing repeat shows that retention was faster.
        is_gap_a_loss = self._client.is_numbered if resumed is None else expected is not None
        missed = self._count_up_to(offset) if is_gap_a_loss and not self._is_filtered else 0
        self._held_offsets.append((offset, _checksum(message), missed))
        message.number = self._next_offset = offset + 1
        message.sequence = self._resume_point.sequence ^ incarnation_at(self._incarnations or (), offset)
        message.is_in_doubt = self._checkpointer.note_read(offset)
        return True

    def acked(self, messages: Sequence[Message]) -> None:
        """Move the checkpointer to the first message that has not arrived."""
        held, acked, last = self._held_offsets, self._acked_offsets, None
        acked.update([message.number - 1 for message in messages if message.number])
        while held and held[0][0] in acked:
            offset, _, missed = last = held.popleft()
            acked.remove(offset)
            if missed:
                self._checkpointer.note_missed(range(offset - missed, offset), self._client.context.now_ms())
        if last is not None:
            self._checkpointer.place = ResumePoint(
                self._checkpoint_key,
                self._resume_point.sequence,
                last[0] + 1,
                last[1],
                incarnation=self._incarnation_at(last[0]),
                stops_at_gaps=self._resume_point.stops_at_gaps,
            )

    def _count_up_to(self, offset: int) -> int:
        """The messages between the last delivery and an offset."""
        return gaps.count_between(self._incarnations or (), self._next_offset, offset)

    def _incarnation_at(self, offset: int) -> int | None:
        return None if self._incarnations is None else incarnation_at(self._incarnations, offset)

    @property
    def _resume_point(self) -> ResumePoint:
        assert self._checkpointer.place is not None
        return self._checkpointer.place

    def _update_end_offset_min(self) -> None:
        self._end_offset_min = 0 if self._resume_point.checksum is None else self._resume_point.offset

    def _first_resume_point(self, tail: Tail) -> ResumePoint:
        """Turn the start into a place that means the same at any later time."""
        context, start = self._client.context, self._start
        place = ResumePoint(
            self._checkpoint_key, int.from_bytes(context.random_bytes(8), "big"), stops_at_gaps=True
        )
        if start == "first":
            return place
        if isinstance(start, int) and not isinstance(start, bool):
            return place._replace(offset=min(max(start, 0), OFFSET_MAX))
        if isinstance(start, str) and age_ms(start):
            return place._replace(since_s=max(context.now_ms() - age_ms(start), 0) // 1000)
        if start not in ("next", "last"):
            raise StreamError(f"{OFFSET_KEY} must be first, last, next, an offset, or an age such as 1h")
        if tail.end is None:
            return place._replace(since_s=0 if tail.count == 0 else tail.began_ms // 1000)
        if start == "last":
            return place._replace(offset=tail.end - 1)
        checksum = None if tail.newest is None or tail.newest.fault else _checksum(tail.newest)
        return place._replace(offset=tail.end, checksum=checksum)


def rename_offset_header(message: Message) -> None:
    """A stream at the destination would overwrite it."""
    fields = dict(header_fields(message.header))
    fields[ORIGINAL_OFFSET_HEADER.encode()] = fields.pop(OFFSET_KEY.encode())
    message.header = with_header_fields(message.header, list(fields.items()))


def _checksum(message: Message) -> int:
    """Without the properties: RabbitMQ converts them at each delivery, and its releases do that differently."""
    return zlib.crc32(message.body)
