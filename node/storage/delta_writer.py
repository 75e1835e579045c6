"""Writes deltas of the WAL into LMDB: during a replay, and on the flusher's thread, but never on the event loop."""

from array import array
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import accumulate, chain, takewhile
from typing import Any, NamedTuple, Protocol

from cluster.packed_rows import unpack_rows
from cluster.types import Configuration, Entry
from node.storage.checksum import Buffer
from node.storage.delta import Delta, GroupDelta, UnflushedDeltas
from node.storage.errors import CorruptRow, lacks_space
from node.storage.journal.record import READ_CHUNK_BYTES, RowLocation
from node.storage.live_sizes import LiveSizes
from node.storage.lmdb import schema

TRIMS_PER_TXN_MAX = 512
"""About so many rows are deleted in one transaction; each piece of a large entry counts. Deleting a cold one reads the
disk, while the journal may be waiting. And LMDB becomes slow when its list of freed pages needs thousands of pages."""
BATCH_TRIMS_MAX = 32
FINAL_TRIM_TXNS_MAX = 4
"""A stop or a start trims so many times `TRIMS_PER_TXN_MAX` entries. The groups find the other rows again."""
TRANSACTION_BYTES_MAX = 1 << 20
"""LMDB syncs a transaction at its end, and meanwhile an append to the journal waits at the disk. With 8 MiB it waited
5 to 7 ms, on a disk that writes 1 GiB a second."""


class Trims(NamedTuple):
    """Rows of one table that wait to be deleted. After a large deletion they are millions, so each takes 8 bytes.

    `is_live`: they are beside the log.
    """

    is_live: bool
    group: int
    packed: bytes

    @property
    def indexes(self) -> Sequence[int]:
        return array("Q", self.packed)


def batch_trims(group: int, indexes: Sequence[int], count_max: int, *, is_live: bool) -> Iterator[Trims]:
    for at in range(0, len(indexes), count_max):
        yield Trims(is_live, group, array("Q", indexes[at : at + count_max]).tobytes())


class FlushTarget(Protocol):
    """The LMDB of a data directory, of the present format (environment.py) or an earlier one (migration.py)."""

    lmdb: Any
    tables: dict[bytes, Any]
    live_sizes: LiveSizes
    deleted: frozenset[int]
    """Groups whose entries in LMDB are all of a deleted replica. They count no more, and go a few at a time."""

    @property
    def is_flushing(self) -> bool:
        """Whether LMDB has only a part of a delta."""

    def has_log(self, group: int) -> bool:
        """Whether the group is formed."""

    def form(self, group: int, configuration: Configuration, *, recovering: bool) -> None:
        """Create an empty group, in a transaction of its own."""

    def log(self, group: int) -> Any:
        """Handle of the log table of a group."""

    def put_deleted(self, txn: Any, groups: Iterable[int]) -> None:
        """Record in a transaction what `deleted` is after it."""

    def put_flushing(self, txn: Any) -> None:
        """Record in a transaction that a flush is incomplete."""

    def put_flushed(self, txn: Any, sequence: int) -> None:
        """Record in a transaction that the WAL is flushed up to this sequence."""


