"""The ids of the messages in a queue with x-message-deduplication.

Each such message has a record: its place in the log, the digest of its id, and its time of expiry. Records are sorted
by place and cut into pages, which are also the rows of the store. A hash index leads from a digest to its pages.

Replicas may cut the same records into different pages. Several records may have one digest: those of expired messages,
and those of messages that are older than the argument.

A message that is handed out to a consumer may give up its id. Its record is then *suspended*: it stays, because the
message may come back unsent, but it has the complement of its digest. So no search passes it, however many there are.
"""

import struct
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import chain
from sys import getsizeof
from typing import Final

from cluster.replication.steps import Steps
from node.broker.queues.state import packed
from node.broker.queues.state.digest_log import DIGEST_BYTES
from node.broker.queues.state.runs import COUNT, FIRST, LOG_INDEX, OFFSET, PLAIN_TRAITS, Run, expiry_of
from node.sizes import NUMBER_BYTES, STRING_OVERHEAD_BYTES, shallow_bytes

PAGE_RECORDS = 112
"""So many fit into one page of LMDB."""
FREED_AT_ONCE_MAX = 256
"""If more messages leave together, their records stay until `sweep`."""

_LOG_PLACE_LAYOUT: Final = struct.Struct(">QII")
_RECORD: Final = struct.Struct(f">QII{DIGEST_BYTES}sQ")
_DIGEST_OFFSET: Final = _LOG_PLACE_LAYOUT.size
_RECORD_BYTES: Final = _RECORD.size
_DIGEST_PREFIX_BYTES: Final = 5
_PAGE_NUMBER_BYTES: Final = 5
"""An entry of the index is a tag, which is the beginning of a digest, and the number of a page that has this tag."""
_EXPIRY_OFFSET: Final = _DIGEST_OFFSET + DIGEST_BYTES
_SUSPENDED: Final = (1 << 64) - 1
"""In place of the time of expiry. No time begins with the same byte."""
_COMPLEMENT: Final = bytes(reversed(range(256)))


