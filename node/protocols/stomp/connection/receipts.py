"""Puts the answers to a client's frames into the order of these frames: shards finish in any order."""

from typing import Final

from node.errors import AmqpError
from node.protocols.stomp.wire.frames import error_frame, receipt_frames

ENTRY_BYTES: Final = 64


class Receipts:
    """Numbers frames from 1. A number that is never `done` holds back all later answers.

    Attributes:
        oldest_seq: the first number that is not answered.
        size_bytes: the memory of all that are not.
    """

    __slots__ = ("_base_seq", "_done", "_errors", "_ids", "oldest_seq", "size_bytes")

    def __init__(self) -> None:
        self._ids: list[bytes | None] = []  # from `_base_seq` on
        self._done: dict[int, int] = {}  # the last number of a range, by its first
        self._errors: dict[int, bytes] = {}
        self._base_seq = self.oldest_seq = 1
        self.size_bytes = 0

    def add(self, ids: list[bytes | None]) -> int:
        """Returns the number of the first. None: that frame wants no receipt."""
        self._ids += ids
        self.size_bytes += _size_of(ids)
        return self._base_seq + len(self._ids) - len(ids)

    def id_of(self, seq: int) -> bytes | None:
        at = seq - self._base_seq
        return self._ids[at] if seq >= self.oldest_seq and at < len(self._ids) else None

    def refuse(self, seq: int, error: AmqpError, version: str) -> list[bytes]:
        """Like `done`, but the answer is an ERROR."""
        self._errors[seq] = error_frame(error, self.id_of(seq), version)
        self.size_bytes += len(self._errors[seq])
        return self.done([(seq, seq)], version)

    def done(self, ranges: list[tuple[int, int]], version: str) -> list[bytes]:
        """Returns the frames that are due now."""
        self._done.update(ranges)
        frames = []
        while (last := self._done.pop(self.oldest_seq, None)) is not None:
            ids = self._ids[self.oldest_seq - self._base_seq : last + 1 - self._base_seq]
            error = self._errors.pop(last, b"")
            frames += [error] if error else receipt_frames(ids, version)
            self.size_bytes -= _size_of(ids) + len(error)
            self.oldest_seq = last + 1
        answered = self.oldest_seq - self._base_seq
        if 2 * answered >= len(self._ids):
            del self._ids[:answered]
            self._base_seq = self.oldest_seq
        return frames


def _size_of(ids: list[bytes | None]) -> int:
    return ENTRY_BYTES * len(ids) + sum(map(len, filter(None, ids)))