class DeltaWriter:
    """Turns deltas into LMDB rows, and queues the trims that exceed one transaction's share.

    The entries of a deleted replica go like trims: the journal, and so every group, waits while a delta is flushed.
    """

    def __init__(
        self,
        environment: FlushTarget,
        read: Callable[[RowLocation], Buffer],
        cached_entry: Callable[[int, RowLocation], Entry | None] = lambda _group, _location: None,
    ) -> None:
        """`read` returns the row at a location of the journal, and `cached_entry` its entry, if that is in memory."""
        self._environment = environment
        self._txn: Any = None
        self._bytes = 0  # bytes in the transaction
        self._is_retry = False  # LMDB has a part of the delta already
        self._is_atomic = False  # the delta must be one transaction
        self._read = read
        self._cached_entry = cached_entry
        self._tables = environment.tables
        self._live_sizes = environment.live_sizes
        self._trims: deque[Trims] = deque()
        self._deleted_groups = environment.deleted  # as of the open transaction

    @property
    def has_trims(self) -> bool:
        return bool(self._trims or self._environment.deleted)

    def flush_all(self, unflushed: UnflushedDeltas) -> None:
        """Flush all deltas into LMDB, and do some trims. If space is short, all trims go first.

        After an error it may be called again.
        """
        while unflushed:
            try:
                self._flush_oldest(unflushed)
            except Exception as error:
                if not lacks_space(error):
                    raise
                self.trim_early(unflushed.trims())
                self._flush_oldest(unflushed)
        self.drop_excess_trims()
        while self.has_trims:
            self.flush(None)

    def _flush_oldest(self, unflushed: UnflushedDeltas) -> None:
        delta = unflushed.take()
        try:
            self.flush(delta)
        except Exception:
            unflushed.put_back(delta)
            raise

    def drop_excess_trims(self) -> None:
        """Forget the trims that would delay a stop or a start."""
        self._trims = deque(self._first_trims(FINAL_TRIM_TXNS_MAX * TRIMS_PER_TXN_MAX))

    def _first_trims(self, count_max: int) -> list[Trims]:
        totals = accumulate(len(each.indexes) for each in self._trims)
        return [each for each, _ in zip(self._trims, takewhile(count_max.__ge__, totals), strict=False)]

    def trim_early(self, trims: Iterable[tuple[int, list[int]]]) -> None:
        """Delete rows, by (group, indexes), before the deltas that trim them: earlier deltas may need their space.

        The records of these trims are durable, so no start needs the rows any more.
        """
        stored = (trim for trim in trims if self._environment.has_log(trim[0]))
        early = (
            each
            for trim in stored
            for live in (False, True)
            for each in batch_trims(*trim, BATCH_TRIMS_MAX, is_live=live)
        )
        # An attempt that failed has left the same ones.
        self._trims = deque(dict.fromkeys((*self._trims, *early)))
        if not self.has_trims:
            return
        while self._trims or self._environment.deleted:
            self.flush(None)
        # LMDB uses the pages that a transaction has freed only after one more has changed something.
        with self._environment.lmdb.begin(write=True) as txn:
            self._environment.put_flushing(txn)

    def flush(self, delta: Delta | None) -> None:
        """Flush a delta into LMDB, if there is one, and do a limited number of trims.

        The delta takes several small transactions. The last one records the delta's sequence. If the process ends
        before that, the journal still has everything, and a replay flushes all of it again, over the rows that are
        there already. If the process ends before a trim is done, the group finds the row again when it starts.

        After an error the same delta may be flushed again.
        """
        self._is_retry, self._is_atomic = self._environment.is_flushing, False
        if delta is not None and (deleted := {gid for gid, each in delta.groups.items() if each.is_deleted}):
            self._create_added_groups(delta)
            # These trims would hit the rows of the next replica.
            self._trims = deque([trim for trim in self._trims if trim.group not in deleted])
        with self._writing():
            if delta is not None:
                for group, changes in delta.groups.items():
                    self._write_group(group, changes)
                self._environment.put_flushed(self._txn, delta.sequence)
            done = self._trim()
            if self._deleted_groups:
                self._purge_deleted_replica(min(self._deleted_groups))
        for _ in range(done):
            self._trims.popleft()

    def write_directly(self, delta: Delta, put_progress: Callable[[Any, int], None]) -> int:
        """Write a delta that the journal lacks, in one transaction, and queue its trims. Returns about its bytes."""
        self._is_retry, self._is_atomic = False, True
        with self._writing():
            for group, changes in delta.groups.items():
                self._write_group(group, changes)
            put_progress(self._txn, delta.sequence)
        return self._bytes

    @contextmanager
    def _writing(self) -> Iterator[None]:
        """Begin a transaction, and commit the one that is open at the end. An error takes the new trims back."""
        waiting, self._bytes, self._deleted_groups = len(self._trims), 0, self._environment.deleted
        self._live_sizes.begin()
        self._txn = self._environment.lmdb.begin(write=True)
        try:
            yield
            self._commit()
        except BaseException:
            self._txn.abort()
            while len(self._trims) > waiting:
                self._trims.pop()
            raise

    def _trim(self) -> int:
        """Do one transaction's share of the batches of trims. Returns their number."""
        done = rows = 0
        for each in self._trims:
            if rows >= TRIMS_PER_TXN_MAX:
                break
            table = self._tables[b"live"] if each.is_live else self._environment.log(each.group)
            with self._live_sizes.tracking_changes(self._txn, each.group):
                for index in each.indexes:
                    rows += self._delete_entry(table, each.group, index, live=each.is_live) or 1
            done += 1
        return done

    def _create_added_groups(self, delta: Delta) -> None:
        """A group that was added at run time begins like a deleted replica. The delta then replaces its state."""
        for group, changes in delta.groups.items():
            if changes.is_deleted and changes.snapshot is not None and not self._environment.has_log(group):
                self._environment.form(group, changes.snapshot.configuration, recovering=True)

    def _commit(self) -> None:
        if self._deleted_groups != self._environment.deleted:
            self._environment.put_deleted(self._txn, self._deleted_groups)
        with self._live_sizes.committing(self._txn):
            self._txn.commit()
        self._environment.deleted = self._deleted_groups

    def _count_bytes(self, size: int) -> None:
        """Count bytes that were put. At `TRANSACTION_BYTES_MAX`, commit and begin the next transaction."""
        self._bytes += size
        if self._bytes >= TRANSACTION_BYTES_MAX and not self._is_atomic:
            self._environment.put_flushing(self._txn)
            self._commit()
            self._txn = self._environment.lmdb.begin(write=True)
            self._bytes = 0

    def _write_group(self, group: int, changes: GroupDelta) -> None:
        log = self._environment.log(group)
        if changes.is_deleted:
            self._deleted_groups |= {group}
        while group in self._deleted_groups and (changes.entries or changes.live_rows):  # of the next replica
            self._purge_deleted_replica(group)
            self._count_bytes(TRANSACTION_BYTES_MAX)
        if changes.truncate_from is not None and group not in self._deleted_groups:
            _delete_from(self._txn, log, changes.truncate_from)
        if self._is_retry and changes.entries:
            _delete_from(self._txn, log, min(changes.entries))
        if changes.replaces_rows:
            self._delete_rows(group)
        for index, row in changes.entries.items():
            self._put_log_entry(log, group, index, row)
        if changes.hard_state is not None:
            self._put_group_state(group, schema.HARD, schema.encode_hard_state(group, changes.hard_state))
        if changes.snapshot is not None:
            self._put_group_state(group, schema.SNAPSHOT, schema.encode_snapshot(group, changes.snapshot))
        self._write_rows(group, changes)
        if changes.compacted is not None:
            self._put_group_state(group, schema.COMPACTED, schema.encode_compacted(group, *changes.compacted))
        self._trims += batch_trims(group, changes.trims, BATCH_TRIMS_MAX, is_live=False)
        if self._txn.stat(self._tables[b"live"])["entries"]:
            self._trims += batch_trims(group, changes.trims + changes.skipped, BATCH_TRIMS_MAX, is_live=True)
        for index, location in changes.live_rows.items():
            if index not in changes.staged:
                self._put_live_entry(group, index, location)
                self._count_bytes(location.length)
        self._trims += batch_trims(group, changes.replaced, BATCH_TRIMS_MAX, is_live=False)

    def _write_rows(self, group: int, changes: GroupDelta) -> None:
        for key, value in chain(
            changes.installed_rows, self._staged_rows(group, changes), changes.rows.items()
        ):
            delete_row(self._txn, self._tables, group, key)
            if value is not None:
                self._put_row(group, key, value)
                self._count_bytes(len(key) + len(value))

    def _staged_rows(self, group: int, changes: GroupDelta) -> Iterator[tuple[bytes, bytes]]:
        """One block is in memory at a time. Raises CorruptRow."""
        live = self._tables[b"live"]
        for index in changes.staged:
            pieces: list[Buffer] = []
            if index in changes.live_rows:
                pieces.append(self._read(changes.live_rows[index]))
            else:
                while piece := self._txn.get(schema.live_key(group, index, len(pieces)), db=live):
                    pieces.append(piece)
            if not pieces:
                raise CorruptRow(group, None, "staged block of a snapshot")
            yield from unpack_rows(schema.decode_entry(group, index, pieces).data)

    def _purge_deleted_replica(self, group: int) -> None:
        """Delete some entries of a deleted replica."""
        tables = ((self._environment.log(group), b""), (self._tables[b"live"], schema.group_prefix(group)))
        for table, prefix in tables:
            with self._live_sizes.tracking_changes(self._txn, group), self._txn.cursor(table) as cursor:
                more = cursor.set_range(prefix)
                for _ in range(TRIMS_PER_TXN_MAX):
                    if not (more and cursor.key() and cursor.key().startswith(prefix)):
                        break
                    more = cursor.delete()
                else:
                    return
        self._deleted_groups -= {group}

    def _put_group_state(self, group: int, kind: int, row: bytes) -> None:
        self._txn.put(schema.group_key(group, kind), row, db=self._tables[b"groups"])

    def _put_log_entry(self, log: Any, group: int, index: int, row: RowLocation | Entry) -> None:
        """A large entry takes several transactions: LMDB keeps their pages in memory. Readers go by the journal."""
        if isinstance(row, RowLocation):
            row = self._cached_entry(group, row) or row
        if isinstance(row, RowLocation):
            pieces, length = self._pieces(row), row.length
        else:
            pieces, length = schema.entry_pieces(group, row), schema.ENTRY_HEAD_BYTES + len(row.data)
        # A log only grows at its end. Appending fills the pages, while inserting would split them in half. LMDB also
        # refuses to append a key that is not the greatest. So it shows if an overlap was not truncated.
        for number, piece in enumerate(pieces):
            if not self._txn.put(schema.log_key(index, number), piece, db=log, append=True):
                raise AssertionError(f"group {group}: entry {index} is not at the end of the log")
            if length > READ_CHUNK_BYTES:
                self._count_bytes(len(piece))
        if length <= READ_CHUNK_BYTES:
            self._count_bytes(length)

    def _pieces(self, location: RowLocation) -> Iterable[Buffer]:
        if location.length <= READ_CHUNK_BYTES:
            return schema.split(self._read(location))
        return chain.from_iterable(map(schema.split, map(self._read, location.portions())))

    def _put_live_entry(self, group: int, index: int, location: RowLocation) -> None:
        live = self._tables[b"live"]
        with self._live_sizes.tracking_changes(self._txn, group):
            self._delete_entry(live, group, index, live=True)
            for number, piece in enumerate(self._pieces(location)):
                self._txn.put(schema.live_key(group, index, number), piece, db=live)

    def _delete_entry(self, table: Any, group: int, index: int, *, live: bool) -> int:
        """Returns its number of pieces. It goes on until there is none: a damaged row may have a wrong length."""
        piece = 0
        while self._txn.delete(
            schema.live_key(group, index, piece) if live else schema.log_key(index, piece), db=table
        ):
            piece += 1
        return piece

    def _put_row(self, group: int, key: bytes, value: bytes) -> None:
        txn = self._txn
        first, further = schema.encode_row(group, key, value)
        txn.put(schema.row_key(group, key), first, db=self._tables[b"rows"])
        for number, piece in enumerate(further, 1):
            txn.put(schema.row_piece_key(group, key, number), piece, db=self._tables[b"row_pieces"])

    def _delete_rows(self, group: int) -> None:
        prefix = schema.group_prefix(group)
        for name in (b"rows", b"row_pieces"):
            with self._txn.cursor(self._tables[name]) as cursor:
                more = cursor.set_range(prefix)
                while more and cursor.key().startswith(prefix):
                    more = cursor.delete()


def delete_row(txn: Any, tables: dict[bytes, Any], group: int, key: bytes) -> None:
    """Delete a row of the snapshot with all its pieces, if it is there."""
    if txn.delete(schema.row_key(group, key), db=tables[b"rows"]):
        piece = 1
        while txn.delete(schema.row_piece_key(group, key, piece), db=tables[b"row_pieces"]):
            piece += 1


def _delete_from(txn: Any, log: Any, index: int) -> None:
    with txn.cursor(log) as cursor:
        more = cursor.set_range(schema.log_key(index))
        while more:
            more = cursor.delete()
