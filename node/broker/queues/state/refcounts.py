"""How many messages of each log entry the queues of a group still need.

A publisher that waits for each confirm makes an entry for each message, and an entry in a dict takes some 100 bytes.
So only the entries that changed since the last checkpoint are sure to be in a dict. The others are packed into pages
of consecutive indexes, with 4 bytes for each.
"""

import heapq
from array import array
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from itertools import chain, compress

from cluster.replication.state_machine import LiveEntries
from node.broker.queues.state import packed
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, LOG_INDEX, Run, size_of

PAGE_SHIFT = 8
"""A page has the counts of 2 ** PAGE_SHIFT entries."""
PAGE_ENTRIES_MIN = 16
"""Fewer live entries than this take less memory in a dict than in a page."""
PACK_ENTRIES_MIN = 4096
"""A smaller dict is not worth packing."""
DEAD_MAX = 65_536
"""Most indexes that one call of `take_dead` returns."""

_SLOT_MASK = (1 << PAGE_SHIFT) - 1
_EMPTY_PAGE = array("I", [0]) * (1 << PAGE_SHIFT)
_COUNT_MAX = (1 << 32) - 1


class Recent(dict[int, int]):
    """The counts that are not packed. `recent[index]` moves a packed count here; `get` and `in` do not."""

    __slots__ = ("pages",)

    def __init__(self) -> None:
        super().__init__()
        self.pages: dict[int, array[int]] = {}

    def __missing__(self, index: int) -> int:
        number, slot = index >> PAGE_SHIFT, index & _SLOT_MASK
        page = self.pages.get(number)
        if page is None or not page[slot]:
            raise KeyError(index)
        count = self[index] = page[slot]
        page[slot] = 0
        if page == _EMPTY_PAGE:
            del self.pages[number]
        return count


class EntryRefCounts(Mapping[int, int]):
    """Log index -> number of live messages, which is never 0. An index is in `recent` or in a page, not in both.

    Attributes:
        recent: the machine changes counts here, without a call.
        dead: indexes whose count has dropped to 0, until `take_dead` returns them.
    """

    __slots__ = ("_pack_at", "dead", "recent")

    def __init__(self) -> None:
        self.recent = Recent()
        self.dead = array("Q")
        self._pack_at = PACK_ENTRIES_MIN

    def __getitem__(self, index: int) -> int:
        count = self._count(index)
        if not count:
            raise KeyError(index)
        return count

    def __contains__(self, index: object) -> bool:
        return index in self.recent or (
            bool(self.recent.pages) and isinstance(index, int) and self._count(index) > 0
        )

    def __iter__(self) -> Iterator[int]:
        yield from self.recent
        for number, page in self.recent.pages.items():
            yield from [index for index, count in enumerate(page, number << PAGE_SHIFT) if count]

    def __len__(self) -> int:
        return len(self.recent) + sum([len(page) - page.count(0) for page in self.recent.pages.values()])

    def page_numbers(self) -> set[int]:
        """The pages that have live entries, packed or not."""
        return {index >> PAGE_SHIFT for index in self.recent}.union(self.recent.pages)

    def of_page(self, number: int) -> dict[int, int]:
        """The counts of a page's live entries, packed or not."""
        indexes, page = (
            range(number << PAGE_SHIFT, number + 1 << PAGE_SHIFT),
            self.recent.pages.get(number, ()),
        )
        counts = dict(compress(zip(indexes, page, strict=False), page))
        return counts | {index: self.recent[index] for index in indexes if index in self.recent}

    def add(self, references: Iterable[tuple[int, int]]) -> None:
        """Count more messages, of entries that may be packed already."""
        recent = self.recent
        for index, count in references:
            page = recent.pages.get(index >> PAGE_SHIFT)
            is_packed = page is not None and page[index & _SLOT_MASK]
            recent[index] = (recent[index] if is_packed else recent.get(index, 0)) + count
        self.pack()

    def release(self, queue: Queue, runs: list[Run]) -> None:
        """Drop a queue's references to these messages, and their share of its `stored_bytes`."""
        if queue.stored_bytes:
            queue.stored_bytes -= size_of(runs)
        recent = self.recent
        for run in runs:
            index = run[LOG_INDEX]
            left = recent[index] - run[COUNT]
            if left:
                recent[index] = left
            else:
                del recent[index]
                self.dead.append(index)

    def release_block(self, queue: Queue, block: bytes) -> None:
        """Like `release`, for packed runs."""
        queue.stored_bytes -= packed.size_of(block) if queue.stored_bytes else 0
        recent = self.recent
        for index, count in packed.references(block):
            recent[index] -= count
            if not recent[index]:
                del recent[index]
                self.dead.append(index)

    def take_dead(self) -> list[int]:
        """Return up to `DEAD_MAX` indexes that have no live message any more, in the order of their release."""
        # Within its own entry, an index may leave and come back (enqueue, purge, enqueue). Later it cannot.
        live = self if self.recent.pages else self.recent
        dead = [index for index in dict.fromkeys(self.dead[:DEAD_MAX]) if index not in live]
        self.dead = self.dead[DEAD_MAX:]
        return dead

    def pack(self) -> None:
        """Move counts into pages, if the dict has grown enough since the last time. Not while an entry is applied."""
        recent, pages = self.recent, self.recent.pages
        if len(recent) < self._pack_at:
            return
        entries = Counter([index >> PAGE_SHIFT for index in recent])
        sparse = {}
        for index, count in recent.items():
            number = index >> PAGE_SHIFT
            if count > _COUNT_MAX or (number not in pages and entries[number] < PAGE_ENTRIES_MIN):
                sparse[index] = count
                continue
            if number not in pages:
                pages[number] = _EMPTY_PAGE[:]
            pages[number][index & _SLOT_MASK] = count
        recent.clear()  # a dict never shrinks otherwise
        recent.update(sparse)
        self._pack_at = max(PACK_ENTRIES_MIN, 2 * len(sparse))

    def _count(self, index: int) -> int:
        page = self.recent.pages.get(index >> PAGE_SHIFT)
        return self.recent.get(index) or (page[index & _SLOT_MASK] if page is not None else 0)


class LiveSnapshot(LiveEntries):
    """The counts at one moment. Making it copies whole pages, and looks at no packed entry."""

    def __init__(self, counts: EntryRefCounts, surplus: int = 0) -> None:
        """`surplus`: so many references stand for no message of their own."""
        self._loose = array("Q", sorted(counts.recent))
        self._loose_uses = sum(counts.recent.values()) - surplus
        self._pages = {number: page[:] for number, page in counts.recent.pages.items()}

    def indexes(self) -> Iterator[int]:
        return heapq.merge(self._loose, self._packed())

    def uses(self) -> Iterator[int]:
        return chain([self._loose_uses], *self._pages.values())

    def _packed(self) -> Iterator[int]:
        for number in sorted(self._pages):
            first = number << PAGE_SHIFT
            yield from compress(range(first, first + len(_EMPTY_PAGE)), self._pages[number])


def live_counts(queues: Iterable[Queue]) -> EntryRefCounts:
    """Count the messages of queues: log index -> number of live messages."""
    live = EntryRefCounts()
    for queue in queues:
        live.add([(run[LOG_INDEX], run[COUNT]) for run in queue.loose_runs()])
        for block in queue.blocks():
            live.add(packed.references(block))
    return live
