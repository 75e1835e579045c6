"""Corrects single flipped bits in a store that does not serve, by trying each bit of what has failed a check.

A bit of LMDB's structure is changed only if each page of the file then has exactly one owner, and all counts are right.

A checksum alone cannot justify a change: wider damage passes a search of n bytes once in 2 ** 28 / n times. So a
check that had no part in the search must agree, or nothing is written:

    a row in LMDB              the journal has an equal copy
    a record of the journal    its seal
    a sector's stamp           another sector of its block names the same record

Rows and records are searched only where no majority of peers has a copy. What stays damaged is a loss, which
node/runtime/damage/sole_copy.py names.

Each correction writes one byte in place, and is logged, so it needs no space and can be undone.
"""

import logging
import os
import struct
import sys
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from itertools import islice
from pathlib import Path

from node.storage.checksum import Buffer
from node.storage.environment import FORMAT
from node.storage.errors import UnknownVersion
from node.storage.journal import blocks, record
from node.storage.journal.blocks import BLOCK_BYTES, DATA_BYTES, Stamps
from node.storage.journal.journal import SEGMENTS
from node.storage.lmdb import meta_table, schema
from node.storage.lmdb.decoder import Cell
from node.storage.lmdb.row_checks import RowChecks, has_entries, piece_of
from node.storage.lmdb.structure import (
    MAIN,
    START_WORK_MAX,
    USED,
    BrokenStructure,
    Leaf,
    Read,
    Structure,
    reading_file,
)

logger = logging.getLogger(__name__)

VALUE_BYTES_MAX = 32 << 10
"""The time of a search grows with the square of the size."""
SEARCHES_MAX = 16
"""In one file. More damage than this does not come from single bits."""

Poll = Callable[[], None]
"""Is called often during long work, and may raise to end it."""


def correct_structure(store: Path, poll: Poll) -> None:
    """Check all of LMDB's structure. Raises BrokenStructure if no single bit explains its damage, ReadError."""
    with reading_file(store) as (read, size_bytes):
        _Search(store, read, size_bytes, poll).correct_structure()


def correct_rows(store: Path, poll: Poll, *, is_thorough: bool) -> None:
    """Unless it `is_thorough`, it leaves out the entries, and reads no more than a start. Raises DamagedStore."""
    with reading_file(store) as (read, size_bytes):
        search = _Search(store, read, size_bytes, poll)
        for leaf, at in islice(search.damaged_rows(is_thorough=is_thorough), SEARCHES_MAX):
            search.correct_row(leaf, at)


def damaged_tables(store: Path, poll: Poll) -> list[bytes]:
    """Those with a row that fails its checksum. Raises DamagedStore."""
    with reading_file(store) as (read, size_bytes):
        rows = _Search(store, read, size_bytes, poll).damaged_rows(is_thorough=True)
        return sorted({leaf.table for leaf, _ in rows})


