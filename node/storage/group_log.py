"""The log of one group as its Raft core reads it: LMDB, with an overlay of the writes that are not flushed yet.

Positions and terms are in memory. Entries come from the cache, from the journal or from LMDB. A write is numbered
within its group when it is noted, settled when it is durable, and flushed when LMDB has it. The overlay shows its
effect until it is flushed. Once it is settled, only the locations of its entries stay in memory.
"""

import heapq
import sys
from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property, partial
from heapq import merge
from io import BytesIO
from itertools import groupby, islice
from time import perf_counter
from typing import Any

import lmdb

from cluster.interfaces import DELETE_ALL_ROWS, BeyondLogEnd, Compacted, GroupWrite, LentEntry, ReadPending
from cluster.packed_rows import NOT_STAGED, unpack_rows
from cluster.repair.terms import EntryInDoubt, infer_terms
from cluster.types import Configuration, Entry, EntryKind, HardState, SnapshotMeta, UncachedEntry
from node.storage.checksum import Buffer
from node.storage.entry_cache import EntryCache
from node.storage.environment import Environment
from node.storage.errors import CorruptRow, as_store_error, damaged
from node.storage.journal.record import READ_CHUNK_BYTES, Journaled, RowLocation
from node.storage.lmdb import schema
from node.storage.prefetcher import Prefetcher

ROW_BATCH_BYTES = 64 << 10
"""A node that starts has no room for all rows of a group beside the state that it makes of them."""
PAGE_FAULT_S_MIN = 30e-6
"""A quicker read has not waited for a disk. To ask the kernel takes longer than to read the clock."""
KEYS_PER_BATCH = 64
"""Keys that are listed at once. With small rows, every few of them are on another page of the disk."""

_HOLLOW = int(EntryKind.HOLLOW)
INDEXED_ROWS_MAX = 4096
"""More rows of one write are indexed only when one is read. LMDB mostly has them by then."""

Overlay = dict[int, tuple[int, Entry | RowLocation]]
"""Entries that LMDB lacks, by index: the number of the write, and the entry, or its location once it is durable."""


@dataclass(slots=True)
class Loan:
    """`cluster.interfaces.EntryLoan`. Its transaction keeps LMDB from reusing the pages."""

    txn: Any
    cache: EntryCache
    group: int
    entries: dict[int, LentEntry]

    def keep(self, index: int) -> Entry:
        term, kind, ts, _, pieces = self.entries[index]
        entry = Entry(index, term, kind, ts, b"".join(pieces))
        self.cache.put_durable(self.group, entry)
        return entry

    def close(self) -> None:
        self.txn.abort()


