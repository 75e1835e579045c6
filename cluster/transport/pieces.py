"""Large payloads travel in pieces, so that each end has them in memory only once.

A frame is copied whole into gRPC, and several times on its way out of it. So the large payloads of an envelope go
ahead in frames of their own, from which the receiver fills the final bytes. The frame of the envelope follows without
them.

The receiver takes large payloads only as fast as its disk does, however many peers send some (`Admission`).
"""

import asyncio
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from io import BytesIO

from cluster.replication.envelope import Envelope
from cluster.transport.codec import from_frame, to_frame
from cluster.transport.frames import join, split
from cluster.wire import peer_pb2 as pb

PIECE_BYTES = 1 << 20
UNSPLIT_BYTES_MAX = 2 * PIECE_BYTES
"""A payload up to this size stays in the frame of its envelope."""
PAYLOAD_BYTES_MAX = 1 << 30
"""More than any entry has."""
ADMISSION_WAIT_S_MAX = 5.0
"""The first in line waits no longer."""
SILENT_S_MAX = 2.0
"""A payload of which nothing has come for so long holds up nobody."""


def to_frames(envelope: Envelope) -> Iterator[bytes]:
    """The frames of an envelope, each made when it is needed. A payload is released with its last piece."""
    frame, data = to_frame(envelope)
    del envelope
    for item in range(len(data)):
        if len(data[item]) > UNSPLIT_BYTES_MAX:
            head = pb.Frame(piece=pb.Piece(item=item, size=len(data[item])))
            for at in range(0, len(data[item]), PIECE_BYTES):
                yield join(head, [memoryview(data[item])[at : at + PIECE_BYTES]])
            data[item] = b""
    yield join(frame, data)


class Admission:
    """Lets the streams of a node begin their large payloads, first come, first served.

    A stream that waits is not read. It waits only for this node's disk and for payloads that are under way, as the
    entries behind it would have to in any case. The wait is bounded, so neither a stalled disk nor a frozen peer stops
    a stream.

    Args:
        room_bytes: how much the node may still take until its disk has caught up. The last payload may exceed it.
        watch_disk: gets a function, which it calls once when the disk has written more.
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

    async def admit(self, assembly: "Reassembly") -> None:
        async with self._fifo_lock:
            with suppress(TimeoutError):
                async with asyncio.timeout(ADMISSION_WAIT_S_MAX):
                    await self._await_room()
            self.admitted[assembly] = None

    def release(self, assembly: "Reassembly") -> None:
        self.admitted.pop(assembly, None)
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
    """The large payloads of one envelope, from their first piece until `close`. Methods raise ValueError."""

    def __init__(self, admission: Admission) -> None:
        self._admission = admission
        self._payloads: dict[int, tuple[BytesIO, int]] = {}  # with their sizes, by their items
        self.size_bytes = 0
        self.last_piece_s = 0.0

    async def add(self, raw: bytes) -> None:
        frame, data = split(raw)
        piece, content = frame.piece, b"".join(data)
        if piece.item not in self._payloads:
            if not 0 < piece.size <= PAYLOAD_BYTES_MAX:
                raise ValueError(f"a piece of a payload of {piece.size} bytes")
            if not self._payloads:
                await self._admission.admit(self)
            # The buffer is filled in place, and `getvalue` copies nothing.
            self._payloads[piece.item] = BytesIO(bytes(piece.size)), piece.size
            self.size_bytes += piece.size
        payload, size_bytes = self._payloads[piece.item]
        self.last_piece_s = time.monotonic()
        if payload.tell() + len(content) > size_bytes:
            raise ValueError("a payload with more pieces than it names")
        payload.write(content)

    def envelope(self, raw: bytes, *, sender: int, boot: int, receiver: int) -> Envelope:
        """The envelope in the frame that follows the pieces."""
        frame, data = split(raw)
        for item, (payload, size_bytes) in self._payloads.items():
            if payload.tell() < size_bytes or item >= len(data) or data[item]:
                raise ValueError("pieces that do not fit their envelope")
            data[item] = payload.getvalue()
        return from_frame(frame, data, sender, boot, receiver)

    def close(self) -> None:
        self._admission.release(self)
