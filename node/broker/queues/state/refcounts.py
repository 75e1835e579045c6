"""How many messages of each log entry the queues of a group still need.

A publisher that waits for each confirm makes an entry for each message, and an entry in a dict takes some 100 bytes.
So only the entries that changed since the last checkpoint are sure to be in a dict. The others are packed into pages:
sorted arrays with 4 bytes for each live entry, however far apart these are.

A restore or a deletion may bring millions of packed runs. Their blocks are counted later, a few in each turn. That is
local to a replica, and in no checkpoint: counts follow from the queues, and nothing replicated depends on them.
"""

import heapq
from array import array
from bisect import bisect_left, insort
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from sys import getsizeof

from cluster.replication.state_machine import LiveEntries
from node.broker.queues.state import columns, packed
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, LOG_INDEX, NO_ENTRY, SIZE, TRAITS, Run
from node.sizes import PAIR_BYTES

PAGE_SHIFT = 13
"""A page covers 2 ** PAGE_SHIFT indexes. An item has the rest of its index in the high bits, and then the count."""
PACK_ENTRIES_MIN = 4096
"""A smaller dict is not worth packing."""
COUNTED_RUNS_MAX = 512
"""One call of `count_more` begins no block after so many runs, which take about a millisecond."""
DEAD_PER_TAKE_MAX = 8192
"""Most indexes that one call of `take_dead` returns."""

_SLOT_MASK = (1 << PAGE_SHIFT) - 1
_COUNT_BITS = 32 - PAGE_SHIFT
_COUNT_MAX = (1 << _COUNT_BITS) - 1


class UnpackedCounts(dict[int, int]):
    """The counts that are not packed. `recent[index]` moves a packed count here; `get` and `in` do not.

    Attributes:
        uncounted_until_index: up to this index, references may be uncounted. So a count may be missing, or negative.
    """

    __slots__ = ("pages", "uncounted_until_index")

    def __init__(self) -> None:
        super().__init__()
        self.pages: dict[int, array[int]] = {}
        self.uncounted_until_index = 0

    def __missing__(self, index: int) -> int:
        number, slot = index >> PAGE_SHIFT, index & _SLOT_MASK
        page, count = self.pages.get(number), 0
        if page and page[-1] >> _COUNT_BITS >= slot:
            at = bisect_left(page, slot << _COUNT_BITS)
            if page[at] >> _COUNT_BITS == slot:
                count = page.pop(at) & _COUNT_MAX
                if not page:
                    del self.pages[number]
        if not count and index > self.uncounted_until_index:
            raise KeyError(index)
        self[index] = count
        return count


