"""A standby's copy on disk: a store like a restored one (bulk_load.py), so that a rename makes it a node's.

The folder has the copy under a number. A full round fills `INCOMING`, which gets the next number when it is whole. So
the highest number is the copy, and the lower ones are left over.

The store that a round fills has a row that says how far its entries are durable. The row is written after the entries
that it gains, and before those that it loses are deleted.
"""

import json
import marshal
import shutil
import threading
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import SpooledTemporaryFile
from typing import Any

import lmdb

from cluster.backup.restore import first_snapshot
from cluster.backup.rounds import PartialCopy, ReceivedUpTo
from cluster.backup.stream import Position, Span
from cluster.replication.state_machine import Row
from cluster.standby.copy import RecoveryPoint
from cluster.types import Entry
from node.storage import bulk_load, copy_tables, fsync, restored_store
from node.storage.bit_flips import correct_structure
from node.storage.data_directory import STANDBY_COPY
from node.storage.environment import MAP_BYTES, Environment
from node.storage.errors import DiskFull, StoreError, as_store_error
from node.storage.lmdb.structure import BrokenStructure

FOLDER = STANDBY_COPY
UNREADABLE = f"{FOLDER}.damaged"
INCOMING = "incoming"
STAGED_BYTES_MAX = 4 << 20
"""Beyond this, the staged rows, spans or hollow entries wait in a file."""

_INSTANT_KEY = b"instant"
_PARTIAL_KEY = b"partial"
_SEALED_KEY = b"sealed"


