"""Verifies the rows of LMDB as the disk has them.

Each step judges one snapshot of LMDB by itself. So nothing that the node does meanwhile can look like damage.
"""

import struct
from array import array
from collections.abc import Iterator
from contextlib import closing
from itertools import chain, takewhile
from time import monotonic
from typing import Any

import lmdb

from node.storage.checksum import matches, matches_pieces
from node.storage.environment import Environment
from node.storage.lmdb import schema
from node.storage.lmdb.decoder import END_KEY, LAYOUTS, BrokenPage, Cell, Table, VerifiedTrees
from node.storage.lmdb.meta_table import FORMAT
from node.storage.scrub.direct_file import DirectFile
from node.storage.scrub.state import Cursor, Damage, DamageKind, StepResult

STEP_BYTES_MAX = 2 << 20
STEP_ROWS_MAX = 512
STEP_S_MAX = 0.05
"""While a step runs, LMDB reuses no page that is freed. A step ends only between two rows."""
_INTERNAL_TABLES = ("free pages", "main")

_Row = list[Cell] | BrokenPage


def table_names(environment: Environment) -> list[str]:
    """`row_pieces` is read with `rows`."""
    return [*_INTERNAL_TABLES, *[name.decode() for name in list(environment.tables) if name != b"row_pieces"]]


def check_table(environment: Environment, cursor: Cursor, rows_max: int = STEP_ROWS_MAX) -> StepResult:
    """Take one step. Raises OSError, StoreError."""
    with environment.reading() as txn, closing(DirectFile(environment.path / "data.mdb")) as file:
        return _TableCheck(environment, txn, file, cursor.part).run(cursor, rows_max)


class _TableCheck:
    def __init__(self, environment: Environment, txn: Any, file: DirectFile, name: str) -> None:
        self._txn = txn
        self._file = file
        self._name = name
        self._checked_bytes = 0
        self._is_entry_table = name == "live" or name.startswith("log.")
        engine = getattr(environment.lmdb, "lib_version", lmdb.version)()  # an older py-lmdb has only one
        self._trees = VerifiedTrees(file.read, LAYOUTS[engine[0]], environment.lmdb.stat()["psize"])
        # Their entries go piece by piece.
        self._deleted_groups = bytes(txn.get(b"deleted", b"", db=environment.tables[b"meta"]))[4:].split()

    def run(self, cursor: Cursor, rows_max: int) -> StepResult:
        try:
            table = self._table(self._name)
        except ValueError as error:
            return StepResult([self._file_damage(b"", error)], None, 0, self._file.cost_bytes)
        last = self._trees.last_key(table) if cursor.last is None else cursor.last
        damages, rest, ends_s = [], None, monotonic() + STEP_S_MAX
        for count, row in enumerate(self._rows(table, cursor.key)):
            key = row.key if isinstance(row, BrokenPage) else row[0].key
            if (
                count
                and key > cursor.key
                and (count >= rows_max or self._file.cost_bytes >= STEP_BYTES_MAX or monotonic() > ends_s)
            ):
                rest = Cursor(self._name, key, last) if key <= last else None
                break
            if isinstance(row, BrokenPage):
                damages.append(self._file_damage(*row))
                continue
            self._checked_bytes += sum([len(cell.key) + cell.size_bytes for cell in row])
            try:
                if damage := self._check_entry(row) if self._is_entry_table else self._check_row(row[0]):
                    damages.append(damage)
            except (ValueError, struct.error) as error:
                damages.append(self._file_damage(key, error))
        return StepResult(damages, rest, self._checked_bytes, self._file.cost_bytes)

    def _table(self, name: str) -> Table:
        if name in _INTERNAL_TABLES:
            return self._trees.internal_tables()[_INTERNAL_TABLES.index(name)]
        return Table.find(self._txn, name.encode())

    def _rows(self, table: Table, start: bytes) -> Iterator[_Row]:
        """The pieces of an entry are one row."""
        row: list[Cell] = []
        for cell in self._trees.cells(table, start[:-2] if self._is_entry_table else start):
            if row and not (
                self._is_entry_table and isinstance(cell, Cell) and cell.key[:-2] == row[0].key[:-2]
            ):
                yield row
                row = []
            if isinstance(cell, Cell):
                row.append(cell)
            else:
                yield cell
        if row:
            yield row

    def _check_entry(self, row: list[Cell]) -> Damage | None:
        key, is_live = row[0].key, self._name == "live"
        group = schema.group_of(key) if is_live else int(self._name.removeprefix("log."))
        index, _ = schema.split_log_key(key[4:] if is_live else key)
        if b"%d" % group in self._deleted_groups or self._is_intact(group, index, row):
            return None
        if row[-1].size_bytes == schema.PIECE_BYTES_MAX:
            following = next(self._trees.cells(self._table(self._name), row[-1].key + b"\0"), None)
            if isinstance(following, BrokenPage):
                return self._file_damage(*following)
            length = schema.entry_head(group, index, self._trees.value(row[0])).length
            if not is_live and len(row) < schema.piece_count(length, schema.ENTRY_HEAD_BYTES):
                return None  # a large entry is appended in several transactions
        if not is_live and self._is_intact(group, index, self._pieces("live", schema.live_key(group, index))):
            return None  # it is repaired: readers take the copy beside the log
        return Damage(self._name, key, DamageKind.ENTRY, f"entry {index} of group {group}", (group, index))

    def _is_intact(self, group: int, index: int, row: list[Cell]) -> bool:
        if [int.from_bytes(cell.key[-2:]) for cell in row] != list(range(len(row))):
            raise ValueError(f"entry {index} of group {group} lacks a piece")
        if len(row) == 1:
            return schema.entry_is_intact(group, index, self._trees.value(row[0]))
        return bool(row) and schema.pieces_are_intact(
            group, index, self._trees.value(row[0]), lambda: map(self._trees.value, row[1:])
        )

    def _check_row(self, cell: Cell) -> Damage | None:
        key, value = cell.key, self._trees.value(cell)
        stored = int.from_bytes(value[:4])
        if self._name == "free pages":
            count, *pages = array("Q", value)
            if count > len(pages) or pages[:count] != sorted(set(pages[:count]), reverse=True):
                raise ValueError("a list of pages is not in order")
        elif self._name == "rows":
            group, further = schema.group_of(key), []
            if len(value) == schema.PIECE_BYTES_MAX:
                further = self._pieces("row_pieces", schema.row_piece_key(group, key[4:], 1))
            length = len(value) - 8 + sum([piece.size_bytes for piece in further])
            if length != int.from_bytes(value[4:8]) or not matches_pieces(
                stored, [key], lambda: chain([value[8:]], map(self._trees.value, further))
            ):
                return Damage(self._name, key, DamageKind.ROW, f"a row of the checkpoint of group {group}")
        elif self._name != "main" and not (
            value.isdigit() if key == FORMAT else matches(stored, key, value[4:])
        ):
            return Damage(self._name, key, DamageKind.ROW, f"a row of table {self._name}")
        return None

    def _pieces(self, name: str, first: bytes) -> list[Cell]:
        """Those of a row in another table. Raises ValueError."""
        pieces, end = [], first[:-2] + END_KEY
        for cell in takewhile(lambda each: each.key < end, self._trees.cells(self._table(name), first)):
            if isinstance(cell, BrokenPage):
                raise cell.error
            pieces.append(cell)
            self._checked_bytes += cell.size_bytes
        return pieces

    def _file_damage(self, key: bytes, why: Exception) -> Damage:
        return Damage(self._name, key, DamageKind.FILE, f"table {self._name} in data.mdb, where {why}")
