"""The messages that leaders have sent to this node for its consumers. A miss costs a fetch, and nothing else."""

from bisect import bisect_right, insort
from collections import deque
from dataclasses import dataclass
from operator import attrgetter

from cluster.interfaces import LostEntry
from node.message import codec
from node.relay.payload import ReceivedExcerpt, Span

BYTES_MAX = 32 << 20
EXCERPT_OVERHEAD_BYTES = 400
AGE_MS_MAX = 2_000

_first_record_key = attrgetter("first")
RunKey = tuple[int, int, int]
"""Group, index and command offset."""


@dataclass(slots=True, eq=False)
class _Excerpt:
    """Records `first` to `end` - 1 of a run, from `offset` in `payload`. Record `at` begins at `cursor_offset`."""

    key: RunKey
    first: int
    end: int
    payload: bytes
    offset: int
    at: int
    cursor_offset: int
    due_ms: int
    are_dead_letters: bool


class RecordCache:
    """A FIFO cache of whole payloads, so no message is copied. It keeps the newest one, however large that is."""

    def __init__(self) -> None:
        self.size_bytes = 0
        self.budget_bytes = BYTES_MAX  # by the node's free memory
        self._runs: dict[RunKey, list[_Excerpt]] = {}
        self._payloads: deque[tuple[int, int, list[_Excerpt]]] = deque()  # arrival, bytes, excerpts

    def add(self, group: int, payload: bytes, spans: list[ReceivedExcerpt], now_ms: int) -> None:
        size_bytes = len(payload) + EXCERPT_OVERHEAD_BYTES * len(spans)
        while self._payloads and self.size_bytes + size_bytes > min(self.budget_bytes, BYTES_MAX):
            self._evict()
        excerpts = []
        for (index, command_offset, first, count), offset, due_ms, are_dead_letters in spans:
            excerpt = _Excerpt(
                (group, index, command_offset),
                first,
                first + count,
                payload,
                offset,
                first,
                offset,
                due_ms,
                are_dead_letters,
            )
            insort(self._runs.setdefault(excerpt.key, []), excerpt, key=_first_record_key)
            excerpts.append(excerpt)
        self._payloads.append((now_ms, size_bytes, excerpts))
        self.size_bytes += size_bytes

    def has(self, group: int, span: Span) -> bool:
        return self._find(group, span) is not None

    def locate(self, group: int, span: Span) -> tuple[bytes, int, int, bool] | None:
        """See `NodeInterface.relayed_records`. Raises LostEntry if the leader lacks them."""
        excerpt = self._find(group, span)
        if excerpt is None:
            return None
        if not excerpt.offset:
            raise LostEntry
        record = span[2]
        if record < excerpt.at:
            excerpt.at, excerpt.cursor_offset = excerpt.first, excerpt.offset
        if record > excerpt.at:
            excerpt.cursor_offset = codec.skip(excerpt.payload, excerpt.cursor_offset, record - excerpt.at)
            excerpt.at = record
        return excerpt.payload, excerpt.cursor_offset, excerpt.due_ms, excerpt.are_dead_letters

    def first_part(self, group: int, span: Span) -> int:
        """Of a span that `locate` misses: after how many records lost ones begin or end. 0: that is not known."""
        front = self._find(group, span._replace(count=1))
        if front is None:
            return 0
        back = self._find(group, span._replace(first_record=front.end, count=1))
        is_edge = not front.offset or (back is not None and not back.offset)
        return front.end - span.first_record if is_edge else 0

    def expire(self, now_ms: int) -> None:
        while self._payloads and now_ms - self._payloads[0][0] > AGE_MS_MAX:
            self._evict()

    def clear(self) -> None:
        self._runs.clear()
        self._payloads.clear()
        self.size_bytes = 0

    def _find(self, group: int, span: Span) -> _Excerpt | None:
        index, command_offset, first, count = span
        excerpts = self._runs.get((group, index, command_offset))
        if excerpts is not None:
            for position in range(bisect_right(excerpts, first, key=_first_record_key) - 1, -1, -1):
                if excerpts[position].end >= first + count:
                    return excerpts[position]
        return None

    def _evict(self) -> None:
        _, size_bytes, excerpts = self._payloads.popleft()
        self.size_bytes -= size_bytes
        for excerpt in excerpts:
            self._runs[excerpt.key].remove(excerpt)
            if not self._runs[excerpt.key]:
                del self._runs[excerpt.key]