class DiskCopy:
    """Implements `Copy`. All methods block, and raise StoreError. Only `rows` may run beside another one.

    Attributes:
        is_sealed: the rows are those of a founder (`seal`), and no longer the primary's.
    """

    def __init__(self, data: Path, *, cluster: str, node: str, map_bytes: int = MAP_BYTES) -> None:
        self._folder = data / FOLDER
        self._cluster_and_node = cluster, node
        self._map_bytes = map_bytes
        self._lock = threading.Lock()  # the store does not close under `rows`
        self._store: Environment | None = None
        self._incoming_store: Environment | None = None
        self._buffered_entries: list[tuple[int, Sequence[Entry]]] = []
        self._entry_bytes = 0
        self._staged_rows, self._staged_dead_spans, self._staged_hollow = (
            _StagingSpool(self._folder) for _ in range(3)
        )
        self.instant: RecoveryPoint | None = None
        self.partial: PartialCopy | None = None
        self._round_progress: PartialCopy | None = (
            None  # with `_buffered_entries`; None unless a round runs and has lost none
        )
        self.is_sealed = False
        with self._as_store_errors():
            fsync.make_directory(self._folder)
            if numbers := [int(path.name) for path in self._folder.iterdir() if path.name.isdecimal()]:
                self._switch_to(self._folder / str(max(numbers)))
            self._find_partial()
            self._delete_other_stores()

    def close(self) -> None:
        self._end_round()
        self._close_incoming()
        with self._lock:
            if self._store is not None:
                self._store.close()
            self._store = None

    @property
    def store(self) -> Environment | None:
        """That of the whole copy."""
        return self._store

    def rows(self, group: int, prefix: bytes = b"") -> list[tuple[bytes, bytes]]:
        """The rows of a group whose keys begin so, as of one instant."""
        with self._lock:
            return [] if self._store is None else copy_tables.read_rows(self._store, group, prefix)

    # -- a round ---------------------------------------------------------------------------------------

    def discard(self) -> None:
        with self._as_store_errors():
            self._end_round()
            self._close_incoming()
            self.partial = None
            self._delete_other_stores()
            if self._store is not None and self.instant is not None:
                if self._store.meta.get(_PARTIAL_KEY):
                    self._store.meta.put({_PARTIAL_KEY: ""})
                copy_tables.delete_above(self._store, [cut.index for cut in self.instant.groups])

    def begin(self, partial: PartialCopy) -> None:
        with self._as_store_errors():
            if partial.entries:
                self._end_round()
                self._save_progress(partial)
                if self._incoming_store is not None:
                    copy_tables.delete_rows(self._incoming_store)
                copy_tables.delete_above(self._target, [received.index for received in partial.groups])
            else:
                self.discard()
                if partial.is_full:
                    self._incoming_store = self._open(self._folder / INCOMING)
        self._round_progress = partial

    def put_entries(self, group: int, entries: Sequence[Entry]) -> None:
        assert self._round_progress is not None
        self._round_progress = self._round_progress.with_entries(group, entries)
        self._buffered_entries.append((group, entries))
        self._entry_bytes += sum([len(entry.data) + copy_tables.ENTRY_COST_BYTES for entry in entries])
        if self._entry_bytes >= bulk_load.TRANSACTION_BYTES_MAX:
            self.save_entries()

    def save_entries(self) -> None:
        if self._buffered_entries:
            received, self._round_progress = self._round_progress, None
            assert received is not None
            with self._as_store_errors():
                self._write_entries()
                self._save_progress(received)
            self._round_progress = received

    def drop_entries(self, group: int, spans: Sequence[Span]) -> None:
        with self._as_store_errors():
            copy_tables.delete_entries(self._target, [(group, span) for span in spans])

    def stage_rows(self, group: int, rows: Sequence[Row]) -> None:
        with self._as_store_errors():
            if self._incoming_store is None:
                self._staged_rows.add(group, rows)
            else:  # nobody reads it yet, and one transaction would keep all its pages in memory
                present = [(key, value) for key, value in rows if value is not None]
                bulk_load.put_all(
                    self._incoming_store, bulk_load.row_puts(self._incoming_store, group, present)
                )

    def stage_dead(self, group: int, spans: Sequence[Span]) -> None:
        with self._as_store_errors():
            self._staged_dead_spans.add(group, spans)

    def stage_hollow(self, group: int, entries: Sequence[Entry]) -> None:
        with self._as_store_errors():
            self._staged_hollow.add(group, [tuple(entry._replace(kind=int(entry.kind))) for entry in entries])

    def commit(self, instant: RecoveryPoint, replaced: Collection[int]) -> None:
        with self._as_store_errors():
            self._write_entries()
            self._commit(instant, replaced if self._incoming_store is None else (), is_sealed=False)
            if self._incoming_store is not None:
                self._adopt(self._incoming_store)

    def delete_dead(self) -> None:
        with self._as_store_errors():
            spans = ((group, span) for group, spans in self._staged_dead_spans.take() for span in spans)
            copy_tables.delete_entries(self._target, spans)
            for group, entries in self._staged_hollow.take():
                copy_tables.replace_entries(self._target, group, map(Entry._make, entries))
            self._delete_other_stores()

    # -- a promotion -----------------------------------------------------------------------------------

    def seal(self) -> None:
        """Commit the staged rows as the first ones of a new cluster."""
        assert self.instant is not None
        with self._as_store_errors():
            self._commit(self.instant, (), is_sealed=True)

    def hand_over(self) -> None:
        """Close the sealed copy, and make it the restored store of the data directory."""
        assert self.is_sealed
        path = self._target.path
        self.close()
        with self._as_store_errors():
            restored_store.adopt(path, self._folder.parent)
            delete(self._folder.parent)

    # -- the disk --------------------------------------------------------------------------------------

    @property
    def _target(self) -> Environment:
        target = self._incoming_store or self._store
        assert target is not None, "the first round is a full one"
        return target

    def _find_partial(self) -> None:
        """One that cannot be read is fetched again. It must not cost the whole copy beside it."""
        with suppress(StoreError):
            if (self._folder / INCOMING).exists():
                self._incoming_store = self._open(self._folder / INCOMING)
            if (store := self._incoming_store or self._store) is not None:
                self.partial = _read_partial(store)
        if self.partial is None:
            self._close_incoming()

    def _save_progress(self, partial: PartialCopy) -> None:
        self._target.meta.put({_PARTIAL_KEY: json.dumps(partial)})
        self.partial = partial

    def _write_entries(self) -> None:
        """They must not take the reserve: to delete them again, or to found a cluster, needs some space."""
        store, entries, size_bytes = self._target, self._buffered_entries, self._entry_bytes
        self._buffered_entries, self._entry_bytes = [], 0
        if not entries:
            return
        if store.free_bytes() - size_bytes < store.space.low_bytes:
            raise DiskFull(
                f"{self._folder} has no room for the primary's messages: add space, or raise store_size_bytes_max"
            )
        self._form(max(group for group, _ in entries) + 1)
        puts = (put for group, each in entries for put in bulk_load.entry_puts(store, group, each))
        bulk_load.put_all(store, puts, is_ascending=True)

    def _form(self, count: int) -> None:
        for group in range(count):
            if not self._target.has_log(group):
                self._target.form(group, first_snapshot(Position(0, 0, 0, 0)).configuration)

    def _commit(self, instant: RecoveryPoint, replaced: Collection[int], *, is_sealed: bool) -> None:
        store = self._target
        self._form(len(instant.groups))
        with store.lmdb.begin(write=True) as txn:
            copy_tables.write_rows(store, txn, self._staged_rows.take(), replaced)
            for group, cut in enumerate(instant.groups):
                for table, key, value in bulk_load.raft_state_puts(store, group, first_snapshot(cut)):
                    txn.put(key, value, db=table)
            store.meta.put(
                {_INSTANT_KEY: instant.text, _SEALED_KEY: "yes" * is_sealed, _PARTIAL_KEY: ""}, txn
            )
        self.partial = self._round_progress = None
        if store is self._store:
            self.instant, self.is_sealed = instant, is_sealed

    def _adopt(self, incoming: Environment) -> None:
        self._end_round()
        self._close_incoming()
        path = self._folder / str(1 if self._store is None else int(self._store.path.name) + 1)
        fsync.rename(incoming.path, path)
        self._switch_to(path)

    def _switch_to(self, path: Path) -> None:
        store = self._open(path)
        try:
            instant, is_sealed = (
                RecoveryPoint.parse(store.meta.require(_INSTANT_KEY)),
                bool(store.meta.get(_SEALED_KEY)),
            )
        except BaseException:
            store.close()
            raise
        with self._lock:
            if self._store is not None:
                self._store.close()
            self._store, self.instant, self.is_sealed = store, instant, is_sealed

    def _open(self, path: Path) -> Environment:
        """A copy with a damaged page is better than none, until the scrubber has it replaced."""
        cluster, node = self._cluster_and_node
        try:
            return Environment(path, cluster=cluster, node=node, map_bytes=self._map_bytes)
        except BrokenStructure:
            with suppress(BrokenStructure):
                correct_structure(path, lambda: None)
        return Environment(
            path, cluster=cluster, node=node, map_bytes=self._map_bytes, checks_structure=False
        )

    def _end_round(self) -> None:
        self._buffered_entries, self._entry_bytes, self._round_progress = [], 0, None
        for stage in (self._staged_rows, self._staged_dead_spans, self._staged_hollow):
            stage.clear()

    def _close_incoming(self) -> None:
        if self._incoming_store is not None:
            self._incoming_store.close()
        self._incoming_store = None

    def _delete_other_stores(self) -> None:
        for path in sorted(self._folder.iterdir(), reverse=True):  # the trash of `discard` comes first
            if any(store is not None and store.path == path for store in (self._store, self._incoming_store)):
                continue
            if path.name.isdecimal():
                restored_store.discard(path)
            else:
                shutil.rmtree(path)

    @contextmanager
    def _as_store_errors(self) -> Iterator[None]:
        try:
            yield
        except (lmdb.Error, OSError) as error:
            raise as_store_error(error, self._folder) from error