class UniqueIds:
    """Invariant: no page is empty, and `_page_numbers` and `_page_lower_bounds` list the pages in the order
    of their places.

    A page's floor is above all places of the page before it, and at most its own first place.

    Attributes:
        count: of the records.
        suspended_count: of those that are suspended.
        pages: by number.
        unswept_runs, unswept_blocks: messages that have left, and await `sweep`. There are none between two commands.
        unswept_suspensions: likewise, runs and blocks whose records to suspend (True) or resume, in this order.
    """

    __slots__ = (
        "_buckets",
        "_next_page_number",
        "_page_lower_bounds",
        "_page_numbers",
        "count",
        "pages",
        "suspended_count",
        "unswept_blocks",
        "unswept_runs",
        "unswept_suspensions",
    )

    def __init__(self) -> None:
        self.unswept_runs: list[Run] = []
        self.unswept_blocks: list[bytes] = []
        self.unswept_suspensions: list[tuple[list[Run], Sequence[bytes], bool]] = []
        self._clear()

    def _clear(self) -> None:
        self.count = self.suspended_count = self._next_page_number = 0
        self.pages: dict[int, bytes] = {}
        self._page_numbers: list[int] = []
        self._page_lower_bounds: list[bytes] = []
        self._buckets: dict[int, bytes] = {}

    @property
    def index_bytes(self) -> int:
        """Its memory beside the pages."""
        tables = (self.pages, self._page_numbers, self._page_lower_bounds, self._buckets)
        objects_bytes = (STRING_OVERHEAD_BYTES + NUMBER_BYTES) * (len(self._buckets) + len(self.pages))
        entries_bytes = sum(map(len, self._buckets.values()))
        return shallow_bytes(self) + sum(map(getsizeof, tables)) + objects_bytes + entries_bytes

    @property
    def awaits_sweep(self) -> bool:
        return bool(self.unswept_runs or self.unswept_blocks or self.unswept_suspensions)

    # --- by digest ---

    def holders(self, digest: bytes) -> Iterator[Run]:
        """Yield each message with this digest as a run, about the newest first. Of its traits it has the expiry."""
        tag = digest[:_DIGEST_PREFIX_BYTES]
        bucket = self._buckets.get(_bucket_of(tag), b"")
        entry_at = len(bucket)
        while (
            entry_at := _find_last(bucket, tag, entry_at, 0, _DIGEST_PREFIX_BYTES + _PAGE_NUMBER_BYTES)
        ) >= 0:
            number_at = entry_at + _DIGEST_PREFIX_BYTES
            page = self.pages[int.from_bytes(bucket[number_at : number_at + _PAGE_NUMBER_BYTES])]
            at = len(page)
            while (at := _find_last(page, digest, at, _DIGEST_OFFSET, _RECORD_BYTES)) >= 0:
                index, offset, record, _, expires_at = _RECORD.unpack_from(page, at - _DIGEST_OFFSET)
                yield (index, offset, record, 1, 0, 0, (0, expires_at, 0))

    def _index_records(self, number: int, records: bytes) -> None:
        """Call this when a page has got records."""
        buckets, suffix = self._buckets, number.to_bytes(_PAGE_NUMBER_BYTES)
        for at in range(_DIGEST_OFFSET, len(records), _RECORD_BYTES):
            entry = records[at : at + _DIGEST_PREFIX_BYTES] + suffix
            bucket = buckets.get(key := _bucket_of(entry), b"")
            if _find_last(bucket, entry, len(bucket), 0, len(entry)) < 0:
                buckets[key] = bucket + entry

    def _unindex_records(self, number: int, records: bytes) -> None:
        """Call this when a page has lost records."""
        buckets, page, suffix = (
            self._buckets,
            self.pages.get(number, b""),
            number.to_bytes(_PAGE_NUMBER_BYTES),
        )
        tags = [
            records[at : at + _DIGEST_PREFIX_BYTES]
            for at in range(_DIGEST_OFFSET, len(records), _RECORD_BYTES)
        ]
        for tag in dict.fromkeys(tags):
            if _find_last(page, tag, len(page), _DIGEST_OFFSET, _RECORD_BYTES) < 0:
                bucket, entry = buckets[key := _bucket_of(tag)], tag + suffix
                at = _find_last(bucket, entry, len(bucket), 0, len(entry))
                buckets[key] = bucket[:at] + bucket[at + len(entry) :]
                if not buckets[key]:
                    del buckets[key]

    # --- by place ---

    def put(self, run: Run, record: int, digest: bytes) -> None:
        """Give a message of a run its id. It must have none."""
        self._insert(_RECORD.pack(run[LOG_INDEX], run[OFFSET], record, digest, expiry_of(run)))

    def update_expiry(self, run: Run) -> None:
        """Call this when a run has got another time of expiry."""
        for *place, digest, was in _RECORD.iter_unpack(self.remove(run)):
            self._insert(_RECORD.pack(*place, digest, was if was == _SUSPENDED else expiry_of(run)))

    def replace(self, run: Run, digests: Iterable[bytes]) -> None:
        """Give the messages of a run these ids, as far as they are not empty. A suspended record stays as it is."""
        removed = _RECORD.iter_unpack(self.remove(run))
        suspended = {fields[FIRST]: fields for fields in removed if fields[-1] == _SUSPENDED}
        for at, digest in enumerate(digests, run[FIRST]):
            if at in suspended:
                self._insert(_RECORD.pack(*suspended[at]))
            elif digest:
                self.put(run, at, digest)

    def _insert(self, record: bytes) -> None:
        place = record[:_DIGEST_OFFSET]
        self.count += 1
        self.suspended_count += _count_suspended(record)
        if not self.pages:
            self._add_page(0, record)
            return
        if (position := bisect_right(self._page_lower_bounds, place) - 1) < 0:
            position, self._page_lower_bounds[0] = 0, place
        page = self.pages[number := self._page_numbers[position]]
        at = _bytes_before(page, place)
        if at >= PAGE_RECORDS * _RECORD_BYTES:
            self._add_page(position + 1, record)
            return
        page = self.pages[number] = page[:at] + record + page[at:]
        self._index_records(number, record)
        if len(page) > PAGE_RECORDS * _RECORD_BYTES:
            half = PAGE_RECORDS // 2 * _RECORD_BYTES
            self.pages[number] = page[:half]
            self._unindex_records(number, page[half:])
            self._add_page(position + 1, page[half:])

    def _add_page(self, position: int, page: bytes) -> None:
        number, self._next_page_number = self._next_page_number, self._next_page_number + 1
        self.pages[number] = page
        self._page_numbers.insert(position, number)
        self._page_lower_bounds.insert(position, page[:_DIGEST_OFFSET])
        self._index_records(number, page)

    def remove(self, run: Run) -> bytes:
        """Remove and return the records of a run's messages, as far as they have any."""
        removed = b""
        for position, start, stop in self._find_records(run):
            page = self.pages[number := self._page_numbers[position]]
            self.pages[number], removed = page[:start] + page[stop:], page[start:stop] + removed
            self._unindex_records(number, page[start:stop])
            if not self.pages[number]:
                del self.pages[number], self._page_numbers[position], self._page_lower_bounds[position]
        self.count -= len(removed) // _RECORD_BYTES
        self.suspended_count -= _count_suspended(removed)
        if removed and not self.count:
            self._clear()  # an emptied dict keeps its memory
        return removed

    def _set_suspended(self, run: Run, *, is_suspended: bool) -> None:
        new_time = _SUSPENDED if is_suspended else expiry_of(run)
        for position, start, stop in self._find_records(run):
            page = self.pages[number := self._page_numbers[position]]
            old = page[start:stop]
            new = b"".join(
                [
                    _RECORD.pack(*place, digest, time)
                    if (time == _SUSPENDED) == is_suspended
                    else _RECORD.pack(*place, digest.translate(_COMPLEMENT), new_time)
                    for *place, digest, time in _RECORD.iter_unpack(old)
                ]
            )
            if new != old:
                self.pages[number] = page[:start] + new + page[stop:]
                self._unindex_records(number, old)
                self._index_records(number, new)
                self.suspended_count += _count_suspended(new) - _count_suspended(old)

    def _find_records(self, run: Run) -> Iterator[tuple[int, int, int]]:
        """Yield the position of each page with records of a run, the last first, and where they start and stop."""
        low = _LOG_PLACE_LAYOUT.pack(*run[:COUNT])
        high = _LOG_PLACE_LAYOUT.pack(run[LOG_INDEX], run[OFFSET], run[FIRST] + run[COUNT])
        floors = self._page_lower_bounds
        for position in reversed(range(max(bisect_right(floors, low) - 1, 0), bisect_left(floors, high))):
            page = self.pages[self._page_numbers[position]]
            start, stop = _bytes_before(page, low), _bytes_before(page, high)
            if start < stop:
                yield position, start, stop

    # --- exits ---

    def free(self, count: int, runs: Sequence[Run], blocks: Sequence[bytes]) -> bool:
        """Call this for messages that leave. Returns whether a sweep must follow."""
        if not self.count:
            return False
        if blocks or count > FREED_AT_ONCE_MAX:
            self.unswept_runs += runs
            self.unswept_blocks += blocks
            return True
        for run in runs:
            self.remove(run)
        return False

    def sweep(self) -> Steps[None]:
        """Remove the records of the messages that have left."""
        runs, blocks, self.unswept_runs, self.unswept_blocks = self.unswept_runs, self.unswept_blocks, [], []
        for run in _split_into_steps(runs, blocks):
            self.remove(run)
            yield

    def sweep_suspensions(self) -> Steps[None]:
        suspensions, self.unswept_suspensions = self.unswept_suspensions, []
        for runs, blocks, is_suspended in suspensions:
            for part in _split_into_steps(runs, blocks):
                self._set_suspended(part, is_suspended=is_suspended)
                yield

    def keep_only(self, runs: Iterable[Run], blocks: Iterable[bytes]) -> Steps[None]:
        """Like `sweep`, given the messages that have stayed. Its time depends on these alone."""
        kept = []
        for run in _split_into_steps(runs, blocks):
            kept.append(self.remove(run))
            yield
        self.unswept_runs, self.unswept_blocks = [], []
        self._clear()
        for records in kept:
            for at in range(0, len(records), _RECORD_BYTES):
                self._insert(records[at : at + _RECORD_BYTES])
            yield

    # --- rows ---

    def restore(self, pages: Mapping[int, bytes]) -> Steps[None]:
        for number, page in pages.items():
            self.put_row(number, page)
            yield
        self.sort_pages()

    def put_row(self, number: int, page: bytes | None) -> None:
        """Add, replace or delete a page. The invariant holds again after `sort_pages`."""
        if page and len(page) % _RECORD_BYTES:
            raise ValueError(f"a row of {len(page)} bytes is not a page of unique ids")
        old = self.pages.pop(number, b"")
        self._unindex_records(number, old)
        self.suspended_count += _count_suspended(page or b"") - _count_suspended(old)
        if page:
            self.pages[number] = page
            self._index_records(number, page)

    def sort_pages(self) -> None:
        pages = self.pages
        self._page_numbers = sorted(pages, key=pages.__getitem__)
        self._page_lower_bounds = [pages[number][:_DIGEST_OFFSET] for number in self._page_numbers]
        self._next_page_number = max(pages, default=-1) + 1
        self.count = sum(map(len, pages.values())) // _RECORD_BYTES

    def all_records(self) -> bytes:
        """They are equal on all replicas."""
        return b"".join([self.pages[number] for number in self._page_numbers])


