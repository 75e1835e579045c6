"""Verifies the rows that a walk of LMDB's file meets, in a store that LMDB may be unable to open."""

import struct
from collections.abc import Callable, Iterator
from functools import cached_property, partial
from itertools import count

from node.storage.checksum import Buffer, matches
from node.storage.environment import FORMAT, OLDER_FORMAT, SHARED_TABLES, is_later_format
from node.storage.errors import CorruptRow
from node.storage.lmdb import meta_table, schema
from node.storage.lmdb.decoder import Cell, Table
from node.storage.lmdb.structure import FREE_LIST, MAIN, Structure


def has_entries(table: bytes) -> bool:
    return table == b"live" or table.startswith(b"log.")


def piece_of(table: bytes, key: bytes) -> int:
    return int.from_bytes(key[-2:]) if has_entries(table) or table == b"row_pieces" else 0


class RowChecks:
    def __init__(self, trees: Structure) -> None:
        self._trees = trees

    @cached_property
    def tables(self) -> dict[bytes, Table]:
        """Raises ValueError, struct.error."""
        cells = self._trees.rows(self._trees.meta.main, b"")
        return {cell.key.removesuffix(b"\0"): Table.decode(cell.inline) for cell in cells}

    def is_intact(self, table: bytes, cell: Cell) -> bool:
        """The first piece stands for its whole row. Any other only has to follow a full one."""
        try:
            if table == MAIN:
                is_named = cell.key.removesuffix(b"\0") in self._names or self._names <= self.tables.keys()
                return cell.is_table and is_named
            if table == FREE_LIST or (table != b"groups" and table not in self._names):
                return True  # a changed name is damage of the main table, and not of each row
            if piece := piece_of(table, cell.key):
                if (table, piece) == (b"row_pieces", 1):
                    key = cell.key[6:-2]
                    is_formed = cell.key == schema.row_piece_key(schema.group_of(cell.key), key, 1)
                    return is_formed and _is_full(self._find(b"rows", cell.key[:4] + key))
                return _is_full(self._find(table, cell.key[:-2] + (piece - 1).to_bytes(2)))
            return self.check_of(table, cell.key)(b"".join(self._pieces(table, cell)))
        except ValueError, struct.error:
            return False

    def check_of(self, table: bytes, key: bytes) -> Callable[[Buffer], bool]:
        """Tells whether the joined pieces of a row are intact. Raises ValueError, struct.error."""
        if has_entries(table):
            group = schema.group_of(key) if table == b"live" else int(table.removeprefix(b"log."))
            index, _ = schema.split_log_key(key[4:] if table == b"live" else key)
            return partial(schema.entry_is_intact, group, index)
        if table == b"rows":
            return partial(is_checkpoint_row, key)
        if (table, key) == (b"meta", meta_table.FORMAT):
            return _is_format if self._find(table, b"groups") is not None else lambda _: True
        if table == b"meta" and self._has_older_format:
            return lambda _: True
        return lambda value: matches(int.from_bytes(value[:4]), key, value[4:])

    @cached_property
    def _has_older_format(self) -> bool:
        """Its meta rows have no checksums (migration.py)."""
        cell = self._find(b"meta", meta_table.FORMAT)
        is_named = cell is not None and cell.inline.decode(errors="replace") == OLDER_FORMAT
        return is_named and self._find(b"meta", b"groups") is None

    @cached_property
    def _names(self) -> set[bytes]:
        """Of the tables that must exist."""
        rows = self._trees.rows(self.tables[b"groups"], b"") if b"groups" in self.tables else ()
        groups = {schema.group_of(cell.key) for cell in rows if self.is_intact(b"groups", cell)}
        return {b"meta", *SHARED_TABLES, *map(schema.log_table, groups)}

    def _pieces(self, table: bytes, first: Cell) -> Iterator[bytes]:
        cell: Cell | None = first
        for piece in count(1):
            if cell is not None:
                yield self._trees.value(cell)
            if not _is_full(cell):
                return
            if table == b"rows":
                key = schema.row_piece_key(schema.group_of(first.key), first.key[4:], piece)
                cell = self._find(b"row_pieces", key)
            else:
                cell = self._find(table, first.key[:-2] + piece.to_bytes(2))

    def _find(self, table: bytes, key: bytes) -> Cell | None:
        cell = next(self._trees.rows(self.tables[table], key), None) if table in self.tables else None
        return cell if cell is not None and cell.key == key else None


def _is_format(value: Buffer) -> bool:
    """Of a store that is not older than this program."""
    text = str(value, errors="replace")
    return text == str(FORMAT) or is_later_format(text)


def _is_full(cell: Cell | None) -> bool:
    return cell is not None and cell.size_bytes == schema.PIECE_BYTES_MAX


def is_checkpoint_row(key: bytes, value: Buffer) -> bool:
    try:
        schema.decode_row(schema.group_of(key), key[4:], [value])
    except CorruptRow:
        return False
    return True
