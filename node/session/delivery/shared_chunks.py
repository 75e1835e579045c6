"""Chunks that one reader of a stream has built, kept for its other readers on this node.

A reader that finds its chunk here neither reads an entry nor converts a message. So it is faster than the one ahead of
it, and readers that are near each other stay together.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from node.message.chunk import Chunk

BYTES_MAX = 8 << 20
OVERHEAD_BYTES: Final = 600
"""Of the chunks of one slice."""
AGE_MS_MAX: Final = 1_000

Key = tuple[int, ...]
"""The group, the place and the count of a slice, and the most bytes that a chunk may have."""


@dataclass(slots=True)
class KeptChunks:
    """`due_ms` is that of `Locator`."""

    chunks: Sequence[Chunk]
    due_ms: int
    size_bytes: int
    kept_at_ms: int
    takes_left: int


class SharedChunks:
    """Chunks go when all readers have had them, when they are old, or to make room. A lone reader keeps none."""

    __slots__ = ("_bytes_max", "_readers", "by_key", "size_bytes")

    def __init__(self) -> None:
        self._readers: dict[int, set[int]] = {}  # their ids, by the uid of their stream
        self._bytes_max = BYTES_MAX
        self.by_key: dict[Key, KeptChunks] = {}  # the oldest first
        self.size_bytes = 0

    def join(self, uid: int, reader: int) -> None:
        self._readers.setdefault(uid, set()).add(reader)

    def leave(self, uid: int, reader: int) -> None:
        if uid in self._readers:
            self._readers[uid].discard(reader)
            if not self._readers[uid]:
                del self._readers[uid]

    def has_others(self, uid: int) -> bool:
        """Whether a stream has more than one reader here."""
        return len(self._readers.get(uid, ())) > 1

    def keep(self, uid: int, key: Key, chunks: Sequence[Chunk], *, due_ms: int, now_ms: int) -> None:
        others = len(self._readers.get(uid, ())) - 1
        if others > 0 and key not in self.by_key:
            size_bytes = OVERHEAD_BYTES + sum([len(each.entries) for each in chunks])
            self.by_key[key] = KeptChunks(chunks, due_ms, size_bytes, now_ms, others)
            self.size_bytes += size_bytes
            self._evict(now_ms)

    def take(self, key: Key) -> KeptChunks | None:
        if (kept := self.by_key.get(key)) is not None:
            kept.takes_left -= 1
            if not kept.takes_left:
                self._drop(key)
        return kept

    def tick(self, now_ms: int, budget_bytes: int) -> None:
        """`budget_bytes` shrinks when the node is low on memory."""
        self._bytes_max = min(BYTES_MAX, budget_bytes // 2)
        self._evict(now_ms)

    def clear(self) -> None:
        self.by_key, self.size_bytes = {}, 0

    def _evict(self, now_ms: int) -> None:
        while self.by_key:
            key = next(iter(self.by_key))
            if self.size_bytes <= self._bytes_max and now_ms - self.by_key[key].kept_at_ms < AGE_MS_MAX:
                return
            self._drop(key)

    def _drop(self, key: Key) -> None:
        self.size_bytes -= self.by_key.pop(key).size_bytes
        if not self.by_key:
            self.by_key = {}  # a dict keeps its table
