"""A reader of a stream whose client counts its credit in chunks, and sends no acks. A slice is one chunk.

A group counts messages. So the window is what the client's credit would take in chunks of the present size, and the
messages without credit wait here, as slices. The window never shrinks; flow_control/windows.py caps it.
"""

from collections import deque
from collections.abc import Sequence
from itertools import islice
from typing import Any, Final, Protocol, cast

from node.broker.effects import ActiveConsumerChanged, DeliveryTimes, Slice
from node.broker.queues.streams.commands import Seek, answer_activation
from node.broker.queues.streams.readers import WINDOW_MAX
from node.message.chunk import Chunk
from node.session.clients.client import ClientSession
from node.session.delivery.consumer import ClientConsumer, DeliveryWriter
from node.session.delivery.filtered_reader import FilteredReader, RecordFilter
from node.session.delivery.read_ahead import ReadAheadBuffer
from node.session.delivery.send_limits import UNLIMITED
from node.session.delivery.stream_reader import StreamReader
from node.session.monitoring.latencies import pack_times

WINDOW_CHUNKS_MIN: Final = 128
"""The window has room for so many chunks, whatever the credit: a client that renews each one waits for no round.

Half a window is settled at a time, and each such round costs all replicas as much as several chunks cost this node."""
BATCH_SLICES_MAX: Final = 16
"""So many are written at once. Those that the bytes of a turn leave over were looked at in vain."""

SliceChunks = tuple[Slice, int, Sequence[Chunk]]
"""A slice, its `Locator.due_ms`, and its chunks."""


class ChunkWriter(Protocol):
    """What the `DeliveryWriter` of a `ChunkReader` does too."""

    @property
    def chunk_credit(self) -> int:
        """It falls as slices are written. Flush the reader when it has risen."""

    def write_slices(self, reader: ClientConsumer, slices: Sequence[Slice]) -> list[SliceChunks]:
        """Write the first slice as `write` does, and those behind it for as long as nothing is in the way."""

    def request_activation(self, reader: ChunkReader, *, is_active: bool) -> None:
        """Tell the client to begin or to stop, and pass its answer to `ChunkReader.answer_activation`."""


def edge_only_filter(record_filter: RecordFilter) -> RecordFilter:
    """A filter that skips only the misses before the first match and behind the last. Any other would cut a chunk."""

    def test(data: bytes, offset: int, count: int) -> bytes:
        verdicts = record_filter(data, offset, count)
        start, stop = verdicts.find(1), verdicts.rfind(1) + 1
        return verdicts[:start] + b"\1" * (stop - start) + verdicts[stop:] if stop else verdicts

    return test


