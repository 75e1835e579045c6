"""Finds the bytes that a store uses, by their kind, so that flipped bits can be aimed at them."""

import os
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from node.storage.journal import record
from node.storage.journal.blocks import BLOCK_BYTES, SECTOR_BYTES, file_bytes, file_offset
from node.storage.lmdb.meta_table import JournalProgress
from node.storage.lmdb.structure import FREE, FREE_LIST, MAIN, Structure, reading_file

PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")

Regions = dict[str, list[tuple[str, range]]]
"""For each kind, the name of a file and some of its bytes."""


def regions_of(store: Path) -> Regions:
    regions: Regions = defaultdict(list)

    def add(region: str, start: int, length: int, name: str = "data.mdb") -> None:
        regions[region].append((name, range(start, start + length)))

    with reading_file(store) as (read, size_bytes):
        for leaf in (trees := Structure(store, read, size_bytes)).walk():
            add("leaf header", leaf.offset, 16 + 2 * len(leaf.cells))
            kinds = {
                MAIN: "main table",
                FREE_LIST: "free list",
                b"meta": "small tables",
                b"groups": "small tables",
            }
            for cell in leaf.cells:
                value = trees.value_span(leaf, cell)
                if (leaf.table, cell.key) == (b"meta", b"journal"):
                    flushed = JournalProgress.parse(cell.inline[4:].decode()).flushed
                if cell.page:
                    add("overflow header", value.start - 16, 16)
                if leaf.table in kinds:
                    add(kinds[leaf.table], leaf.offset + cell.start, cell.end - cell.start)
                else:
                    add("key and size", leaf.offset + cell.start, cell.end - cell.start - len(cell.inline))
                    add("checkpoint" if leaf.table.startswith(b"row") else "entry", value.start, len(value))
        for page, owner in enumerate(trees.owners):
            header = read(at := page * PAGE_BYTES, 16)
            if page < 2:
                add("meta page", at, 152)
            elif owner != FREE and header[:8] == page.to_bytes(8, "little") and header[10] == 1:
                lower, upper = (int.from_bytes(header[each : each + 2], "little") for each in (12, 14))
                add("branch page", at, lower)
                add("branch page", at + upper, PAGE_BYTES - upper)
    add("anywhere in data.mdb", 0, size_bytes)
    for file in sorted(store.iterdir()):
        add("any file", 0, file.stat().st_size, file.name)
    for region, span in _unflushed_records(store / "journal.0", flushed):
        regions[region].append(("journal.0", span))
    return dict(regions)


def _unflushed_records(file: Path, flushed: int) -> Iterator[tuple[str, range]]:
    data = file.read_bytes()
    for at in range(0, len(data), BLOCK_BYTES):
        header = data[at : at + record.HEADER_BYTES]
        if header.startswith(record.MAGIC) and int.from_bytes(header[4:12]) > flushed:
            head, total = record.head_bytes(header), record.total_bytes(header)
            yield "record header", range(at, at + file_offset(head))
            if rows := range(at + file_offset(head), at + file_offset(total)):
                yield "record entries", rows
            for end in range(at + SECTOR_BYTES, at + file_bytes(total) + 1, SECTOR_BYTES):
                yield "stamp", range(end - 8, end)