class GroupLog:
    """`cluster.interfaces.LogView` of one group.

    `cache` has the recent entries of all groups, and `warm` those that were lately read back from the disk.
    `first` is the state of a group that LMDB does not have yet.
    """

    def __init__(
        self,
        environment: Environment,
        group: int,
        cache: EntryCache,
        warm: EntryCache,
        first: tuple[HardState, SnapshotMeta] | None = None,
    ) -> None:
        self._environment = environment
        self._group = group
        self._cache = cache
        self._read_cache = warm
        self._hard_state = HardState(0, 0, 0)
        self._snapshot = SnapshotMeta(0, 0, 0, Configuration(()), 0)
        # _terms[i] is the term of all entries from _term_starts[i] to the next start. _term_starts[0] is the last
        # compacted index.
        self._term_starts: list[int] = [0]
        self._terms: list[int] = [0]
        self._last = 0
        self._noted_writes = self._settled_writes = self._flushed_writes = 0
        # (write, first index whose rows in LMDB no longer count).
        self._unflushed_truncations: deque[tuple[int, int]] = deque()
        self._install_write_number = 0  # the write that replaces all rows of the snapshot; 0: none is pending
        self._staged = NOT_STAGED  # the blocks that have the rows of that write
        self._delete_write_number = 0  # the same for the write that deletes all rows beside the log
        self._unindexed_rows: list[tuple[int, Iterable[tuple[bytes, bytes | None]]]] = []  # by write
        self._unflushed_rows: dict[bytes, tuple[int, bytes | None]] = {}
        # Bounds of their numbers: they can be too many to look at.
        self._oldest_rows_write = self._newest_rows_write = 0
        self._unflushed: Overlay = {}
        self._unflushed_live: Overlay = {}  # the same for rows beside the log
        self._journal_bytes: int | None = 0  # None: locations have gone since they were counted
        if first is None:
            self._load()
        else:
            self._hard_state, self._snapshot = first
            # Until its first write is noted.
            self._install_write_number = self._delete_write_number = sys.maxsize

    @cached_property
    def _log(self) -> Any:
        """The table in LMDB. It may be missing while `_is_deleted`."""
        return self._environment.log(self._group)

    # -- LogView ---------------------------------------------------------------------------------------

    def initial_state(self) -> tuple[HardState, Configuration]:
        return self._hard_state, self._snapshot.configuration

    def first_index(self) -> int:
        return self._term_starts[0] + 1

    def last_index(self) -> int:
        return self._last

    def term(self, index: int) -> int:
        """Term of an entry, or of the last compacted one. Raises Compacted, BeyondLogEnd."""
        if index > self._last:
            raise BeyondLogEnd(index)
        at = bisect_right(self._term_starts, index) - 1
        if at < 0:
            raise Compacted(index)
        return self._terms[at]

    def entries(self, lo: int, hi: int, bytes_max: int) -> list[Entry]:
        """Entries lo..hi-1; at least one, then as many as fit in bytes_max.

        Raises:
            Compacted, BeyondLogEnd, CorruptRow
        """
        if lo <= self._term_starts[0]:
            raise Compacted(lo)
        if hi > self._last + 1:
            raise BeyondLogEnd(hi - 1)
        entries: list[Entry] = []
        size = 0
        for index in range(lo, hi):
            if size > bytes_max:  # the next one may be large too, and would be read in vain
                break
            entry = self._cache.get(self._group, index) or self._read_cache.get(self._group, index)
            if entry is None or entry.kind == _HOLLOW:  # a peer's hollow copy serves only deliveries
                entry = self._read_log(index)
                if entry is None or entry.term != self.term(index) or entry.kind == _HOLLOW:
                    raise CorruptRow(self._group, index, "log row")
            size += len(entry.data)
            if entries and size > bytes_max:
                break
            entries.append(entry)
        return entries

    def snapshot_meta(self) -> SnapshotMeta:
        return self._snapshot

    @property
    def committed(self) -> int:
        """The last entry that the store knows to be committed."""
        return max(self._hard_state.commit, self._snapshot.index)

    # -- rows above and below the snapshot, and the snapshot ------------------------------------------

    def entry(self, index: int, prefetcher: Prefetcher | None = None) -> Entry:
        """The entry whose row is stored under this index. Raises KeyError, CorruptRow; a prefetcher ReadPending."""
        group = self._group
        entry = self._cache.get(group, index) or self._read_cache.get(group, index)
        if entry is not None:
            return entry
        is_nowait = prefetcher is not None
        if index in self._unflushed or index in self._unflushed_live:
            prefetcher = None
        elif prefetcher is not None and prefetcher.is_cold:
            prefetcher.admit(group, index)
        entry = (
            self._read_overlay(self._unflushed_live, index)
            or self._read_log(index, prefetcher)
            or self._read_live(index, prefetcher)
        )
        if entry is None:
            raise KeyError(f"group {group} index {index}: no row")
        self._read_cache.put_durable(group, entry)
        return tuple.__new__(UncachedEntry, entry) if is_nowait else entry

    def lend(self, indexes: Iterable[int], bytes_max: int, prefetcher: Prefetcher) -> Loan | None:
        """See `LogStore.lend_entries`."""
        group, loan = self._group, None
        rows: dict[int, list[memoryview]] = {}
        # `entry` meets each of these errors again, and deals with it.
        with suppress(ReadPending, lmdb.Error):
            for index in filter(self._is_only_in_lmdb, indexes):
                if prefetcher.is_cold:
                    prefetcher.admit(group, index)
                loan = loan or Loan(self._environment.lmdb.begin(buffers=True), self._read_cache, group, {})
                pieces = self._pieces_in(
                    loan.txn, self._log, index, partial(schema.log_key, index), prefetcher
                )
                if not pieces:
                    live, key = self._environment.tables[b"live"], partial(schema.live_key, group, index)
                    pieces = self._pieces_in(loan.txn, live, index, key, prefetcher)
                if not pieces:
                    break
                rows[index] = pieces
                bytes_max -= sum(map(len, pieces)) - schema.ENTRY_HEAD_BYTES
                if bytes_max <= 0:
                    break
        # In a loop of its own, because the data pushes everything else out of the processor's cache.
        if loan is not None:
            with suppress(CorruptRow):
                for index, pieces in rows.items():
                    loan.entries[index] = schema.lent_entry(group, index, pieces)
        return loan

    def _is_only_in_lmdb(self, index: int) -> bool:
        return not (
            self._cache.get(self._group, index)
            or self._read_cache.get(self._group, index)
            or index in self._unflushed
            or index in self._unflushed_live
            or self._is_deleted
            or self._is_truncated(index)
        )

    def unchecked_range(self, index: int, start: int, end: int, prefetcher: Prefetcher) -> bytes:
        """See `LogStore.unchecked_range`."""
        at, size = schema.ENTRY_HEAD_BYTES + start, end - start
        if noted := self._unflushed_live.get(index) or self._unflushed.get(index):
            item = noted[1]
            if isinstance(item, Entry):
                return item.data[start:end]
            return bytes(
                self._environment.journal.read(RowLocation(index, item.segment, item.offset + at, size))
            )
        if self._is_deleted:
            return b""
        if prefetcher.is_cold:
            prefetcher.admit(self._group, index, reads_ahead=False)
        data, live = b"", self._environment.tables[b"live"]
        number, at = divmod(at, schema.PIECE_BYTES_MAX)
        try:
            with self._environment.lmdb.begin(buffers=True) as txn:
                while missing := size - len(data):
                    began_s = perf_counter()
                    piece = txn.get(schema.log_key(index, number), db=self._log) or txn.get(
                        schema.live_key(self._group, index, number), db=live
                    )
                    if perf_counter() - began_s >= PAGE_FAULT_S_MIN:
                        prefetcher.check(self._group, index)
                    if piece is None:
                        break
                    data += piece[at : at + missing]
                    number, at = number + 1, 0
        except lmdb.Error as error:
            raise as_store_error(error, self._environment.path) from error
        return data

    def time(self, index: int) -> int:
        """The time of an entry. Only the head of its row is read. Raises KeyError, CorruptRow."""
        group = self._group
        entry = self._cache.get(group, index) or self._read_cache.get(group, index)
        if entry is not None:
            return entry.ts
        for table in (self._unflushed_live, self._unflushed):
            if index in table:
                item = table[index][1]
                if isinstance(item, Entry):
                    return item.ts
                head = self._environment.journal.read(item._replace(length=schema.ENTRY_HEAD_BYTES))
                return schema.entry_head(group, index, head).ts
        if self._is_deleted:
            raise KeyError(f"group {group} index {index}: no row")
        is_in_log = all(index < start for _, start in self._unflushed_truncations)
        with self._environment.reading() as txn:
            row = txn.get(schema.log_key(index), db=self._log) if is_in_log else None
            if row is None:
                row = txn.get(schema.live_key(group, index), db=self._environment.tables[b"live"])
            if row is None:
                raise KeyError(f"group {group} index {index}: no row")
            return schema.entry_head(group, index, row).ts

    def raw(self, index: int) -> bytes:
        """The bytes that are stored for an entry, not checked; empty if there are none."""
        for table in (self._unflushed_live, self._unflushed):
            if index in table and isinstance(location := table[index][1], RowLocation):
                return bytes(self._environment.journal.read(location))
        if self._is_deleted:
            return b""
        live = self._environment.tables[b"live"]
        with self._environment.reading() as txn:
            pieces = [*_pieces(txn, self._log, partial(schema.log_key, index))]
            return b"".join(pieces or _pieces(txn, live, partial(schema.live_key, self._group, index)))

    def stored_below(self, index: int, after: int = 0) -> Iterator[int]:
        """Indexes of the rows in (after, index], ascending. Rows whose trim is pending are among them."""
        # Listed first: a row may move from the overlay into a part of LMDB that is passed already.
        unflushed = sorted(
            [stored for stored in (*self._unflushed_live, *self._unflushed) if after < stored <= index]
        )
        return (stored for stored, _ in groupby(heapq.merge(self._flushed_indexes(after, index), unflushed)))

    def last_stored(self, index: int) -> int:
        found = [stored for stored in (*self._unflushed_live, *self._unflushed) if stored <= index]
        for is_log in () if self._is_deleted else (True, False):
            table, prefix, end = self._key_range_until(index, is_log=is_log)
            with self._environment.reading() as txn, txn.cursor(table) as cursor:
                has_row = cursor.prev() if cursor.set_range(end) else cursor.last()
                if has_row and cursor.key()[: len(prefix)] == prefix:
                    found.append(schema.split_log_key(cursor.key()[len(prefix) :])[0])
        return max(found, default=0)

    def _flushed_indexes(self, after: int, index: int) -> Iterator[int]:
        """There may be millions, so each page has its own transaction. It spans both tables: rows move between them."""
        while after < index and not self._is_deleted:
            found: list[tuple[int, int]] = []
            with self._environment.reading() as txn:
                for is_log in (True, False):
                    table, prefix, end = self._key_range_until(index, is_log=is_log)
                    with txn.cursor(table) as cursor:
                        found += islice(_first_pieces(cursor, prefix, after, end), KEYS_PER_BATCH)
            if not (found := sorted(found)[:KEYS_PER_BATCH]):
                return
            after = found[-1][0]
            yield from [stored for stored, piece in found if piece == 0]

    def _key_range_until(self, index: int, *, is_log: bool) -> tuple[Any, bytes, bytes]:
        """A table, the prefix of this group's keys in it, and the end of those that count, up to an index."""
        if is_log:
            return (
                self._log,
                b"",
                schema.log_key(min([index + 1, *[start for _, start in self._unflushed_truncations]])),
            )
        live = self._environment.tables[b"live"]
        return live, schema.group_prefix(self._group), schema.live_key(self._group, index + 1)

    def rows(self) -> Iterator[tuple[bytes, bytes]]:
        """The snapshot rows in key order, read a page at a time. Take all before the next write. Raises CorruptRow."""
        changed = self._changed_rows()
        newer = ((key, value) for key in sorted(changed) if (value := changed[key][1]) is not None)
        yield from merge(self._stored_rows_except(changed) if self._has_stored_rows else (), newer)

    @property
    def _has_stored_rows(self) -> bool:
        """False: all rows of the snapshot are in memory."""
        return bool(self._staged) or not self._install_write_number

    def _changed_rows(self) -> dict[bytes, tuple[int, bytes | None]]:
        """The rows that LMDB lacks."""
        while self._unindexed_rows:
            number, rows = self._unindexed_rows.pop()
            for key, value in dict(rows).items():
                if key not in self._unflushed_rows or self._unflushed_rows[key][0] < number:
                    self._unflushed_rows[key] = (number, value)
            self._oldest_rows_write = min(self._oldest_rows_write, number)
        return self._unflushed_rows

    def _stored_rows_except(self, changed: Container[bytes]) -> Iterator[tuple[bytes, bytes]]:
        key = None
        while True:
            page, key = self._read_page(key, ROW_BATCH_BYTES)
            yield from [row for row in page.items() if row[0] not in changed]
            if key is None:
                return

    def rows_after(self, key: bytes | None, bytes_max: int) -> list[tuple[bytes, bytes]]:
        """A page of `rows`, after `key` or from the first. It is empty only at the end. Raises CorruptRow."""
        while True:
            stored, last = self._read_page(key, bytes_max) if self._has_stored_rows else ({}, None)
            for changed, (_, value) in self._changed_rows().items():
                if (key is None or changed > key) and (last is None or changed <= last):
                    if value is None:
                        stored.pop(changed, None)
                    else:
                        stored[changed] = value
            if stored or last is None:
                return sorted(stored.items())
            key = last

    # -- writes ------------------------------------------------------------------------------------------

    def note(self, cache_number: int, write: GroupWrite) -> None:
        """Show a write to readers from now on. `cache_number` counts the writes of all groups."""
        number = self._noted_writes = self._noted_writes + 1
        if write.install is not None:
            self._note_install(number, write, write.install)
        if write.truncate_from is not None:
            self._truncate(number, write.truncate_from)
        for entry in write.entries:
            assert entry.index == self._last + 1, f"group {self._group}: {entry.index} after {self._last}"
            if entry.term != self._terms[-1]:
                self._term_starts.append(entry.index)
                self._terms.append(entry.term)
            self._last = entry.index
            self._unflushed[entry.index] = number, entry
            self._cache.put(self._group, entry, cache_number)
        if self._unflushed_live or write.live_rows or write.trims or write.replaced:
            self._journal_bytes = None
        if self._unflushed_live:
            # An unfinished snapshot may have left entries that a recovery has replaced.
            for entry in write.entries:
                self._unflushed_live.pop(entry.index, None)
        if write.hard_state is not None:
            self._hard_state = write.hard_state
        if write.checkpoint_rows:
            self._note_rows(number, write.checkpoint_rows)
        if write.compact_to is not None:
            self._compact(write.compact_to, write.compact_term)
        for index in (*write.trims, *write.replaced):
            self._cache.drop(self._group, index)
            self._read_cache.drop(self._group, index)
            self._unflushed.pop(index, None)
            self._unflushed_live.pop(index, None)
        for entry in write.live_rows:
            self._unflushed_live[entry.index] = number, entry

    def settle(self, journaled: Journaled) -> None:
        """The next noted write is durable. Its entries can be read from their locations."""
        number = self._settled_writes = self._settled_writes + 1
        for table, locations in (
            (self._unflushed, journaled.entries),
            (self._unflushed_live, journaled.live_rows),
        ):
            for location in locations:
                # The entry may have been overwritten or trimmed meanwhile.
                if location.index in table and table[location.index][0] == number:
                    table[location.index] = number, location
                    if self._journal_bytes is not None:
                        self._journal_bytes += location.length
        self._snapshot = journaled.write.checkpoint or journaled.write.install or self._snapshot

    def flushed(self, count: int) -> None:
        """LMDB has the next `count` settled writes, and shows their effect."""
        number = self._flushed_writes = self._flushed_writes + count
        self._journal_bytes = None
        self._unflushed = _written_after(self._unflushed, number)
        self._unflushed_live = _written_after(self._unflushed_live, number)
        self._unindexed_rows = [each for each in self._unindexed_rows if each[0] > number]
        if number >= self._newest_rows_write:
            self._unflushed_rows = {}
        elif number >= self._oldest_rows_write:
            self._unflushed_rows = _written_after(self._unflushed_rows, number)
        while self._unflushed_truncations and self._unflushed_truncations[0][0] <= number:
            self._unflushed_truncations.popleft()
        if self._install_write_number <= number:
            self._install_write_number, self._staged = 0, NOT_STAGED
        if self._delete_write_number <= number:
            self._delete_write_number = 0

    def cached_entry(self, location: RowLocation) -> Entry | None:
        """The entry at this location of the journal, if it is in memory. Any thread may call this."""
        entry = self._cache.get(self._group, location.index)
        noted = self._unflushed.get(location.index)  # second, because `note` changes it first
        return entry if noted is not None and noted[1] is location else None

    @property
    def has_journaled_writes(self) -> bool:
        """Whether the journal has durable writes that LMDB lacks."""
        return self._settled_writes > self._flushed_writes

    @property
    def has_unflushed_deletion(self) -> bool:
        return bool(self._delete_write_number)

    @property
    def _is_deleted(self) -> bool:
        """Whether the entries that LMDB has are those of a deleted replica."""
        return bool(self._delete_write_number) or self._group in self._environment.deleted

    def journal_bytes(self) -> int:
        """Bytes of entries that are in the journal and not in LMDB."""
        if self._journal_bytes is None:
            kept = (*self._unflushed.values(), *self._unflushed_live.values())
            self._journal_bytes = sum([item.length for _, item in kept if isinstance(item, RowLocation)])
        return self._journal_bytes

    def _note_install(self, number: int, write: GroupWrite, meta: SnapshotMeta) -> None:
        # Applied rows stay here and in LMDB. They are the same on all members, so the live ones were not sent again.
        if not meta.index:
            self._delete_write_number, self._unflushed, self._unflushed_live, self._last = number, {}, {}, 0
            self._cache.drop_group(self._group)
            self._read_cache.drop_group(self._group)
        self._truncate(number, min(write.install_applied, meta.index) + 1)
        self._term_starts, self._terms, self._last = [meta.index], [meta.term], meta.index
        self._install_write_number, self._staged = number, write.install_staged
        self._unflushed_rows, self._unindexed_rows = {}, [(number, write.install_rows)]
        self._oldest_rows_write = self._newest_rows_write = number

    def _note_rows(self, number: int, rows: Sequence[tuple[bytes, bytes | None]]) -> None:
        if rows[0] == DELETE_ALL_ROWS:
            self._install_write_number, self._unflushed_rows, self._unindexed_rows = number, {}, []
            self._staged = NOT_STAGED
        self._oldest_rows_write, self._newest_rows_write = (
            self._oldest_rows_write if self._unflushed_rows else number,
            number,
        )
        if len(rows) > INDEXED_ROWS_MAX:
            self._unindexed_rows.append((number, rows))
        else:
            for key, value in rows:
                self._unflushed_rows[key] = (number, value)

    def _truncate(self, number: int, start: int) -> None:
        self._journal_bytes = None
        for index in range(start, self._last + 1):
            self._cache.drop(self._group, index)
            self._read_cache.drop(self._group, index)
            self._unflushed.pop(index, None)
        self._unflushed_truncations.append((number, start))
        while len(self._term_starts) > 1 and self._term_starts[-1] >= start:
            self._term_starts.pop()
            self._terms.pop()
        self._last = min(self._last, start - 1)

    def _compact(self, index: int, term: int) -> None:
        if index <= self._term_starts[0]:
            return
        assert term == self.term(index), (
            f"group {self._group}: {index} has term {self.term(index)}, not {term}"
        )
        above = bisect_right(self._term_starts, index)
        self._term_starts = [index, *self._term_starts[above:]]
        self._terms = [term, *self._terms[above:]]

    # -- the disk ----------------------------------------------------------------------------------------

    def _load(self) -> None:
        group = self._group
        kinds = (schema.HARD, schema.SNAPSHOT, schema.COMPACTED)
        with self._environment.reading() as txn:
            table = self._environment.tables[b"groups"]
            rows = [bytes(txn.get(schema.group_key(group, kind), default=b"", db=table)) for kind in kinds]
        self._hard_state = schema.decode_hard_state(group, rows[0])
        self._snapshot = schema.decode_snapshot(group, rows[1])
        compacted, term = schema.decode_compacted(group, rows[2])
        self._term_starts, self._terms, self._last = [compacted], [term], compacted
        self._load_terms()
        if self._last < self.committed:
            # A replica that lost committed entries must not vote as if it had never had them.
            path = self._environment.path
            raise damaged(path, f"the log of group {group} ends at {self._last}, before what was committed")

    def _load_terms(self) -> None:
        """Read only the terms of the rows.

        The checksums of a few rows are checked: at each change of the term, and at the end. A wrong term at any other
        place would be a change, too.
        """
        with self._environment.reading() as txn, txn.cursor(self._log) as cursor:
            more = cursor.set_range(schema.log_key(self._last + 1))
            while more:
                index, piece = schema.split_log_key(cursor.key())
                if piece == 0:
                    if index != self._last + 1:
                        gap = f"the log of group {self._group} has a gap between {self._last} and {index}"
                        raise damaged(self._environment.path, gap)
                    term = schema.entry_head(self._group, index, cursor.value()).term
                    if term != self._terms[-1]:
                        self._term_starts.append(index)
                        self._terms.append(term)
                    self._last = index
                more = cursor.next()
        compacted = self._term_starts[0]
        try:
            for index in {
                self._last,
                *self._term_starts[1:],
                *(start - 1 for start in self._term_starts[1:]),
            }:
                if index > compacted:
                    self._read(index)
        except CorruptRow:
            self._prove_terms()

    def _prove_terms(self) -> None:
        """Take the terms from intact rows only. Raises CorruptRow if that leaves one in doubt."""
        try:
            starts = infer_terms(
                map(self._intact_term, range(self.first_index(), self._last + 1)),
                compacted=(self._term_starts[0], self._terms[0]),
                committed=self.committed,
                current_term=self._hard_state.term,
            )
        except EntryInDoubt as doubt:
            raise CorruptRow(self._group, doubt.index, "log row") from doubt
        self._term_starts, self._terms = [index for index, _ in starts], [term for _, term in starts]

    def _intact_term(self, index: int) -> int | None:
        try:
            entry = self._read_log(index) if index <= self.committed else self._read(index)
        except CorruptRow:
            return None
        if entry is None:
            raise CorruptRow(self._group, index, "log row")
        return entry.term

    def _read_overlay(self, table: Overlay, index: int) -> Entry | None:
        if index not in table:
            return None
        item = table[index][1]
        if isinstance(item, Entry):
            return item
        read = self._environment.journal.read
        if item.length <= READ_CHUNK_BYTES:
            return schema.decode_entry(self._group, index, [read(item)])
        head_bytes = schema.ENTRY_HEAD_BYTES
        # The buffer is filled in place, and `getvalue` copies nothing.
        data = BytesIO(bytes(item.length - head_bytes))
        data.writelines(map(read, item.portions(head_bytes)))
        return schema.checked_entry(
            self._group, index, read(item._replace(length=head_bytes)), data.getvalue()
        )

    def _read_log(self, index: int, prefetcher: Prefetcher | None = None) -> Entry | None:
        """The entry in the log. A copy beside the log replaces a damaged row. Raises CorruptRow if there is none."""
        try:
            entry = self._read_overlay(self._unflushed, index)
            if entry is None and not self._is_truncated(index):
                entry = self._read(index, prefetcher)
        except CorruptRow:
            entry = self._read_overlay(self._unflushed_live, index) or self._read_live(index)
            if entry is None:
                raise
        return entry

    def _is_truncated(self, index: int) -> bool:
        """Whether LMDB's row in the log no longer counts."""
        truncations = self._unflushed_truncations
        return any(index >= start for _, start in truncations) if truncations else False

    def _read(self, index: int, prefetcher: Prefetcher | None = None) -> Entry | None:
        return self._read_pieces(self._log, index, partial(schema.log_key, index), prefetcher)

    def _read_live(self, index: int, prefetcher: Prefetcher | None = None) -> Entry | None:
        table = self._environment.tables[b"live"]
        return self._read_pieces(table, index, partial(schema.live_key, self._group, index), prefetcher)

    def _read_pieces(
        self, table: Any, index: int, key: Callable[[int], bytes], prefetcher: Prefetcher | None
    ) -> Entry | None:
        if self._is_deleted:
            return None
        try:  # without `Environment.reading`, which takes a tenth of a small read
            with self._environment.lmdb.begin(buffers=True) as txn:
                pieces = self._pieces_in(txn, table, index, key, prefetcher)
                return schema.decode_entry(self._group, index, pieces) if pieces else None
        except lmdb.Error as error:
            raise as_store_error(error, self._environment.path) from error

    def _pieces_in(
        self, txn: Any, table: Any, index: int, key: Callable[[int], bytes], prefetcher: Prefetcher | None
    ) -> list[memoryview]:
        pieces: list[memoryview] = []
        while not pieces or len(pieces[-1]) == schema.PIECE_BYTES_MAX:
            began_s = perf_counter()
            piece = txn.get(key(len(pieces)), db=table)  # it touches all pages of the piece
            if perf_counter() - began_s >= PAGE_FAULT_S_MIN and prefetcher is not None:
                prefetcher.check(self._group, index)
            if piece is None:
                break
            pieces.append(piece)
        return pieces

    def _read_page(self, after: bytes | None, bytes_max: int) -> tuple[dict[bytes, bytes], bytes | None]:
        """Like `_read_rows`, also for rows that are still staged."""
        if self._staged:
            with suppress(KeyError):  # the flusher deletes the blocks only after it has put all their rows
                return self._read_staged_rows(after)
        return self._read_rows(after, bytes_max)

    def _read_staged_rows(self, after: bytes | None) -> tuple[dict[bytes, bytes], bytes | None]:
        """The rest of one block. Raises KeyError if a block has gone."""
        begun = 0 if after is None else bisect_right(self._staged, after, key=self._first_staged_key)
        for index in self._staged[max(begun - 1, 0) :]:
            rows = unpack_rows(self._staged_block(index))
            if page := {key: value for key, value in rows if after is None or key > after}:
                return page, next(reversed(page))
        return {}, None

    def _first_staged_key(self, index: int) -> bytes:
        return next(unpack_rows(self._staged_block(index)))[0]

    def _staged_block(self, index: int) -> bytes:
        entry = self._read_overlay(self._unflushed_live, index) or self._read_live(index)
        if entry is None:
            raise KeyError(index)
        return entry.data

    def _read_rows(self, after: bytes | None, bytes_max: int) -> tuple[dict[bytes, bytes], bytes | None]:
        """The rows in LMDB after a key, and the last key of this page; None if the page reaches the end."""
        rows: dict[bytes, bytes] = {}
        prefix = schema.group_prefix(self._group)
        with (
            self._environment.reading() as txn,
            txn.cursor(self._environment.tables[b"rows"]) as cursor,
        ):
            start = prefix if after is None else prefix + after + b"\0"
            if cursor.prev() if cursor.set_range(start) else cursor.last():
                self._check_neighbour(txn, cursor)
            more = cursor.set_range(start)
            while more and (stored_key := bytes(cursor.key())).startswith(prefix):
                key, first = stored_key[len(prefix) :], cursor.value()
                if (value := schema.decode_short_row(stored_key, first)) is None:
                    value = self._decode_row(txn, key, first)
                rows[key] = value
                bytes_max -= len(key) + len(value)
                if bytes_max <= 0:
                    return rows, key
                more = cursor.next()
            if more:
                self._check_neighbour(txn, cursor)
        return rows, None

    def _check_neighbour(self, txn: Any, cursor: Any) -> None:
        """A row whose key has changed to another group would end this group's rows early, with no wrong checksum."""
        prefix, stored_key = schema.group_prefix(self._group), bytes(cursor.key())
        if stored_key.startswith(prefix):
            return
        try:
            self._decode_row(txn, stored_key[len(prefix) :], cursor.value())
        except CorruptRow:
            return  # it is not of this group
        raise CorruptRow(self._group, None, "key of a row of the snapshot")

    def _decode_row(self, txn: Any, key: bytes, first: Buffer) -> bytes:
        count = schema.row_piece_count(schema.row_length(self._group, first))
        pieces = self._environment.tables[b"row_pieces"]
        further = _continuation_pieces(txn, pieces, partial(schema.row_piece_key, self._group, key), count)
        return schema.decode_row(self._group, key, [first, *further])


