"""The rows of a checkpoint in a few large blocks: the form in which a snapshot waits for its install.

As objects, rows take about twice their bytes, and Python keeps most of that memory after they are freed. A block has
each key and each value behind its length, as a record of the WAL has them, so the WAL writes the blocks as they are.

The blocks of a large snapshot are *staged*: each is stored beside the group's log, as the data of an entry whose index
no log reaches. They are no part of the replica until one write installs them all.
"""

import struct
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final

STAGED_INDEX_MIN: Final = 1 << 61
NOT_STAGED: Final = range(0)
_LENGTH: Final = struct.Struct(">I")


@dataclass(slots=True, frozen=True)
class PackedRows:
    blocks: tuple[bytes, ...] = ()
    count: int = 0

    @staticmethod
    def of(rows: Sequence[tuple[bytes, bytes]]) -> PackedRows:
        pack = _LENGTH.pack
        block = b"".join(
            [part for key, value in rows for part in (pack(len(key)), key, pack(len(value)), value)]
        )
        return PackedRows((block,), len(rows)) if rows else NO_ROWS

    @staticmethod
    def chain(parts: Iterable[PackedRows]) -> PackedRows:
        """It copies no block."""
        parts = list(parts)
        return PackedRows(tuple([block for each in parts for block in each.blocks]), sum(map(len, parts)))

    @property
    def size_bytes(self) -> int:
        return sum(map(len, self.blocks))

    def __len__(self) -> int:
        return self.count

    def __iter__(self) -> Iterator[tuple[bytes, bytes]]:
        for block in self.blocks:
            yield from unpack_rows(block)


def unpack_rows(block: bytes) -> Iterator[tuple[bytes, bytes]]:
    unpack, size = _LENGTH.unpack_from, _LENGTH.size
    at, block_end = 0, len(block)
    while at < block_end:
        key_end = at + size + unpack(block, at)[0]
        end = key_end + size + unpack(block, key_end)[0]
        yield block[at + size : key_end], block[key_end + size : end]
        at = end


NO_ROWS: Final = PackedRows()
