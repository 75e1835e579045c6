"""Chooses the entries to examine: those that never were, or whose reference count has changed since.

Entries are handled in pages, by their indexes. What is known of a page takes a few bytes for each entry, and is not
stored: a new process examines everything again.
"""

import heapq
from collections.abc import Collection, Mapping

from node.broker.queues.state import columns
from node.broker.queues.state.refcounts import EntryRefCounts

PAGE_SHIFT = 8
PAGES_MAX = 64
"""One choice looks at so many open pages, and at as many others."""
ENTRIES_MAX = 4096
REFERENCES_MAX = 65_536
"""A choice ends with so many entries, or references to them. A census may need an object for each reference."""


class Candidates:
    """A page is open while it may have entries to examine. The others are checked for changes in rotation."""

    def __init__(self) -> None:
        # By page: a block of indexes, and their counts at that time.
        self._examined_by_page: dict[int, bytes] = {}
        self._draining_by_page: dict[
            int, bytes
        ] = {}  # the same, for the entries that the last choice has passed over
        self._open: set[int] = set()
        self._pages_to_recheck: list[int] = []
        self._recheck_began_index = 0  # the applied index when it began
        self._end_index = self._paged_end_index = 1
        self._choice_count = 0

    def advance(self, *, applied: int, stop: int) -> bool:
        """From now on, entries below `stop` may be chosen. Returns whether there may be any."""
        self._end_index = max(self._end_index, stop)
        if not self._pages_to_recheck and self._recheck_began_index != applied:
            self._pages_to_recheck, self._recheck_began_index = list(self._examined_by_page), applied
        return bool(self._open or self._pages_to_recheck) or self._end_index > self._paged_end_index

    def choose(self, live: EntryRefCounts) -> dict[int, int]:
        """Return some entries, with their counts.

        The pages are scrambled, so that a long backlog of full entries does not hide the sparse ones behind it.
        """
        self._add_pending_pages(live)
        self._choice_count += 1
        chosen: dict[int, int] = {}
        uses = 0
        for page in heapq.nsmallest(PAGES_MAX, self._open, key=self._shuffle_key):
            changed = self._changed_counts(live, page)
            if not changed:
                self._open.remove(page)
            for index in sorted(changed.keys() - self._find_draining(page, changed)):
                chosen[index] = changed[index]
                uses += changed[index]
                if len(chosen) >= ENTRIES_MAX or uses >= REFERENCES_MAX:
                    return chosen
        return chosen

    def never_examined(self, indexes: Collection[int]) -> set[int]:
        return set(indexes).difference(*map(self._known_counts, {index >> PAGE_SHIFT for index in indexes}))

    def mark_examined(self, uses: Mapping[int, int]) -> None:
        by_page: dict[int, dict[int, int]] = {}
        for index, count in uses.items():
            by_page.setdefault(index >> PAGE_SHIFT, {})[index] = count
        for page, counts in by_page.items():
            known = self._known_counts(page) | counts
            self._examined_by_page[page] = columns.encode([list(known), list(known.values())])

    def _add_pending_pages(self, live: EntryRefCounts) -> None:
        if self._end_index > self._paged_end_index:
            pages = range(self._paged_end_index >> PAGE_SHIFT, (self._end_index >> PAGE_SHIFT) + 1)
            self._open.update(
                [page for page in live.sections(PAGE_SHIFT, self._paged_end_index) if page in pages]
            )
            self._paged_end_index = self._end_index
        self._open.update(
            [page for page in self._pages_to_recheck[-PAGES_MAX:] if self._changed_counts(live, page)]
        )
        del self._pages_to_recheck[-PAGES_MAX:]

    def _changed_counts(self, live: EntryRefCounts, page: int) -> dict[int, int]:
        counts, known = live.counts_in_section(PAGE_SHIFT, page), self._known_counts(page)
        if not counts:
            self._examined_by_page.pop(page, None)
        return {index: count for index, count in counts.items() - known.items() if index < self._end_index}

    def _find_draining(self, page: int, changed: dict[int, int]) -> Collection[int]:
        """The entries that have lost some, but not most, of their messages since the last look. They wait for the next.

        A fair queue thins out many entries evenly. Each would be read in every round, and rewritten at every half.
        """
        before = self._known_counts(page) | _counts(self._draining_by_page.pop(page, None))
        draining = {
            index: count for index, count in changed.items() if count < before.get(index, 0) < 2 * count
        }
        if draining:
            self._draining_by_page[page] = columns.encode([list(draining), list(draining.values())])
        return draining

    def _known_counts(self, page: int) -> dict[int, int]:
        return _counts(self._examined_by_page.get(page))

    def _shuffle_key(self, number: int) -> int:
        return hash((self._choice_count, number))  # of integers, so the same in every process


def _counts(block: bytes | None) -> dict[int, int]:
    return dict(zip(columns.column(block, 0), columns.column(block, 1), strict=True)) if block else {}
