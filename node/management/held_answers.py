"""Holds the answer to each standby's last request, so that a new connection can continue it at any byte.

A new round keeps only the whole entries of a broken one (cluster/backup/rounds.py). That alone would never get past a
checkpoint or a message that takes longer than the link lasts.
"""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from cluster.backup.manager import ROUND_STALLED_MS_MAX
from cluster.backup.remote import ROUNDS_MAX

RESEND_BYTES_MAX = 16 << 20
"""Kept for all answers together, in whole frames. A break loses what the buffers on the way hold."""
PIECE_BYTES_MAX = 128 << 10
"""A slow reader of a large frame must not look like one that has stalled."""


class ReaderId(NamedTuple):
    """`id` is random for each process of a standby."""

    user: str
    id: str


class FrameSource(Protocol):
    async def next_frame(self) -> bytes | None:
        """None after the last one. It loses nothing if it is cancelled."""

    def note_read(self) -> None:
        """The client has taken some bytes."""

    def end(self) -> None:
        """It may be repeated."""


@dataclass(slots=True)
class _Answer:
    """`sent`: the frames from the offset `start` up to `end`. A broken connection may linger beside the new one."""

    attempt: int
    frames: FrameSource
    sent: deque[bytes] = field(default_factory=deque)
    start: int = 0
    end: int = 0
    connections: int = 0
    expiry: asyncio.TimerHandle | None = None
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)

    async def piece_at(self, offset: int, sent_bytes_max: int) -> bytes:
        """Empty at the end, or if those bytes are forgotten."""
        async with self.lock:
            if offset == self.end and (frame := await self.frames.next_frame()):
                while self.sent and self.end - self.start - len(self.sent[0]) >= sent_bytes_max:
                    self.start += len(self.sent.popleft())
                self.sent.append(frame)
                self.end += len(frame)
        start = self.end
        for frame in reversed(self.sent):
            if (start := start - len(frame)) <= offset:
                return frame[offset - start : offset - start + PIECE_BYTES_MAX]
        return b""


class HeldAnswers:
    def __init__(self) -> None:
        self._answers: dict[ReaderId, _Answer] = {}

    def can_continue(self, reader: ReaderId, *, attempt: int, offset: int) -> bool:
        answer = self._answers.get(reader)
        return answer is not None and answer.attempt == attempt and answer.start <= offset <= answer.end

    def make_room(self, reader: ReaderId) -> None:
        """Before `add`. An answer that nobody reads must not keep a new round from its slot."""
        self.drop(reader)
        unread = [other for other, answer in self._answers.items() if not answer.connections]
        for other in unread[: max(0, len(self._answers) + 1 - ROUNDS_MAX)]:
            self.drop(other)

    def add(self, reader: ReaderId, attempt: int, frames: FrameSource) -> None:
        self._answers[reader] = _Answer(attempt, frames)

    def drop(self, reader: ReaderId) -> None:
        if (answer := self._answers.pop(reader, None)) is not None:
            if answer.expiry is not None:
                answer.expiry.cancel()
            answer.sent.clear()
            answer.frames.end()

    async def read(self, reader: ReaderId, offset: int = 0, prefix: bytes = b"") -> AsyncGenerator[bytes]:
        """Close the generator when its connection ends. Raises what the frames raise."""
        answer = self._answers[reader]
        answer.connections += 1
        if answer.expiry is not None:
            answer.expiry.cancel()
        try:
            if prefix:
                yield prefix
            while piece := await answer.piece_at(offset, RESEND_BYTES_MAX // max(1, len(self._answers))):
                answer.frames.note_read()
                offset += len(piece)
                yield piece
        finally:
            answer.connections -= 1
            if not answer.connections and self._answers.get(reader) is answer:
                if answer.attempt and answer.end:
                    loop = asyncio.get_running_loop()
                    answer.expiry = loop.call_later(ROUND_STALLED_MS_MAX / 1000, self.drop, reader)
                else:
                    self.drop(reader)
