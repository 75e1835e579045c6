"""Reads the journal when a node starts. It finds the records that LMDB lacks, or finds that one was lost (ADR 26).

A record is begun only when the one before it is durable. So only the last record can be torn. Then at least one of its
sectors was never written, and nobody was told that the record was stored. Every other difference from what was written
is damage.
"""

import os
from pathlib import Path
from typing import NamedTuple

from node.storage.errors import damaged, unknown_version
from node.storage.journal import record
from node.storage.journal.blocks import BLOCK_BYTES, DATA_BYTES, Stamps, Written, read
from node.storage.journal.record import Journaled


class FoundRecord(NamedTuple):
    """A record that was found in a segment."""

    sequence: int
    segment: int
    writes: list[Journaled]


class Scan:
    """Looks through the segments one by one.

    Args:
        folder: the data directory.
        seed: of all checksums.
        folded: only records above this sequence count.

    Each method raises DamagedStore or UnknownVersion.
    """

    def __init__(self, folder: Path, seed: bytes, folded: int) -> None:
        self._folder = folder
        self._seed = seed
        self._stamps = Stamps(seed)
        self._folded = folded
        self._found: list[FoundRecord] = []
        self._begun = folded  # the newest record of which at least one sector is there

    def add(self, segment: int, fd: int, size: int) -> None:
        """Find the records in a segment. Raises OSError, too."""
        name = f"journal.{segment}"
        content = bytearray(size)
        if (count := os.preadv(fd, [content], 0)) < size:
            raise damaged(self._folder, f"{name} has {count} bytes and had {size}")
        try:
            written = self._stamps.written(content, self._folded)
        except ValueError as error:
            raise damaged(self._folder, f"{name}: {error}") from error
        data = read(fd, 0, size // BLOCK_BYTES) if written else memoryview(b"")
        for part in written:
            self._begun = max(self._begun, part.sequence)
            if part.is_cut_off:  # the file was long enough before the record was begun
                raise damaged(self._folder, f"{name} ends within record {part.sequence}")
            if part.is_complete:
                writes = self._decode(data, segment, part)
                if writes is None:
                    raise damaged(
                        self._folder, f"record {part.sequence} in {name} does not match its checksum"
                    )
                self._found.append(FoundRecord(part.sequence, segment, writes))

    def records(self, promised: int) -> list[FoundRecord]:
        """Return all records in order, after all segments were added. Args: promised: this record was durable."""
        self._found.sort()
        for expected, found in enumerate(self._found, self._folded + 1):
            if found.sequence != expected:
                raise damaged(
                    self._folder, f"record {expected} of the journal is missing, but a later one is there"
                )
        last = self._folded + len(self._found)
        if last < max(promised, self._begun - 1):
            raise damaged(
                self._folder, f"record {last + 1} of the journal is missing, but a later one was begun"
            )
        return self._found

    def _decode(self, data: memoryview, segment: int, part: Written) -> list[Journaled] | None:
        at = part.offset // BLOCK_BYTES * DATA_BYTES
        lengths = record.lengths_at(data, at, self._seed)
        if lengths is None and (magic := record.other_version_at(data, at, self._seed)):
            raise unknown_version(self._folder, f"a journal with records of version {magic!r}")
        if lengths is None or lengths[0] != part.sequence:
            return None
        rows_at = at + record.HEADER_BYTES + lengths[1]
        writes = record.decode(data[at + record.HEADER_BYTES : rows_at], segment, rows_at)
        return writes if record.rows_are_whole(data, writes) else None