def _written_after[RowKey, Value](
    table: Mapping[RowKey, tuple[int, Value]], number: int
) -> dict[RowKey, tuple[int, Value]]:
    """The part of a table that comes from later writes."""
    return {key: item for key, item in table.items() if item[0] > number}


def _pieces(txn: Any, table: Any, key: Callable[[int], bytes]) -> Iterator[Buffer]:
    """All pieces of a row, whatever length its head names."""
    piece = 0
    while (value := txn.get(key(piece), db=table)) is not None:
        yield value
        piece += 1


def _continuation_pieces(txn: Any, table: Any, key: Callable[[int], bytes], count: int) -> Iterator[Buffer]:
    """The pieces of a row after the first one. If the row is damaged, `count` may be wrong."""
    for piece in range(1, count):
        value = txn.get(key(piece), db=table)
        if value is None:
            return
        yield value


def _first_pieces(cursor: Any, prefix: bytes, after: int, end: bytes) -> Iterator[tuple[int, int]]:
    """The index of each row above `after`, with the number of its first piece.

    It seeks past the other pieces: at each key, LMDB reads a page of the value, which may have to come from the disk.
    """
    while cursor.set_range(start := prefix + schema.log_key(after + 1)):
        if not start <= (key := bytes(cursor.key())) < end:
            return
        after, piece = schema.split_log_key(key[len(prefix) :])
        yield after, piece
