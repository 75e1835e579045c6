"""The ids of the messages in a queue with x-message-deduplication.

Each such message has a record: its place in the log, the digest of its id, and its time of expiry. Records are sorted
by place and cut into pages, which are also the rows of the store. A hash index leads from a digest to its pages.

Replicas may cut the same records into different pages. Several records may have one digest: those of expired messages,
and those of messages that are older than the argument.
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
from node.broker.queues.state.runs import COUNT, FIRST, LOG_INDEX, OFFSET, PLAIN, Run, expiry_of
from node.sizes import NUMBER_BYTES, TEXT_BYTES, shallow_bytes

PAGE_RECORDS = 112
"""So many fit into one page of LMDB."""
FREED_AT_ONCE_MAX = 256
"""If more messages leave together, their records stay until `sweep`."""

_PLACE: Final = struct.Struct(">QII")
_RECORD: Final = struct.Struct(f">QII{DIGEST_BYTES}sQ")
_DIGEST_AT: Final = _PLACE.size
_RECORD_BYTES: Final = _RECORD.size
_TAG_BYTES: Final = 5
_NUMBER_BYTES: Final = 5
"""An entry of the index is a tag, which is the beginning of a digest, and the number of a page that has this tag."""


class UniqueIds:
    """Invariant: no page is empty, and `_numbers` and `_floors` list the pages in the order of their places.

    A page's floor is above all places of the page before it, and at most its own first place.

    Attributes:
        count: of the records.
        pages: by number.
        left_runs, left_blocks: messages that have left, and await `sweep`. There are none between two commands.
    """

    __slots__ = (
        "_buckets",
        "_floors",
        "_next_number",
        "_numbers",
        "count",
        "left_blocks",
        "left_runs",
        "pages",
    )

    def __init__(self) -> None:
        self.left_runs: list[Run] = []
        self.left_blocks: list[bytes] = []
        self._clear()

    def _clear(self) -> None:
        self.count = self._next_number = 0
        self.pages: dict[int, bytes] = {}
        self._numbers: list[int] = []
        self._floors: list[bytes] = []
        self._buckets: dict[int, bytes] = {}

    @property
    def index_bytes(self) -> int:
        """Its memory beside the pages."""
        tables = (self.pages, self._numbers, self._floors, self._buckets)
        objects_bytes = (TEXT_BYTES + NUMBER_BYTES) * (len(self._buckets) + len(self.pages))
        entries_bytes = sum(map(len, self._buckets.values()))
        return shallow_bytes(self) + sum(map(getsizeof, tables)) + objects_bytes + entries_bytes

    # --- by digest ---

    def holders(self, digest: bytes) -> Iterator[Run]:
        """Yield each message with this digest as a run, about the newest first. Of its traits it has the expiry."""
        tag = digest[:_TAG_BYTES]
        bucket = self._buckets.get(_bucket_of(tag), b"")
        entry_at = len(bucket)
        while (entry_at := _find_last(bucket, tag, entry_at, 0, _TAG_BYTES + _NUMBER_BYTES)) >= 0:
            number_at = entry_at + _TAG_BYTES
            page = self.pages[int.from_bytes(bucket[number_at : number_at + _NUMBER_BYTES])]
            at = len(page)
            while (at := _find_last(page, digest, at, _DIGEST_AT, _RECORD_BYTES)) >= 0:
                index, offset, record, _, expires_at = _RECORD.unpack_from(page, at - _DIGEST_AT)
                yield (index, offset, record, 1, 0, 0, (0, expires_at, 0))

    def _index(self, number: int, records: bytes) -> None:
        """Call this when a page has got records."""
        buckets, suffix = self._buckets, number.to_bytes(_NUMBER_BYTES)
        for at in range(_DIGEST_AT, len(records), _RECORD_BYTES):
            entry = records[at : at + _TAG_BYTES] + suffix
            bucket = buckets.get(key := _bucket_of(entry), b"")
            if _find_last(bucket, entry, len(bucket), 0, len(entry)) < 0:
                buckets[key] = bucket + entry

    def _unindex(self, number: int, records: bytes) -> None:
        """Call this when a page has lost records."""
        buckets, page, suffix = self._buckets, self.pages.get(number, b""), number.to_bytes(_NUMBER_BYTES)
        tags = [records[at : at + _TAG_BYTES] for at in range(_DIGEST_AT, len(records), _RECORD_BYTES)]
        for tag in dict.fromkeys(tags):
            if _find_last(page, tag, len(page), _DIGEST_AT, _RECORD_BYTES) < 0:
                bucket, entry = buckets[key := _bucket_of(tag)], tag + suffix
                at = _find_last(bucket, entry, len(bucket), 0, len(entry))
                buckets[key] = bucket[:at] + bucket[at + len(entry) :]
                if not buckets[key]:
                    del buckets[key]

    # --- by place ---

    def put(self, run: Run, record: int, digest: bytes) -> None:
        """Give a message of a run its id. It must have none."""
        self._insert(_RECORD.pack(run[LOG_INDEX], run[OFFSET], record, digest, expiry_of(run)))

    def retime(self, run: Run) -> None:
        """Call this when a run has got another time of expiry."""
        for _, _, record, digest, _ in _RECORD.iter_unpack(self.remove(run)):
            self.put(run, record, digest)

    def _insert(self, record: bytes) -> None:
        place = record[:_DIGEST_AT]
        self.count += 1
        if not self.pages:
            self._add_page(0, record)
            return
        if (position := bisect_right(self._floors, place) - 1) < 0:
            position, self._floors[0] = 0, place
        page = self.pages[number := self._numbers[position]]
        at = _bytes_before(page, place)
        if at >= PAGE_RECORDS * _RECORD_BYTES:
            self._add_page(position + 1, record)
            return
        page = self.pages[number] = page[:at] + record + page[at:]
        self._index(number, record)
        if len(page) > PAGE_RECORDS * _RECORD_BYTES:
            half = PAGE_RECORDS // 2 * _RECORD_BYTES
            self.pages[number] = page[:half]
            self._unindex(number, page[half:])
            self._add_page(position + 1, page[half:])

    def _add_page(self, position: int, page: bytes) -> None:
        number, self._next_number = self._next_number, self._next_number + 1
        self.pages[number] = page
        self._numbers.insert(position, number)
        self._floors.insert(position, page[:_DIGEST_AT])
        self._index(number, page)

    def remove(self, run: Run) -> bytes:
        """Remove and return the records of a run's messages, as far as they have any."""
        low = _PLACE.pack(*run[:COUNT])
        high = _PLACE.pack(run[LOG_INDEX], run[OFFSET], run[FIRST] + run[COUNT])
        floors, removed = self._floors, b""
        for position in reversed(range(max(bisect_right(floors, low) - 1, 0), bisect_left(floors, high))):
            page = self.pages[number := self._numbers[position]]
            start, stop = _bytes_before(page, low), _bytes_before(page, high)
            if start < stop:
                self.pages[number], removed = page[:start] + page[stop:], page[start:stop] + removed
                self._unindex(number, page[start:stop])
                if not self.pages[number]:
                    del self.pages[number], self._numbers[position], floors[position]
        self.count -= len(removed) // _RECORD_BYTES
        if removed and not self.count:
            self._clear()  # an emptied dict keeps its memory
        return removed

    # --- exits ---

    def free(self, count: int, runs: Sequence[Run], blocks: Sequence[bytes]) -> bool:
        """Call this for messages that leave. Returns whether a sweep must follow."""
        if not self.count:
            return False
        if blocks or count > FREED_AT_ONCE_MAX:
            self.left_runs += runs
            self.left_blocks += blocks
            return True
        for run in runs:
            self.remove(run)
        return False

    def sweep(self) -> Steps[None]:
        """Remove the records of the messages that have left."""
        runs, blocks, self.left_runs, self.left_blocks = self.left_runs, self.left_blocks, [], []
        for run in _short_runs(runs, blocks):
            self.remove(run)
            yield

    def keep_only(self, runs: Iterable[Run], blocks: Iterable[bytes]) -> Steps[None]:
        """Like `sweep`, given the messages that have stayed. Its time depends on these alone."""
        kept = []
        for run in _short_runs(runs, blocks):
            kept.append(self.remove(run))
            yield
        self.left_runs, self.left_blocks = [], []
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
        self._unindex(number, self.pages.pop(number, b""))
        if page:
            self.pages[number] = page
            self._index(number, page)

    def sort_pages(self) -> None:
        pages = self.pages
        self._numbers = sorted(pages, key=pages.__getitem__)
        self._floors = [pages[number][:_DIGEST_AT] for number in self._numbers]
        self._next_number = max(pages, default=-1) + 1
        self.count = sum(map(len, pages.values())) // _RECORD_BYTES

    def all_records(self) -> bytes:
        """They are equal on all replicas."""
        return b"".join([self.pages[number] for number in self._numbers])


def translated_page(page: bytes, translate: Callable[[Run], Run]) -> bytes:
    """The page with the places that its messages have in another shard. A move keeps their order."""
    return b"".join(
        [
            _RECORD.pack(*translate((index, offset, record, 1, 0, 0, PLAIN))[:COUNT], digest, expires_at)
            for index, offset, record, digest, expires_at in _RECORD.iter_unpack(page)
        ]
    )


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
    return _RECORD_BYTES * bisect_left(starts, place, key=lambda at: page[at : at + _DIGEST_AT])


def _short_runs(runs: Iterable[Run], blocks: Iterable[bytes]) -> Iterator[Run]:
    """Their places, in parts that are one step each."""
    for index, offset, first, count, *_ in chain(runs, chain.from_iterable(map(packed.unpack, blocks))):
        for at in range(first, first + count, FREED_AT_ONCE_MAX):
            yield (index, offset, at, min(first + count - at, FREED_AT_ONCE_MAX), 0, 0, PLAIN)