def translated_page(page: bytes, translate: Callable[[Run], Run]) -> bytes:
    """The page with the places that its messages have in another shard. A move keeps their order."""
    return b"".join(
        [
            _RECORD.pack(
                *translate((index, offset, record, 1, 0, 0, PLAIN_TRAITS))[:COUNT], digest, expires_at
            )
            for index, offset, record, digest, expires_at in _RECORD.iter_unpack(page)
        ]
    )


def _count_suspended(records: bytes) -> int:
    return records[_EXPIRY_OFFSET::_RECORD_BYTES].count(0xFF)


def _bucket_of(tag: bytes) -> int:
    """One of 16,384. With a million ids, a lookup then searches 600 bytes."""
    return tag[0] << 6 | tag[1] >> 2


def _find_last(data: bytes, field: bytes, end: int, field_at: int, size_bytes: int) -> int:
    """Where a field is last before `end`, in records of a fixed size. -1: it is nowhere."""
    at = data.rfind(field, 0, end)
    while at >= 0 and at % size_bytes != field_at:
        at = data.rfind(field, 0, at + len(field) - 1)
    return at


def _bytes_before(page: bytes, place: bytes) -> int:
    """Of the records with lower places."""
    if page >= place:
        return 0
    if page[-_RECORD_BYTES:] < place:
        return len(page)
    starts = range(0, len(page), _RECORD_BYTES)
    return _RECORD_BYTES * bisect_left(starts, place, key=lambda at: page[at : at + _DIGEST_OFFSET])


def _split_into_steps(runs: Iterable[Run], blocks: Iterable[bytes]) -> Iterator[Run]:
    """In parts that are one step each."""
    for index, offset, first, count, *_, traits in chain(
        runs, chain.from_iterable(map(packed.unpack, blocks))
    ):
        for at in range(first, first + count, FREED_AT_ONCE_MAX):
            yield (index, offset, at, min(first + count - at, FREED_AT_ONCE_MAX), 0, 0, traits)