def _read_partial(store: Environment) -> PartialCopy | None:
    """Release 1.0 deletes the entries and leaves the row. So the row counts only as far as the entries reach."""
    if not (text := store.meta.get(_PARTIAL_KEY)):
        return None
    partial = PartialCopy(*json.loads(text))
    groups = [
        ReceivedUpTo(min(index, copy_tables.last_index(store, group)), cut, incarnation)
        for group, (index, cut, incarnation) in enumerate(partial.groups)
    ]
    return partial._replace(groups=tuple(groups))


def delete(data: Path) -> None:
    """Delete the copy of a data directory, if it has one. It must be closed. Raises OSError."""
    if (data / FOLDER).exists():
        restored_store.discard(data / FOLDER)


def set_aside(data: Path) -> None:
    """Keep a closed copy that cannot be read: the error may pass, and the primary may be gone. Raises OSError."""
    if (data / UNREADABLE).exists():  # so no later copy has become complete
        delete(data)
    else:
        fsync.rename(data / FOLDER, data / UNREADABLE)


def delete_unreadable(data: Path) -> None:
    """Call this when a new copy is complete. Raises OSError."""
    if (data / UNREADABLE).exists():
        restored_store.discard(data / UNREADABLE)


class _StagingSpool:
    """Lists of rows, spans or entries, each of one group, that wait for a later step of a round."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._sizes: list[int] = []
        self._file: SpooledTemporaryFile[bytes] | None = None

    def add(self, group: int, items: Sequence[Any]) -> None:
        if self._file is None:
            self._file = SpooledTemporaryFile(STAGED_BYTES_MAX, dir=str(self._folder))  # noqa: SIM115 - see `clear`
        self._sizes.append(self._file.write(marshal.dumps((group, list(items)))))

    def take(self) -> Iterator[tuple[int, list[Any]]]:
        if self._file is not None:
            self._file.seek(0)
            for size in self._sizes:
                yield marshal.loads(self._file.read(size))  # noqa: S302 - this process has written it
        self.clear()

    def clear(self) -> None:
        file, self._file, self._sizes = self._file, None, []
        if file is not None:
            with suppress(OSError):  # a full disk takes no buffered bytes, which nobody needs
                file.close()