class EntryRefCounts(Mapping[int, int]):
    """Log index -> number of live messages, which is never 0. An index is in `recent` or in a page, not in both.

    While it `is_counting`, `in` may be true of a dead entry, and any other query first counts all that is left.

    Attributes:
        recent: the machine changes counts here, without a call.
        dead: indexes whose count has dropped to 0, until `take_dead` returns them.
    """

    __slots__ = (
        "_has_more_dead",
        "_pack_threshold",
        "_uncounted_blocks",
        "_unreleased_blocks",
        "_unreleased_runs",
        "dead",
        "is_counting",
        "recent",
    )

    def __init__(self, queues: Iterable[Queue] = ()) -> None:
        self.recent = UnpackedCounts()
        self.dead = array("Q")
        self._pack_threshold = PACK_ENTRIES_MIN
        self._uncounted_blocks: deque[bytes] = deque()
        self._unreleased_blocks: deque[bytes] = deque()
        self._unreleased_runs: list[Run] = []
        self._has_more_dead = False  # the last `take_dead` could not return all
        self.is_counting = False
        self.recent.uncounted_until_index = 0
        self.add_loaded(queues)

    def add_loaded(self, queues: Iterable[Queue]) -> None:
        """Count the messages of these queues, before anything else is done with the counts."""
        recent = self.recent
        for queue in queues:
            if queue.has_no_message_state:
                continue
            for block in queue.blocks():
                self._uncounted_blocks.append(block)
                self.is_counting = True
                last_index = columns.bounds(block, LOG_INDEX)[1]
                recent.uncounted_until_index = max(recent.uncounted_until_index, last_index)
            for run in queue.unpacked_runs():
                recent[run[LOG_INDEX]] = recent.get(run[LOG_INDEX], 0) + run[COUNT]

    def __getitem__(self, index: int) -> int:
        self.count_all()
        count = self.recent.get(index) or self._packed_count(index)
        if not count:
            raise KeyError(index)
        return count

    def __contains__(self, index: int) -> bool:  # type: ignore[override]  # a check of the type is a call
        recent = self.recent
        if index in recent or index <= recent.uncounted_until_index:
            return True
        return index >> PAGE_SHIFT in recent.pages and self._packed_count(index) > 0

    def __iter__(self) -> Iterator[int]:
        """Ascending."""
        self.count_all()
        pages = sorted(self.recent.pages.items())
        in_pages = (number << PAGE_SHIFT | item >> _COUNT_BITS for number, page in pages for item in page)
        return iter(heapq.merge(sorted(self.recent), in_pages))

    def __len__(self) -> int:
        self.count_all()
        return len(self.recent) + sum(map(len, self.recent.pages.values()))

    def sections(self, shift: int, start: int) -> set[int]:
        """The values of `index >> shift` for the live entries from `start` on, and maybe some others."""
        found = {index >> shift for index in self.recent}
        for number, page in self.recent.pages.items():
            first = number << PAGE_SHIFT
            if number < start >> PAGE_SHIFT:
                continue
            if len(page) << shift > _SLOT_MASK:
                low, high = first | page[0] >> _COUNT_BITS, first | page[-1] >> _COUNT_BITS
                found.update(range(low >> shift, (high >> shift) + 1))
            else:
                found.update([(first | item >> _COUNT_BITS) >> shift for item in page])
        return found

    def counts_in_section(self, shift: int, section: int) -> dict[int, int]:
        """The counts of the entries with `index >> shift == section`. A section is no larger than a page."""
        self.count_all()
        recent, start = self.recent, section << shift
        page, slot = recent.pages.get(start >> PAGE_SHIFT, ()), start & _SLOT_MASK
        low, high = (
            bisect_left(page, slot << _COUNT_BITS),
            bisect_left(page, slot + (1 << shift) << _COUNT_BITS),
        )
        counts = {start - slot | item >> _COUNT_BITS: item & _COUNT_MAX for item in page[low:high]}
        return counts | {
            index: recent[index] for index in range(start, start + (1 << shift)) if index in recent
        }

    def copy(self, after: int = 0) -> EntryRefCounts:
        """It copies whole pages, and looks at no packed entry. Those up to `after` may be left out."""
        other, first = EntryRefCounts(), 0 if self.is_counting else after >> PAGE_SHIFT
        other.recent.update(self.recent)
        other.recent.pages = {
            number: page[:] for number, page in self.recent.pages.items() if number >= first
        }
        other.recent.uncounted_until_index, other.is_counting = (
            self.recent.uncounted_until_index,
            self.is_counting,
        )
        other._uncounted_blocks, other._unreleased_blocks = (
            self._uncounted_blocks.copy(),
            self._unreleased_blocks.copy(),
        )
        other._unreleased_runs = self._unreleased_runs.copy()
        return other

    def add(self, runs: Iterable[Run], blocks: Iterable[bytes] = ()) -> None:
        """Take more references. Those of `blocks` are counted later, but before any block that is released.

        Until then, the caller must hold more references to each of their entries than they have.
        """
        recent = self.recent
        for run in runs:
            index = run[LOG_INDEX]
            recent[index] = (recent[index] if index in self else 0) + run[COUNT]
        self._uncounted_blocks += blocks
        self.is_counting |= bool(self._uncounted_blocks)

    def release(self, queue: Queue, runs: list[Run]) -> None:
        """Drop a queue's references to these messages, and their share of its `stored_bytes`."""
        recent = self.recent
        for run in runs:
            index = run[LOG_INDEX]
            if index == NO_ENTRY:
                continue
            queue.stored_bytes -= run[COUNT] * run[TRAITS][SIZE]
            left = recent[index] - run[COUNT]
            if left:
                recent[index] = left
            else:
                del recent[index]
                self.dead.append(index)

    def release_block(self, block: bytes) -> None:
        """Drop the references of packed runs. Their entries stay live until `count_more` gets to them."""
        self._unreleased_blocks.append(block)
        self.is_counting = True

    def release_later(self, runs: list[Run]) -> None:
        """Like `release_block`, for very many runs of a queue that has ended."""
        self._unreleased_runs += runs
        self.is_counting = True

    def count_more(self) -> None:
        """Count some of the blocks and runs that wait. Not while an entry is applied."""
        recent, left = self.recent, COUNTED_RUNS_MAX
        if self._unreleased_runs and not self._unreleased_blocks:
            if runs := [run for run in self._unreleased_runs[-left:] if run[LOG_INDEX] != NO_ENTRY]:
                self._unreleased_blocks.append(packed.pack(runs))
            del self._unreleased_runs[-left:]
        while left > 0 and (blocks := self._uncounted_blocks or self._unreleased_blocks):
            sign, block = 1 if self._uncounted_blocks else -1, blocks.popleft()
            copies = 1  # the queues of a fanout have equal blocks
            while copies < COUNTED_RUNS_MAX and blocks and blocks[0] == block:
                blocks.popleft()
                copies += 1
            left -= columns.record_count(block) + copies - 1
            for index, count in packed.counts_by_log_index(block):
                recent[index] += sign * copies * count
                if not recent[index]:
                    del recent[index]
                    self.dead.append(index)
        if not self._uncounted_blocks:
            recent.uncounted_until_index = 0
        self.is_counting = bool(self._uncounted_blocks or self._unreleased_blocks or self._unreleased_runs)
        self.pack()

    def count_all(self) -> None:
        while self.is_counting:
            self.count_more()

    @property
    def has_dead_to_take(self) -> bool:
        """Whether `take_dead` should be called soon, even if no entry is applied."""
        if self.is_counting:
            return len(self.dead) >= DEAD_PER_TAKE_MAX and not self._uncounted_blocks
        return self._has_more_dead and bool(self.dead)

    def take_dead(self) -> list[int]:
        """Return up to `DEAD_PER_TAKE_MAX` indexes that have no live message any more, in the order of their
        release.
        """
        count = 0 if self._uncounted_blocks else DEAD_PER_TAKE_MAX
        # An index may leave and come back: within its own entry (enqueue, purge, enqueue), or by being counted late.
        live = self if self.recent.pages else self.recent
        dead = [index for index in dict.fromkeys(self.dead[:count]) if index not in live]
        self.dead = self.dead[count:]
        self._has_more_dead = self.is_counting or bool(self.dead)
        return dead

    def pack(self) -> None:
        """Move counts into pages, if the dict has grown enough since the last time. Not while an entry is applied."""
        recent, pages = self.recent, self.recent.pages
        if len(recent) < self._pack_threshold:
            if getsizeof(recent) > PAIR_BYTES * (
                len(recent) + 1
            ):  # it keeps the room of the entries that have died
                live = dict(recent)
                recent.clear()
                recent.update(live)
            return
        unfit = {}
        for index, count in recent.items():
            number, item = index >> PAGE_SHIFT, (index & _SLOT_MASK) << _COUNT_BITS | count
            if not 0 < count <= _COUNT_MAX:
                unfit[index] = count
            elif (page := pages.get(number)) is None:
                pages[number] = array("I", [item])
            elif item > page[-1]:
                page.append(item)
            else:
                insort(page, item)
        recent.clear()  # a dict never shrinks otherwise
        recent.update(unfit)
        self._pack_threshold = max(PACK_ENTRIES_MIN, 2 * len(unfit))

    def _packed_count(self, index: int) -> int:
        page, slot = self.recent.pages.get(index >> PAGE_SHIFT), index & _SLOT_MASK
        if page is None or page[-1] >> _COUNT_BITS < slot:
            return 0
        item = page[bisect_left(page, slot << _COUNT_BITS)]
        return item & _COUNT_MAX if item >> _COUNT_BITS == slot else 0


class LiveSnapshot(LiveEntries):
    """The counts at one moment."""

    def __init__(self, counts: EntryRefCounts, surplus: int = 0, after: int = 0) -> None:
        """`surplus`: so many references stand for no message of their own."""
        self._surplus_references = surplus
        self._counts = counts.copy(after)

    def prepare(self) -> Iterator[None]:
        while self._counts.is_counting:
            self._counts.count_more()
            del self._counts.dead[:]
            yield

    def indexes(self) -> Iterator[int]:
        return iter(self._counts)

    def uses(self) -> Iterator[int]:
        self._counts.count_all()
        recent = self._counts.recent
        yield sum(recent.values()) - self._surplus_references
        yield from (item & _COUNT_MAX for page in recent.pages.values() for item in page)
