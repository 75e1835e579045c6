"""Copies what remains of a damaged store into a new one, for a node that has no peer to copy from.

Unlike a rebuild (rebuild.py), it goes on behind lost pages and records. So the copy may lack what was promised.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain, islice, pairwise
from pathlib import Path
from typing import NamedTuple

import lmdb

from cluster.packed_rows import STAGED_INDEX_MIN
from cluster.types import Entry, EntryKind, HardState
from node.storage.bit_flips import Poll
from node.storage.bulk_load import entry_puts
from node.storage.delta import Delta, GroupDelta
from node.storage.delta_writer import DeltaWriter
from node.storage.disk_space import require_room
from node.storage.entry_cache import EntryCache
from node.storage.environment import Environment, disable_copy_on_write
from node.storage.errors import CorruptRow, damaged
from node.storage.group_log import GroupLog
from node.storage.journal.journal import SEGMENTS
from node.storage.lmdb import integrity, schema
from node.storage.lmdb.decoder import END_KEY, BrokenPage, Cell, Table
from node.storage.lmdb.meta_table import MetaTable
from node.storage.lmdb.row_checks import RowChecks, has_entries, is_checkpoint_row, piece_of
from node.storage.lmdb.structure import Structure, reading_file

TRANSACTION_ROWS_MAX = 256


class Hole(NamedTuple):
    """The rows of a table from `low` up to `high` are lost."""

    table: bytes
    low: bytes
    high: bytes

    def hits(self, group: int) -> bool:
        if self.table.startswith(b"log."):
            return self.table == schema.log_table(group)
        return schema.group_of(self.low) <= group <= schema.group_of(self.high)


def copy_remains(store: Path, copy: Path, segment_bytes: int, free_bytes_min: int, poll: Poll) -> list[Hole]:
    """Raises StoreError, OSError; ValueError or struct.error if the table of tables is damaged."""
    holes: list[Hole] = []
    with reading_file(store) as (read, size_bytes):
        trees = Structure(store, read, size_bytes)
        tables = RowChecks(trees).tables
        used_bytes = sum([sum(each.counts[:-1]) for each in tables.values()]) * trees.meta.free.page_bytes
        journal_bytes = SEGMENTS * segment_bytes
        needed = min(used_bytes, size_bytes) + journal_bytes
        require_room(store, needed, free_bytes_min, segment_bytes)
        copy.mkdir()
        disable_copy_on_write(copy)
        with lmdb.open(
            str(copy),
            map_size=2 * (needed + journal_bytes),
            max_dbs=integrity.TABLES_MAX,
            lock=False,
            sync=False,
        ) as target:
            for name, table in tables.items():
                handle, rows = target.open_db(name), _remaining_rows(trees, name, table, holes)
                while batch := list(islice(rows, TRANSACTION_ROWS_MAX)):
                    poll()
                    require_room(store, journal_bytes, free_bytes_min, segment_bytes)
                    with target.begin(write=True) as txn:
                        txn.cursor(handle).putmulti(batch, append=True)
            if any(hole.table == b"meta" for hole in holes):
                raise damaged(store, "a page of table meta is lost")
            MetaTable(copy, target).forget_file()
            target.sync(True)
    for file in [f"journal.{segment}" for segment in range(SEGMENTS)]:
        data = (store / file).read_bytes() if (store / file).exists() else b""
        (copy / file).write_bytes(data.ljust(segment_bytes, b"\0"))
    return holes


def _remaining_rows(
    trees: Structure, name: bytes, table: Table, holes: list[Hole]
) -> Iterator[tuple[bytes, bytes]]:
    count, known = 0, len(holes)
    is_behind_hole = False
    previous_key = b""
    end = Cell(END_KEY, 0, b"", None, 0, 0)
    for cell, following in pairwise(chain(trees.cells(table, b""), [end])):
        if isinstance(cell, BrokenPage):
            holes.append(Hole(name, cell.key, following.key))
            is_behind_hole = True
            continue
        is_rest_of_lost_entry = is_behind_hole and has_entries(name) and piece_of(name, cell.key)
        if is_rest_of_lost_entry:
            continue
        count += 1
        is_behind_hole = False
        value = trees.unchecked_value(cell, schema.PIECE_BYTES_MAX)
        if name == b"rows":
            holes += _holes_of_stray_row(cell.key, value, (previous_key, following.key))
        previous_key = cell.key
        yield cell.key, value
    if len(holes) == known and count != table.counts[-1]:
        holes.append(Hole(name, b"", END_KEY))


def _holes_of_stray_row(key: bytes, value: bytes, neighbours: Iterable[bytes]) -> list[Hole]:
    """Damage to a key can pass a row to the next group, and nothing else would show that its own group lacks it."""
    groups = {schema.group_of(each) for each in neighbours} - {schema.group_of(key)}
    own_keys = [schema.group_prefix(group) + key[4:] for group in sorted(groups)]
    return [Hole(b"rows", each, each) for each in own_keys if is_checkpoint_row(each, value)]


class RemainingLog(GroupLog):
    """Reads and rewrites a group whose log may have gaps. Raises CorruptRow if its checkpoint has lost its position."""

    def __init__(self, environment: Environment, group: int) -> None:
        super().__init__(environment, group, EntryCache(0), EntryCache(0))

    def _load(self) -> None:
        with self._environment.reading() as txn:
            keys = [schema.group_key(self._group, kind) for kind in (schema.SNAPSHOT, schema.HARD)]
            snapshot, hard = [
                bytes(txn.get(key, b"", db=self._environment.tables[b"groups"])) for key in keys
            ]
        self._snapshot = schema.decode_snapshot(self._group, snapshot)
        with suppress(CorruptRow):  # the only voter has promised its vote to nobody
            self._hard_state = schema.decode_hard_state(self._group, hard)

    @property
    def has_checkpoint(self) -> bool:
        try:
            return all(self.rows())
        except CorruptRow, ValueError:
            return False

    def indexes_after(self, index: int) -> list[int]:
        return list(self.stored_below(STAGED_INDEX_MIN - 1, index))

    def intact(self, index: int) -> Entry | None:
        with suppress(CorruptRow, KeyError):
            if (entry := self.entry(index)).kind != EntryKind.HOLLOW:
                return entry
        return None

    def replayable(self) -> Iterator[Entry]:
        """The entries after the checkpoint, up to the first that is damaged or missing."""
        index = self._snapshot.index
        while entry := self.intact(index := index + 1):
            yield entry

    def replace(self, entry: Entry) -> None:
        with self._environment.lmdb.begin(write=True) as txn:
            for table, key in (
                (self._log, schema.log_key(entry.index)),
                (self._environment.tables[b"live"], schema.live_key(self._group, entry.index)),
            ):
                with txn.cursor(table) as cursor:
                    while cursor.set_range(key) and cursor.key()[:-2] == key[:-2]:
                        cursor.delete()
            for table, key, piece in entry_puts(self._environment, self._group, [entry]):
                txn.put(key, piece, db=table)

    def end_at(self, index: int, hard_state: HardState, *, keeps_checkpoint: bool) -> None:
        """The log then begins at the checkpoint, so a gap below that costs only its messages."""
        changes = GroupDelta(
            truncate_from=index + 1,
            replaces_rows=not keeps_checkpoint,
            hard_state=hard_state,
            compacted=(self._snapshot.index, self._snapshot.term),
        )
        writer = DeltaWriter(self._environment, self._environment.journal.read)
        writer.flush(Delta(0, self._environment.mark, groups={self._group: changes}))