class _Search:
    """In LMDB's file. A bit is named by 8 times the offset of its byte, plus its place there."""

    def __init__(self, store: Path, read: Read, size_bytes: int, poll: Poll) -> None:
        self._store = store
        self._read = read
        self._size_bytes = size_bytes
        self._poll = poll

    def correct_structure(self) -> None:
        if (fault := self._first_fault()) is None:
            return
        found = {self._bit_of(fault)}
        if fault.shared_page and (first := self._first_fault(fault.shared_page)) is not None:
            found.add(self._bit_of(first, fault.shared_page))
        # With two, a table may lead to an outdated page just as well as the list of free pages to a used one.
        if len(bits := [bit for bit in found if bit is not None]) != 1:
            fault.is_ambiguous = bool(bits) and first is not None and not first.is_in_free_list
            raise fault
        _flip(self._store / "data.mdb", bits[0])

    def damaged_rows(self, *, is_thorough: bool) -> Iterator[tuple[Leaf, int]]:
        checks = RowChecks(trees := self._trees())
        for leaf in trees.walk(work_max=sys.maxsize if is_thorough else START_WORK_MAX):
            self._poll()
            if is_thorough or not has_entries(leaf.table):
                yield from [
                    (leaf, at) for at, cell in enumerate(leaf.cells) if not checks.is_intact(leaf.table, cell)
                ]

    def correct_row(self, leaf: Leaf, at: int) -> None:
        if self._intact_cell(leaf, at, -1) is not None:  # by the correction of another piece
            return
        if (bit := self._bit_in_row(leaf, at)) is None:
            return
        corrected = self._intact_cell(leaf, at, bit)
        if corrected is not None and self._is_confirmed(leaf.table, leaf.cells[at], corrected, bit):
            _flip(self._store / "data.mdb", bit)

    def _bit_in_row(self, leaf: Leaf, at: int) -> int | None:
        """One with which the row would pass its check."""
        cell, trees = leaf.cells[at], self._trees()
        span = trees.value_span(leaf, cell)
        head = range(leaf.offset + cell.start, span.start if cell.page is None else leaf.offset + cell.end)
        for bit in _bits([head]):
            if self._intact_cell(leaf, at, bit) is not None:
                return bit
        if not (cell.is_table or piece_of(leaf.table, cell.key)):
            with suppress(ValueError, struct.error):
                check = RowChecks(trees).check_of(leaf.table, cell.key)
                if (found := _flipped_bit(trees.value(cell), check, self._poll)) is not None:
                    return 8 * span.start + found
        return None

    def _is_confirmed(self, table: bytes, damaged: Cell, corrected: Cell, bit: int) -> bool:
        """The journal keeps a flushed record until it needs the space."""
        # No checksum was searched for these: the name of a table and the format are known beforehand.
        if table == MAIN:
            return True
        copy = self._trees(bit).value(corrected)
        if (table, corrected.key) == (b"meta", meta_table.FORMAT):
            return copy == b"%d" % FORMAT
        # Of all keys, the journal has only those of checkpoints beside their values, and these without the group.
        if table == b"rows" and schema.group_of(corrected.key) == schema.group_of(damaged.key):
            copy = _as_journaled(corrected.key, copy)
        elif corrected.key != damaged.key:
            return False
        files = filter(Path.exists, _journal_files(self._store))
        return any(copy in blocks.strip_stamps(_whole_blocks(file)) for file in files)

    def _intact_cell(self, leaf: Leaf, at: int, bit: int) -> Cell | None:
        """As it would be with a bit changed. None: its row would be damaged."""
        with suppress(BrokenStructure):
            trees = self._trees(bit)
            changed = next(each for each in trees.walk(leaf.route, work_max=0) if each.route == leaf.route)
            cell = changed.cells[at]
            if cell.page == leaf.cells[at].page and RowChecks(trees).is_intact(changed.table, cell):
                return cell
        return None

    def _first_fault(self, taken_page: int = 0) -> BrokenStructure | None:
        try:
            for _ in self._trees(taken_page=taken_page).walk():
                self._poll()
        except BrokenStructure as fault:
            return fault
        return None

    def _bit_of(self, fault: BrokenStructure, taken_page: int = 0) -> int | None:
        """The cheapest checks come first."""
        for bit in _bits(fault.suspects):
            with suppress(BrokenStructure, UnknownVersion):
                if not fault.may_be_cured_by(bit):
                    continue
                checks = RowChecks(trees := self._trees(bit, taken_page))
                # With the main table, or a bit that makes an empty table no table would cure any fault of it.
                hit = [
                    leaf
                    for leaf in trees.walk(fault.route)
                    if leaf.route == fault.route or leaf.table == MAIN
                ]
                if all(checks.is_intact(leaf.table, cell) for leaf in hit for cell in leaf.cells):
                    deque((trees := self._trees(bit)).walk(), maxlen=0)
                    if 0 not in trees.owners:
                        return bit
        return None

    def _trees(self, bit: int = -1, taken_page: int = 0) -> Structure:
        """As the file would be with a bit changed. A walk fails at the owner of `taken_page`."""

        def read(offset: int, length: int) -> bytes:
            data, at = self._read(offset, length), bit // 8 - offset
            return (
                data[:at] + bytes([data[at] ^ 1 << bit % 8]) + data[at + 1 :] if 0 <= at < len(data) else data
            )

        self._poll()
        trees = Structure(self._store, read, self._size_bytes)
        if taken_page < len(trees.owners):
            trees.owners[taken_page] = USED
        return trees


