"""Keeps notes in bounded memory. The source with the most notes makes room, so a noisy one pushes out only its own."""

import heapq
from collections import deque
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from node.session.tracing.notes import TraceNote

NOTE_BYTES: Final = 800
"""The objects of a note without its texts. A source takes twice as much."""
AGE_MS_MAX: Final = 24 * 3_600_000
"""A source that was silent for so long is the first to make room."""


class Source(NamedTuple):
    """A queue, or without one, an exchange."""

    vhost: str
    queue: str
    exchange: str = ""


@dataclass(slots=True)
class SourceNotes:
    """What a ring has of one source.

    Attributes:
        since_ms: notes up to this time have made room.
        skipped: how many were never made, the last of them at `skipped_at_ms`.
        at_ms: the time of its last news.
    """

    notes: deque[TraceNote] = field(default_factory=deque)
    since_ms: int = 0
    skipped: int = 0
    skipped_at_ms: int = 0
    at_ms: int = 0


class NoteRing:
    """Attributes:
    by_source: the one with the latest news comes last.
    since_ms: whole sources whose last news were no later have made room.
    """

    __slots__ = ("_bytes_max", "by_source", "since_ms", "size_bytes")

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self.by_source: dict[Source, SourceNotes] = {}
        self.size_bytes = self.since_ms = 0

    def add(self, source: Source, note: TraceNote) -> None:
        self._touch(source, note.at_ms).notes.append(note)
        self.size_bytes += _size_of(note)

    def skip(self, source: Source, count: int, at_ms: int) -> None:
        kept = self._touch(source, at_ms)
        kept.skipped += count
        kept.skipped_at_ms = at_ms

    def drop_all_in(self, vhost: str) -> None:
        for source in [each for each in self.by_source if each.vhost == vhost]:
            self.size_bytes -= 2 * NOTE_BYTES + sum(map(_size_of, self.by_source.pop(source).notes))

    def _touch(self, source: Source, at_ms: int) -> SourceNotes:
        if self.size_bytes > self._bytes_max:
            self._make_room(at_ms)
        kept = self.by_source.pop(source, None)
        if kept is None:
            kept = SourceNotes()
            self.size_bytes += 2 * NOTE_BYTES
        self.by_source[source], kept.at_ms = kept, max(kept.at_ms, at_ms)
        return kept

    def _make_room(self, now_ms: int) -> None:
        """Free a sixteenth at once, because this looks at all sources."""
        order = [
            (kept.at_ms > now_ms - AGE_MS_MAX, -max(len(kept.notes), 1), kept.at_ms, source)
            for source, kept in self.by_source.items()
        ]
        heapq.heapify(order)
        while self.size_bytes > self._bytes_max - self._bytes_max // 16:
            is_recent, _, at_ms, source = heapq.heappop(order)
            kept = self.by_source[source]
            if kept.notes:
                oldest = kept.notes.popleft()
                kept.since_ms = max(kept.since_ms, oldest.at_ms)
                self.size_bytes -= _size_of(oldest)
            if kept.notes:
                heapq.heappush(order, (is_recent, -len(kept.notes), at_ms, source))
            else:
                del self.by_source[source]
                self.size_bytes -= 2 * NOTE_BYTES
                self.since_ms = max(self.since_ms, at_ms)


def _size_of(note: TraceNote) -> int:
    return NOTE_BYTES + 2 * sum(map(len, note.ids))
