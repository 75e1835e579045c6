"""Replays the WAL when a node starts: returns the records that are not flushed yet, or detects a lost one (ADR 26).

A record is begun only when the one before it is durable. So only the last record can be torn. Then at least one of
its sectors was never written, and the record was never acknowledged. Every other difference from what was written is
damage.
"""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from node.storage.errors import ConfinedDamage, damaged, unknown_version
from node.storage.journal import record
from node.storage.journal.blocks import BLOCK_BYTES, DATA_BYTES, Stamps, WrittenRecord, check_end, read
from node.storage.journal.record import Journaled

SCAN_CHUNK_BYTES = 256 * BLOCK_BYTES


class ReplayedRecord(NamedTuple):
    sequence: int
    segment: int
    writes: list[Journaled]


class Scan:
    """Collects the records of the segments, one segment at a time.

    Args:
        seed: of all checksums.
        flushed: only records above this sequence count.
        is_lenient: accept damage that hides no write. Damaged entries are returned, and fail whoever reads them.

    Each method raises DamagedStore or UnknownVersion.
    """

    def __init__(self, directory: Path, seed: bytes, flushed: int, *, is_lenient: bool = False) -> None:
        self._is_lenient = is_lenient
        self._directory = directory
        self._checksum_seed = seed
        self._stamps = Stamps(seed)
        self._flushed_sequence = flushed
        self._records: list[ReplayedRecord] = []
        self._last_begun_sequence = flushed  # the newest record of which at least one sector is there

    def add(self, segment: int, fd: int, size: int) -> None:
        """Find the records in a segment. Raises OSError, too."""
        name = f"journal.{segment}"
        try:
            written = self._stamps.written(
                self._pieces(name, fd, size), self._flushed_sequence, is_lenient=self._is_lenient
            )
        except ValueError as error:
            raise damaged(self._directory, f"{name}: {error}", ConfinedDamage) from error
        data = read(fd, 0, size // BLOCK_BYTES) if written else memoryview(b"")
        for part in written:
            self._last_begun_sequence = max(self._last_begun_sequence, part.sequence)
            if part.is_cut_off:  # the file was long enough before the record was begun
                raise damaged(self._directory, f"{name} ends within record {part.sequence}")
            if part.is_complete:
                writes = self._decode(data, segment, part)
                if writes is None:
                    raise damaged(
                        self._directory,
                        f"record {part.sequence} in {name} does not match its checksum",
                        ConfinedDamage,
                    )
                self._records.append(ReplayedRecord(part.sequence, segment, writes))

    def _pieces(self, name: str, fd: int, size: int) -> Iterator[memoryview]:
        """They share one buffer: fresh memory for a whole segment would cost more than reading it."""
        buffer = memoryview(bytearray(SCAN_CHUNK_BYTES))
        for start in range(0, size, SCAN_CHUNK_BYTES):
            piece = buffer[: size - start]
            if (count := os.preadv(fd, [piece], start)) < len(piece):
                check_end(fd, start + count)
                raise damaged(self._directory, f"{name} has {start + count} bytes and had {size}")
            yield piece

    def records(self, promised: int) -> list[ReplayedRecord]:
        """Return all records in order, after all segments were added. Record `promised` was durable."""
        self._records.sort()
        for expected, scanned in enumerate(self._records, self._flushed_sequence + 1):
            if scanned.sequence != expected:
                raise damaged(
                    self._directory, f"record {expected} of the journal is missing, but a later one is there"
                )
        last = self._flushed_sequence + len(self._records)
        if last < max(promised, self._last_begun_sequence - 1):
            raise damaged(
                self._directory, f"record {last + 1} of the journal is missing, but a later one was begun"
            )
        return self._records

    def _decode(self, data: memoryview, segment: int, part: WrittenRecord) -> list[Journaled] | None:
        at = part.offset // BLOCK_BYTES * DATA_BYTES
        lengths = record.lengths_at(data, at, self._checksum_seed)
        if lengths is None and (magic := record.other_version_at(data, at, self._checksum_seed)):
            raise unknown_version(self._directory, f"a journal with records of version {magic!r}")
        if lengths is None or lengths[0] != part.sequence:
            return None
        return record.decode(data, at, lengths[1], segment, checks_rows=not self._is_lenient)
