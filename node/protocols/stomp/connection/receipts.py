"""The answers to a client's frames, in the order of these frames: a RECEIPT, an ERROR, or nothing."""

from typing import Final

from node.connection.answer_order import AnswerOrder
from node.errors import AmqpError
from node.protocols.stomp.wire.frames import error_frame, receipt_frames

ENTRY_OVERHEAD_BYTES: Final = 64


class Receipts(AnswerOrder[bytes | None, bytes]):
    """An id is None if its frame wants no receipt. An outcome is an ERROR frame, or empty.

    Attributes:
        size_bytes: the memory of all that are not answered.
    """

    __slots__ = ("_ready_answers", "size_bytes")

    def __init__(self) -> None:
        due: list[tuple[list[bytes | None], bytes]] = []
        super().__init__(lambda _kind, ids, error: due.append((ids, error)))  # a method would make a cycle
        self._ready_answers = due
        self.size_bytes = 0

    def add(self, ids: list[bytes | None]) -> int:
        """Returns the number of the first."""
        self.size_bytes += _size_of(ids)
        return self.expect(0, ids)

    def refuse(self, seq: int, error: AmqpError, version: str) -> list[bytes]:
        """Like `done`, but the answer is an ERROR."""
        frame = error_frame(error, self.id_of(seq), version)
        self.size_bytes += len(frame)
        self.finish(seq, seq, frame)
        return self.done([], version)

    def done(self, ranges: list[tuple[int, int]], version: str) -> list[bytes]:
        """Returns the frames that are due now."""
        for first, last in ranges:
            self.finish(first, last, b"")
        frames = []
        for ids, error in self._ready_answers:
            frames += [error] if error else receipt_frames(ids, version)
            self.size_bytes -= _size_of(ids) + len(error)
        self._ready_answers.clear()
        return frames


def _size_of(ids: list[bytes | None]) -> int:
    return ENTRY_OVERHEAD_BYTES * len(ids) + sum(map(len, filter(None, ids)))
