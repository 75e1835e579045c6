"""Large payloads travel apart from their envelope, so that each end has them in memory only once (ADR 92).

A frame is copied whole into gRPC, and several times on its way out of it. So the envelope goes ahead without its large
payloads, and announces them. Each follows as a bare message: gRPC gets the very bytes of the entry, and what it returns
becomes the entry. A still larger one follows in pieces, from which the receiver fills the final bytes.

The receiver takes payloads in pieces only as fast as its disk does, however many peers send some (`Admission`).
"""

import asyncio
import sys
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from io import BytesIO

from cluster.raft.rpc import AppendEntries
from cluster.replication.envelope import Envelope
from cluster.transport.codec import from_frame, to_frame
from cluster.transport.frames import join, split
from cluster.wire import peer_pb2 as pb

try:
    from cluster.transport._codec import uninitialized
except ImportError:  # installed without a compiler
    uninitialized = bytes

INLINE_BYTES_MAX = 512 << 10
"""A payload up to this size stays in the frame of its envelope: two copies cost less than one more message."""
PIECE_BYTES = 2 << 20
"""A payload up to this size is not cut."""
PAYLOAD_BYTES_MAX = 1 << 30
"""More than any entry has."""
ADMISSION_WAIT_S_MAX = 5.0
"""The first in line waits no longer."""
SILENT_S_MAX = 2.0
"""A payload of which nothing has come for so long holds up nobody."""


def to_messages(envelope: Envelope, size_bytes: int) -> Iterator[bytes] | None:
    """The messages of an envelope. None: one frame is enough.

    Each is made when it is needed, and a payload is released with its last piece.
    """
    return _announced(envelope) if size_bytes > PIECE_BYTES or _has_large_data(envelope) else None


def _has_large_data(envelope: Envelope) -> bool:
    appends = [message for _, message in envelope.messages if type(message) is AppendEntries]
    sizes = [len(entry.data) for append in appends for entry in append.entries]
    return max(sizes + [len(batch.data) for batch in envelope.batches], default=0) > INLINE_BYTES_MAX


def _announced(envelope: Envelope) -> Iterator[bytes]:
    frame, data = to_frame(envelope)
    del envelope
    large = {item: payload for item, payload in enumerate(data) if len(payload) > INLINE_BYTES_MAX}
    pieces = [pb.Piece(item=item, size=len(payload)) for item, payload in large.items()]
    if large:
        frame = pb.Frame(announcement=pb.Announcement(envelope=frame.envelope, payloads=pieces))
    data = [b"" if item in large else payload for item, payload in enumerate(data)]
    yield join(frame, data)
    for piece in pieces:
        payload = large.pop(piece.item)
        for at in range(0, piece.size, PIECE_BYTES):
            yield payload[at : at + PIECE_BYTES]  # a slice of the whole is no copy


class Admission:
    """Lets the streams of a node begin their large payloads, first come, first served.

    A stream that waits is not read. It waits only for this node's disk and for payloads that are under way, as the
    entries behind it would have to in any case. The wait is bounded, so neither a stalled disk nor a frozen peer stops
    a stream.

    Args:
        room_bytes: how much the node may still take until its disk has caught up. The last payload may exceed it.
        watch_disk: gets a function, which it calls once when the disk has written more.

    Attributes:
        total_bytes: of all payloads that have come in pieces.
    """

    def __init__(
        self,
        room_bytes: Callable[[], int] = lambda: sys.maxsize,
        watch_disk: Callable[[Callable[[], None]], None] = lambda _: None,
    ) -> None:
        self._watch_disk = watch_disk
        self._room_changed = asyncio.Event()
        self._room_bytes = room_bytes
        self._fifo_lock = asyncio.Lock()
        self.admitted: dict[Reassembly, None] = {}
        self.total_bytes = 0

    async def admit(self, assembly: Reassembly) -> None:
        async with self._fifo_lock:
            with suppress(TimeoutError):
                async with asyncio.timeout(ADMISSION_WAIT_S_MAX):
                    await self._await_room()
            self.admitted[assembly] = None

    def release(self, assembly: Reassembly) -> None:
        self.admitted.pop(assembly, None)
        self.total_bytes += assembly.size_bytes
        self._room_changed.set()

    async def _await_room(self) -> None:
        """There may be more when the disk has written, and when another payload has ended or fallen silent."""
        while True:
            since_s = time.monotonic() - SILENT_S_MAX
            moving = [each for each in self.admitted if each.last_piece_s > since_s]
            if sum([each.size_bytes for each in moving]) < self._room_bytes():
                return
            self._room_changed.clear()
            self._watch_disk(self._room_changed.set)
            with suppress(TimeoutError):
                async with asyncio.timeout(
                    min([each.last_piece_s - since_s for each in moving], default=None)
                ):
                    await self._room_changed.wait()


class Reassembly:
    """The large payloads of one envelope, from its announcement until `close`. Methods raise ValueError."""

    def __init__(self, admission: Admission) -> None:
        self._admission = admission
        self._envelope: tuple[pb.Frame, list[bytes]] | None = None
        self._announced: deque[pb.Piece] = deque()  # the payloads that are still to come
        self._payloads: dict[int, tuple[BytesIO, int]] = {}  # with their sizes, by their items
        self.size_bytes = 0  # of those that come in pieces
        self.last_piece_s = 0.0

    @property
    def is_complete(self) -> bool:
        return self._envelope is not None and not self._announced

    async def add(self, raw: bytes) -> None:
        """Take the next message of the stream."""
        if self._announced:
            await self._add_bare(raw)
        else:
            frame, payloads = split(raw)
            self._announced += frame.announcement.payloads
            self._envelope = pb.Frame(envelope=frame.announcement.envelope), payloads

    async def _add_bare(self, raw: bytes) -> None:
        piece = self._announced[0]
        if len(raw) == piece.size and piece.item not in self._payloads:
            self._payloads[piece.item] = BytesIO(raw), piece.size  # it copies nothing
            self._payloads[piece.item][0].seek(piece.size)
        else:
            await self._fill(piece, raw)
        if self._payloads[piece.item][0].tell() == piece.size:
            self._announced.popleft()

    async def _fill(self, piece: pb.Piece, content: bytes) -> None:
        if piece.item not in self._payloads:
            if not 0 < piece.size <= PAYLOAD_BYTES_MAX:
                raise ValueError(f"a piece of a payload of {piece.size} bytes")
            if not self.size_bytes:
                await self._admission.admit(self)
            # The buffer is filled in place, and `getvalue` copies nothing.
            self._payloads[piece.item] = BytesIO(uninitialized(piece.size)), piece.size
            self.size_bytes += piece.size
        payload, size_bytes = self._payloads[piece.item]
        self.last_piece_s = time.monotonic()
        if payload.tell() + len(content) > size_bytes:
            raise ValueError("a payload with more pieces than it names")
        payload.write(content)

    def envelope(self, *, sender: int, boot: int, receiver: int) -> Envelope:
        assert self._envelope is not None, "incomplete"
        frame, data = self._envelope
        for item, (payload, size_bytes) in self._payloads.items():
            if payload.tell() < size_bytes or item >= len(data) or data[item]:
                raise ValueError("pieces that do not fit their envelope")
            data[item] = payload.getvalue()
        return from_frame(frame, data, sender, boot, receiver)

    def close(self) -> None:
        self._admission.release(self)
