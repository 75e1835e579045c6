"""A subscription: its credit, its chunks, and the ConsumerUpdate that waits for its answer."""

from collections import deque
from collections.abc import Iterable, Sequence
from typing import Any, Final

from deflate import crc32

from node.message.channel_events import Request
from node.message.chunk import Chunk
from node.protocols.stream.connection.events import CREDIT_GRANTED, ConsumerUpdateAnswered
from node.protocols.stream.connection.handle import Handle, SharedConnectionState
from node.protocols.stream.wire import frames
from node.protocols.stream.wire.codec import chunk_entries
from node.protocols.stream.wire.frames import CHUNK_MESSAGES_MAX, DELIVER_HEAD_BYTES
from node.protocols.stream.wire.requests import ConsumerUpdateResponse, Subscribe

SUBSCRIPTION_ID_COUNT: Final = 256
"""The correlation id of a ConsumerUpdate is the subscription's id, plus a multiple of this."""
_CORRELATION_ID_MODULUS: Final = 1 << 31
_UNLIMITED_BYTES: Final = 1 << 31

_new: Final = tuple.__new__  # makes a named tuple in a third of the time


class Subscription(Handle):
    """Invariant: while chunks are held, there is no credit.

    Attributes:
        credit: how many more chunks the client takes.
        oversized_offset: the offset of the last message that exceeded the frame size, if there was one.
    """

    __slots__ = (
        "_held_frames",
        "_pending_update_is_active",
        "_update_id",
        "credit",
        "oversized_offset",
        "request",
    )

    def __init__(self, shared: SharedConnectionState[Any], table: dict[int, Any], request: Subscribe) -> None:
        super().__init__(shared, table, request.subscription_id, request)
        self.request = request
        self.credit = request.credit
        self._held_frames: deque[tuple[bytes, bytes]] = deque()  # the head of each frame, and its entries
        self.oversized_offset: int | None = None
        self._update_id = 0
        self._pending_update_is_active: bool | None = None  # what the open ConsumerUpdate says

    @property
    def chunk_bytes_max(self) -> int:
        return self._shared.frame_max - DELIVER_HEAD_BYTES[self._shared.deliver_version]

    def build_chunks(self, pieces: Sequence[bytes | memoryview], offset: int, count: int) -> list[Chunk]:
        """Convert records, whose data may be in pieces, into as few chunks as the frame size allows.

        A message that fits into no frame goes alone in a larger one. Most clients take that, and nothing else would
        let them read on.
        """
        chunks: list[Chunk] = []
        data, further, room = pieces[0], pieces[1:], self.chunk_bytes_max
        while count:
            entries, taken, offset = chunk_entries(
                data, offset, min(count, CHUNK_MESSAGES_MAX), room, further
            )
            if not taken:
                entries, taken, offset = chunk_entries(data, offset, 1, _UNLIMITED_BYTES, further)
            chunks.append(_new(Chunk, (entries, taken, crc32(entries))))
            count -= taken
        return chunks

    def send_chunks(
        self, chunks: Iterable[Chunk], *, first_offset: int, time_ms: int, committed_offset: int = 0
    ) -> int:
        """Returns the bytes of their frames. Those beyond the credit are held."""
        if not self.is_open:
            return 0
        self.accept()
        shared, size_bytes = self._shared, 0
        for entries, count, crc in chunks:
            head = frames.deliver_head(
                shared.deliver_version, self.number, len(entries), crc=crc,
                count=count, first_offset=first_offset, time_ms=time_ms, committed_offset=committed_offset,
            )  # fmt: skip
            frame_bytes = len(head) + len(entries)
            if frame_bytes > shared.frame_max:
                self.oversized_offset = first_offset
            if self.credit:
                self.credit -= 1
                shared.chunks += head, entries
            else:
                self._held_frames.append((head, entries))
                shared.held_bytes += frame_bytes
            size_bytes += frame_bytes
            first_offset += count
        return size_bytes

    def add_credit(self, chunks: int) -> None:
        shared = self._shared
        self.credit += chunks
        while self._held_frames and self.credit:
            self.credit -= 1
            shared.held_bytes -= sum(map(len, self._held_frames[0]))
            shared.chunks += self._held_frames.popleft()
        granted = Request(self, CREDIT_GRANTED)
        if shared.events[-1:] != [granted]:  # clients send a frame for each chunk
            shared.events.append(granted)

    def send_consumer_update(self, is_active: bool) -> None:
        """Send ConsumerUpdate. A member that becomes inactive gets no more of its held chunks."""
        if not self.is_open:
            return
        self.accept()
        self._drop_held()
        self._shared.consumer_update_count += 1
        self._pending_update_is_active, self._update_id = (
            is_active,
            self._shared.consumer_update_count * SUBSCRIPTION_ID_COUNT % _CORRELATION_ID_MODULUS
            + self.number,
        )
        self._shared.chunks.append(frames.consumer_update(self._update_id, self.number, is_active=is_active))

    def receive_answer(self, answer: ConsumerUpdateResponse) -> None:
        if self._pending_update_is_active is not None and answer.correlation_id == self._update_id:
            self._shared.events.append(
                Request(self, ConsumerUpdateAnswered(self._pending_update_is_active, answer.start))
            )
            self._pending_update_is_active = None

    def leave(self, closing: Any) -> None:
        super().leave(closing)
        self.credit = 0

    def release(self) -> None:
        super().release()
        self.credit = 0
        self._drop_held()

    def _drop_held(self) -> None:
        self._shared.held_bytes -= sum([len(head) + len(entries) for head, entries in self._held_frames])
        self._held_frames.clear()
