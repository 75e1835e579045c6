"""Deduplication: a queue remembers the last x-dedup-ids. So it stores a message once that is published twice.

A queue knows an id until `IDS_MAX` newer ones have come, and some ids a little longer: it evicts them chunk by chunk.
"""

from collections import deque
from dataclasses import dataclass, field
from itertools import islice
from sys import getsizeof

IDS_MAX = 8192
CHUNK_SHIFT = 8
"""A row holds 2 ** CHUNK_SHIFT ids, at most 64 KiB."""


@dataclass(slots=True, eq=False)
class DedupWindow:
    """The ids that a queue remembers. The position of an id says how many ids came before it."""

    head: int = 0  # position of ids[0], always the first of a chunk
    ids: deque[bytes] = field(default_factory=deque)
    known: set[bytes] = field(default_factory=set)  # never iterated: its order differs between replicas
    saved_low: int = 0  # chunk numbers [saved_low, saved_high) are in the store
    saved_high: int = 0
    saved_tail: int = 0  # the position after the last id that is saved
    characters: int = 0  # of all ids

    @property
    def size_bytes(self) -> int:
        """The memory that it takes."""
        return getsizeof(self.ids) + getsizeof(self.known) + 48 * len(self.ids) + self.characters

    def add(self, dedup_id: bytes) -> None:
        if dedup_id in self.known:
            return
        self.known.add(dedup_id)
        self.ids.append(dedup_id)
        self.characters += len(dedup_id)
        if len(self.ids) >= IDS_MAX + (1 << CHUNK_SHIFT):
            for _ in range(1 << CHUNK_SHIFT):
                self.known.discard(oldest := self.ids.popleft())
                self.characters -= len(oldest)
            self.head += 1 << CHUNK_SHIFT

    @property
    def end_position(self) -> int:
        """The position after the last id."""
        return self.head + len(self.ids)

    def chunk_range(self) -> tuple[int, int]:
        """Return the numbers of the first chunk and of the one after the last."""
        if not self.ids:
            return 0, 0
        return self.head >> CHUNK_SHIFT, ((self.end_position - 1) >> CHUNK_SHIFT) + 1

    def chunk(self, number: int) -> bytes:
        """Return the ids of a chunk, each after its length."""
        low = (number << CHUNK_SHIFT) - self.head
        ids = islice(self.ids, low, low + (1 << CHUNK_SHIFT))
        return b"".join([bytes((len(dedup_id),)) + dedup_id for dedup_id in ids])

    def read_chunk(self, number: int, value: bytes) -> None:
        """Restore a chunk from what `chunk` returned. Chunks must come in order."""
        if not self.ids:
            self.head = number << CHUNK_SHIFT
        ids = _split_ids(value)
        self.ids.extend(ids)
        self.characters += len(value) - len(ids)
        self.known.update(ids)

    def mark_saved(self) -> None:
        """Record that the store has all chunks."""
        self.saved_low, self.saved_high = self.chunk_range()
        self.saved_tail = self.end_position


def _split_ids(value: bytes) -> list[bytes]:
    """Split a chunk into ids. Each follows its length, in one byte."""
    ids = []
    at = 0
    while at < len(value):
        end = at + 1 + value[at]
        ids.append(value[at + 1 : end])
        at = end
    return ids