def correct_journal(store: Path, seed: bytes, flushed: int, poll: Poll) -> None:
    """Correct the stamps, and the records above `flushed`. Raises OSError."""
    stamps = Stamps(seed)
    for file in _journal_files(store):
        stamped = _whole_blocks(file)
        for at, stamp in islice(stamps.invalid(stamped, flushed), SEARCHES_MAX):
            bit = _flipped_bit(stamp, partial(stamps.is_valid, above=flushed), poll)
            if bit is not None and blocks.has_like_stamp(stamped, at, _with_flipped(stamp, [bit])):
                _flip(file, 8 * at + bit)
        stamped, written = _whole_blocks(file), []
        with suppress(ValueError):  # the replay reports it
            written = stamps.written([stamped], flushed, is_lenient=True)
        data = memoryview(bytearray(blocks.strip_stamps(stamped) if written else b""))
        searches_left = SEARCHES_MAX
        for offset in [part.offset for part in written if part.is_complete]:
            rest, bits = data[offset // BLOCK_BYTES * DATA_BYTES :], []
            for bit in islice(_search_record(rest, seed, poll), searches_left):
                searches_left -= 1
                if bit is not None:
                    rest[bit // 8] ^= 1 << bit % 8
                    bits.append(bit)
            if bits and _is_sealed(memoryview(stamped)[offset:], rest, bits):
                for bit in bits:
                    _flip(file, 8 * offset + _in_file(bit))


def _is_sealed(stamped: memoryview, corrected: memoryview, bits: list[int]) -> bool:
    """Both views begin with one record: as the file has it, and without its stamps."""
    size_bytes = blocks.file_bytes(record.total_bytes(bytes(corrected[: record.HEADER_BYTES])))
    return blocks.matches_seal(_with_flipped(stamped[:size_bytes], map(_in_file, bits)))


def _with_flipped(data: Buffer, bits: Iterable[int]) -> bytearray:
    changed = bytearray(data)
    for bit in bits:
        changed[bit // 8] ^= 1 << bit % 8
    return changed


def _as_journaled(stored_key: bytes, row: bytes) -> bytes:
    """A record has the key of a checkpoint's row, and then the value, each behind its length."""
    key = stored_key.removeprefix(schema.group_prefix(schema.group_of(stored_key)))
    length, value = row[schema.ROW_HEAD_BYTES - 4 : schema.ROW_HEAD_BYTES], row[schema.ROW_HEAD_BYTES :]
    return len(key).to_bytes(4) + key + length + value


def _in_file(bit: int) -> int:
    return 8 * blocks.file_offset(bit // 8) + bit % 8


def _journal_files(store: Path) -> list[Path]:
    return [store / f"journal.{segment}" for segment in range(SEGMENTS)]


def _whole_blocks(file: Path) -> bytes:
    data = file.read_bytes()
    return data[: len(data) - len(data) % BLOCK_BYTES]


def _search_record(data: memoryview, seed: bytes, poll: Poll) -> Iterator[int | None]:
    """Yields the flipped bit of each damaged part of the first record, or None. The caller changes it in `data`."""

    def is_head(head: Buffer) -> bool:
        return record.lengths_at(memoryview(head), 0, seed) is not None

    if not is_head(data):
        header = data[: record.HEADER_BYTES]  # first, because it has the length of the rest
        bit = _flipped_bit(header, lambda _: is_head(data), poll)
        if bit is None:
            bit = _flipped_bit(data[: record.head_bytes(bytes(header))], is_head, poll)
        yield bit
    if (lengths := record.lengths_at(data, 0, seed)) is None:
        return
    for each in record.decode(data, 0, lengths[1], 0, checks_rows=False) or ():
        for index, _, offset, length in each.entries + each.live_rows:
            check = partial(schema.entry_is_intact, each.write.group, index)
            if not check(row := data[offset : offset + length]):
                bit = _flipped_bit(row, check, poll)
                yield None if bit is None else 8 * offset + bit


def _flipped_bit(value: Buffer, is_intact: Callable[[Buffer], bool], poll: Poll) -> int | None:
    """A view is changed in place for each trial."""
    view = value if isinstance(value, memoryview) else memoryview(bytearray(value))
    for at in range(len(view) if len(view) <= VALUE_BYTES_MAX else 0):
        poll()
        for bit in range(8):
            view[at] ^= 1 << bit
            is_found = is_intact(view)
            view[at] ^= 1 << bit
            if is_found:
                return 8 * at + bit
    return None


def _bits(spans: Iterable[range]) -> Iterable[int]:
    return dict.fromkeys(bit for span in spans for bit in range(8 * span.start, 8 * span.stop))


def _flip(file: Path, bit: int) -> None:
    at, place = divmod(bit, 8)
    with file.open("r+b", buffering=0) as stream:
        os.pwrite(stream.fileno(), bytes([os.pread(stream.fileno(), 1, at)[0] ^ 1 << place]), at)
        os.fsync(stream.fileno())
    logger.warning(
        "bit %d of byte %d of %s had flipped, and is corrected: check the disk and the memory",
        place,
        at,
        file,
    )