class ChunkReader(FilteredReader):
    """The other arguments are those of `ClientConsumer`, with `no_ack`.

    Args:
        start: where a member of a group begins, if its client names no other place.

    Attributes:
        is_active: False: it is a member of a group, and another has the turn, or its client has yet to answer.
        last_offset: the newest one that the stream had when it last assigned messages.
    """

    __slots__ = ("_is_filtered", "_pending_activation", "_start", "_times", "is_active", "last_offset")

    reads_chunks = True

    def __init__(
        self,
        session: ClientSession,
        record_filter: RecordFilter | None,
        start: Seek,
        *args: Any,
        is_member: bool,
        **options: Any,
    ) -> None:
        super().__init__(session, cast("RecordFilter", record_filter), *args, **options)
        self._is_filtered = record_filter is not None
        self._start = start
        self._times: deque[tuple[int, int]] = deque()  # as in `DeliveryTimes`
        self._pending_activation: ActiveConsumerChanged | None = None
        self.is_active = not is_member
        self.last_offset = 0

    @property
    def _credit(self) -> int:
        writer: Any = self.writer  # a `ChunkWriter`; `cast` would cost a call
        credit: int = 0 if writer is None else writer.chunk_credit
        return credit

    def deliver(self, slices: list[Slice], *, is_late: bool) -> None:
        end_id = slices[-1].first_id + slices[-1].count
        # The stream may have grown behind the `DeliveryTimes`.
        self.last_offset = max(self.last_offset, end_id - 2)
        window = min(
            max(self._credit, WINDOW_CHUNKS_MIN) * (end_id - slices[0].first_id) // len(slices), WINDOW_MAX
        )
        if window > self.limits.window and self.writer is not None:
            self.resize(min(2 * window, WINDOW_MAX))
        super().deliver(slices, is_late=is_late)

    def flush(self, count_max: int = UNLIMITED) -> bool:  # noqa: ARG002 - no limit is shared
        buffer, has_sent = self.read_ahead, False
        self._session.stalled.pop(self.id, None)
        while buffer.count and self._credit > 0:
            count = self._skip_misses() if self._is_filtered else buffer.slices[0].count
            before = buffer.count
            if count:
                has_sent |= StreamReader.flush(self, count)
            if buffer.count == before:
                break
        return has_sent

    def _write_joined(self, writer: DeliveryWriter, first: Slice, credit: int) -> tuple[Slice, int] | None:  # noqa: ARG002 - its credit is in chunks
        """Each slice stays a chunk of its own, but all are settled and counted at once."""
        if self._is_filtered or self.id in self._consumers.notes.by_holder:
            return None
        buffer, batch = self.read_ahead, [first]
        for piece in islice(buffer.slices, min(self._credit, BATCH_SLICES_MAX) - 1):
            if piece.first_id != batch[-1].first_id + batch[-1].count:
                break
            batch.append(piece)
        stopwatch, count, waits = self._consumers.stopwatch, 0, 0
        cluster_ms = stopwatch.now_ms() - stopwatch.clock.ahead_ms
        for piece, due_ms, _ in cast("ChunkWriter", writer).write_slices(self, batch):
            count += piece.count
            if due_ms:
                waits += pack_times(cluster_ms - due_ms, piece.count)
        buffer.take_slices(count - first.count)
        return Slice(*first[:3], count, first.first_id, None), waits

    def begin(self) -> None:
        """Call this when it is attached. It is flushed at the end of this turn."""
        self._consumers.locator.chunks.join(self.uid, self.id)
        self._stall(self._session)

    def end(self) -> None:
        super().end()
        self._consumers.locator.chunks.leave(self.uid, self.id)

    def dated(self, effect: DeliveryTimes) -> None:
        times = self._times
        while times and times[-1][0] >= effect.times[0][0]:  # ids come again after a rewind
            times.pop()
        times += effect.times
        self._prune_timestamps(self.read_ahead.next_id if self.read_ahead.count else effect.times[0][0])
        self.last_offset = effect.end - 1

    def time_ms(self, piece: Slice) -> int:
        """When the stream stored the slice that is being written. A merge changes the time of its entry, not this."""
        if len(self._times) > 1:
            self._prune_timestamps(piece.first_id)
        return self._times[0][1]

    def _prune_timestamps(self, next_id: int) -> None:
        times = self._times
        while len(times) > 1 and times[1][0] <= next_id:
            times.popleft()

    def on_activation_changed(self, effect: ActiveConsumerChanged) -> None:
        """The group has taken back all that it had assigned, and the next ids may be lower."""
        self._pending_activation, self.is_active, self.read_ahead = effect, False, ReadAheadBuffer()
        if self.writer is not None:
            cast("ChunkWriter", self.writer).request_activation(self, is_active=effect.is_active)

    def answer_activation(self, start: Seek | None = None) -> None:
        """Submit the client's answer, behind the offsets that it has stored. One that nobody waits for is ignored."""
        asked, self._pending_activation = self._pending_activation, None
        if asked is not None and self.writer is not None:
            self.is_active = asked.is_active
            self._submit(answer_activation(self.id, start or self._start))
