"""The sending end of the bulk lane. While gRPC keeps up, an envelope is handed to it when the turn is over."""

import asyncio
import contextlib
import time
from collections.abc import Iterator

from cluster.replication.envelope import Envelope
from cluster.transport.codec import to_bytes
from cluster.transport.dialer import CONNECTION_ERRORS
from cluster.transport.handshake import Call
from cluster.transport.pieces import INLINE_BYTES_MAX, PIECE_BYTES, to_messages
from cluster.transport.send_queue import PIGGYBACK_BYTES_MAX, SendQueue, answer_bytes

UNCONGESTED_BYTES_MAX = 64 << 10
CONGESTED_S = 1.0
"""After more than `UNCONGESTED_BYTES_MAX` came at once, or had to wait, the socket may hold a backlog for this long."""
PIECES_DRAIN_S = 10.0
"""The receiver may take so long for the pieces that gRPC has buffered: it reads them slowly, and waits for its disk."""


class BulkLane:
    """One stream. `run` must be running."""

    def __init__(self, call: Call) -> None:
        self.queue = SendQueue()
        self._remaining_pieces: Iterator[bytes] | None = None  # the rest of an envelope that goes in pieces
        self._pieces_bytes = self._fetch_reply_bytes = 0  # of that envelope
        self._writer = _Writer(call)
        self._congested_until_s = self._backlog_until_s = 0.0
        self._error: Exception | None = None

    def try_write_unsplit(self, envelope: Envelope, size: int) -> bool:
        """Write an envelope with its control messages, unless they might be held up here. `size`: see `bulk_bytes`."""
        if (
            self.queue.bytes
            or self._remaining_pieces
            or self._error is not None
            or size > PIGGYBACK_BYTES_MAX
        ):
            return False
        now_s = time.monotonic()
        if now_s < self._backlog_until_s or (not size and now_s < self._congested_until_s):
            return False
        if not self._writer.is_writable():
            return False
        if size > UNCONGESTED_BYTES_MAX:
            self._congested_until_s = now_s + CONGESTED_S
        self._write(envelope, size)
        return True

    def answer_bytes(self) -> int:
        """Of the answers to fetches that gRPC has not taken yet."""
        return self.queue.answer_bytes() + (self._fetch_reply_bytes if self._remaining_pieces else 0)

    def put(self, envelope: Envelope, size: int) -> bool:
        """False: the queue is full, and the envelope is dropped."""
        queue = self.queue
        if queue.bytes + size > UNCONGESTED_BYTES_MAX:
            self._congested_until_s = time.monotonic() + CONGESTED_S
        is_writable = self._error is None and self._remaining_pieces is None and self._writer.is_writable()
        if is_writable and not queue.bytes:
            self._write(envelope, size)
            return True
        is_queued = queue.put(envelope, size)
        if is_writable:
            self._write_next()
        return is_queued

    async def run(self) -> None:
        """Write what had to wait. Raises whatever has made a write fail."""
        while True:
            await self.queue.filled.wait()
            await self._writer.writable()
            if self._error is not None:
                raise self._error
            if self._remaining_pieces is not None:
                await self._write_pieces(self._remaining_pieces)
            elif self.queue.bytes:
                self._write_next()
            else:
                self.queue.filled.clear()

    async def _write_pieces(self, frames: Iterator[bytes]) -> None:
        for frame in frames:
            await self._writer.writable()
            self._writer.begin_write(frame)
        self._remaining_pieces = None
        if self._pieces_bytes > PIECE_BYTES:
            self._backlog_until_s = time.monotonic() + PIECES_DRAIN_S

    def _write_next(self) -> None:
        before = self.queue.bytes
        envelope = self.queue.take()
        self._write(envelope, before - self.queue.bytes)

    def _write(self, envelope: Envelope, size: int) -> None:
        if size > INLINE_BYTES_MAX and (messages := to_messages(envelope, size)):
            self._remaining_pieces = messages
            self._pieces_bytes, self._fetch_reply_bytes = size, answer_bytes(envelope)
            self.queue.filled.set()
            return
        try:
            self._writer.begin_write(to_bytes(envelope))
        except Exception as error:  # noqa: BLE001 - it is raised in the connection's task, not in the turn
            self._error = error
            self.queue.filled.set()


class _Writer:
    """Writes to a stream without waiting for it. gRPC takes one message at a time, and each is a task."""

    def __init__(self, call: Call) -> None:
        self._call = call
        self._write_task: asyncio.Task[None] | None = None

    def is_writable(self) -> bool:
        return self._write_task is None or self._write_task.done()

    def begin_write(self, message: bytes) -> None:
        if self._call.done():
            raise ConnectionResetError("the stream has ended")
        self._write_task = asyncio.create_task(self._write(message))

    async def writable(self) -> None:
        while self._write_task is not None and not self._write_task.done():
            await asyncio.wait([self._write_task])

    async def _write(self, message: bytes) -> None:
        with contextlib.suppress(*CONNECTION_ERRORS):  # then the call is done, which the next write finds
            await self._call.write(message)
