"""The journal, the write-ahead log (WAL): a ring of files in front of LMDB. A turn is durable once its record is here
(ADR 13).

Records stand one behind the other, and each one begins with a new block. So a torn write never touches an earlier
record. The files of the ring (segments) are filled once, and then written again and again. So an append changes neither
the size of a file nor its place on the disk, and needs only one sync. A segment may still hold records of its last
use. Their sequences show this, because LMDB has already reached them. Records go to the disk from memory of our own,
past the page cache (ADR 13).

Every sector is stamped by its record (blocks.py). So a replay can tell a torn record from damage (replay.py).
Offsets in a `RowLocation` count only the bytes of records, not those of stamps.

This module does not know which segments may be written again: see `release`. Only one thread may use the journal,
but any thread may call `read`, `drop_page_cache`, `durable_part` and `blank`.
"""

import errno
import itertools
import os
from collections import deque
from collections.abc import Sequence
from pathlib import Path

from cluster.interfaces import GroupWrite
from node.storage.checksum import Buffer
from node.storage.errors import (
    ConfinedDamage,
    DamagedStore,
    StoreError,
    as_store_error,
    damaged,
    lacks_space,
    unreadable,
)
from node.storage.fsync import sync_directory
from node.storage.journal import blocks, codec, record
from node.storage.journal.aio import AlignedBuffer, AsyncWrite
from node.storage.journal.blocks import BLOCK_BYTES, DATA_BYTES
from node.storage.journal.record import Body, Journaled, RowLocation
from node.storage.journal.replay import ReplayedRecord, Scan

SEGMENTS = 10
SEGMENT_BYTES = 8 << 20
"""80 MiB in all. The flusher is up to 8 segments behind (node/storage/flusher.py). So the journal has the last 56 MiB
or more, and most messages are published, consumed and trimmed within them. A start reads them in well under a second.
A shorter file is taken for damaged, so a larger size needs a new format.
"""
FILL_BYTES = 1 << 20
"""A new file is filled in writes of this size."""
BUFFER_BYTES = 8 << 20
"""Memory that is kept for records. A larger one takes several writes. Most are below `RECORD_BYTES_MAX`."""
SEGMENT_ENTRIES_MAX = 6000
"""Entries and checkpoint rows in a segment. Each takes about 400 bytes of memory, so all of them take about 24 MB."""


_PendingAppend = tuple[int, Sequence[Buffer], int, int, int]
"""Segment, the parts of the record, length, offset in the file, and offset of the rows."""


class Journal:
    """The files journal.0, journal.1 ... of a data directory.

    Args:
        seed: of all checksums. Each data directory has its own.
        flushed: sequence that LMDB has reached. Only records above it count.
        promised: sequence of a record that is known to have been durable. The journal must have this record, unless it
            is flushed.
        direct_commits: how many transactions LMDB has that bypassed the journal. No receipt may name more.
        is_new: the directory has no journal of this format yet. Otherwise each file must be there.
        sync: False only in tests.
        segment_bytes: usual size of a file. A larger record makes its file larger for a while.

    Attributes:
        sequence: of the last record that was begun.
        mark: high-water mark: sequence of the last durable record. It never falls, not even after a restart.
        segment: that of the last record.
        unflushed_bytes: bytes of records that are not flushed into LMDB yet.
        is_appending: a record is in flight.
        room_bytes: while none is, a record up to this length needs neither `reserve` nor `allocate`.

    Raises:
        DamagedStore: a file is missing or too short.
        StoreError
    """

    def __init__(
        self,
        directory: Path,
        *,
        seed: bytes,
        flushed: int,
        promised: int = 0,
        direct_commits: int = 0,
        is_new: bool,
        sync: bool = True,
        segment_bytes: int = SEGMENT_BYTES,
    ) -> None:
        self._directory = directory
        self._checksum_seed = seed
        self._flushed_sequence = self.sequence = self.mark = flushed
        self._known_durable_sequence = promised
        self._direct_commits = direct_commits
        self._segment_bytes = segment_bytes
        self._write_fds: list[int] = []  # to append
        self._read_fds: list[int] = []
        self._buffer = AlignedBuffer(BUFFER_BYTES)
        self._in_flight: _PendingAppend | None = None
        self.is_appending = False
        self.unflushed_bytes = self.room_bytes = 0
        self._written_bytes = 0  # how much of the record in flight is written
        self._disk = AsyncWrite()
        self.segment = 0
        self._segment_entry_count = 0  # in the current segment
        self._filled = [0] * SEGMENTS  # bytes in each segment; 0: it is free
        self._free_segments: deque[int] = deque()
        self._freed_at_sequence = [flushed] * SEGMENTS  # the sequence when each segment was last released
        self._withheld_segment: int | None = None
        self._is_closing = False
        self._file_sizes: list[int] = []
        try:
            self._open_files(is_new=is_new, sync=sync)
        except OSError as error:
            self.close()
            if lacks_space(error):
                raise as_store_error(error, directory) from error
            raise StoreError(f"journal of data directory {directory} cannot be used: {error}") from error
        except DamagedStore:
            self.close()
            raise

    def close(self) -> None:
        fds, self._write_fds, self._read_fds = self._write_fds + self._read_fds, [], []
        self._disk.close()
        for fd in fds:
            os.close(fd)

    # -- appending ---------------------------------------------------------------------------------------

    def reserve(self, length: int) -> bool:
        """Find a place for a record of `length` bytes. False: all segments are full until one is released."""
        filled = self._filled[self.segment]
        is_full = (
            filled + blocks.file_bytes(length) > self._segment_bytes
            or self._segment_entry_count >= SEGMENT_ENTRIES_MAX
        )
        if filled == 0 or not is_full:
            return True
        # At the end the file grows, because nobody releases segments any more.
        return self.roll_segment() or self._is_closing

    def allocate(self, length: int) -> bool:
        """After `reserve`, make the file long enough for a large record. False: the disk has no space for that.

        Raises:
            OSError: nothing may be promised any more.
        """
        segment = self.segment
        before, needed = self._file_sizes[segment], self._filled[segment] + blocks.file_bytes(length)
        if needed <= before:
            return True
        try:
            self._extend_segment(segment, needed)
        except OSError as error:
            if not lacks_space(error):
                raise
            os.ftruncate(self._write_fds[segment], before)
            self._file_sizes[segment] = before
            return False
        return True

    def roll_segment(self) -> bool:
        """Close the current segment, so that it can be flushed. False: a record is in flight, or no segment is free."""
        if self.is_appending:
            return False
        if self._filled[self.segment]:
            if not self._free_segments:
                return False
            self.segment, self._segment_entry_count = self._free_segments.popleft(), 0
        return True

    def append(self, body: Body) -> None:
        """Begin to make a record durable, after `reserve`. No other record may be in flight.

        Raises:
            OSError: nothing may be promised any more.
        """
        segment = self.segment
        offset, length = self._filled[segment], blocks.file_bytes(body.length)
        if offset + length > self._file_sizes[segment]:
            self._extend_segment(segment, offset + length)
        self.sequence += 1
        head = codec.header(self.sequence, body, self._checksum_seed)
        rows_at = offset // BLOCK_BYTES * DATA_BYTES + record.HEADER_BYTES + body.meta_bytes
        self._in_flight = segment, (head, *body.meta, *body.rows), length, offset, rows_at
        self.is_appending = True
        self._filled[segment] = offset + length
        self.unflushed_bytes += length
        self._write_rest()

    def repeat(self) -> None:
        """Write the whole record in flight again, after `advance` has failed for lack of space. Raises OSError."""
        self._written_bytes = 0
        self._write_rest()

    def _write_rest(self) -> None:
        """Begin to write the record in flight from `_written_bytes` on, as far as the buffer reaches."""
        assert self._in_flight is not None
        segment, parts, length, offset, _ = self._in_flight
        done = self._written_bytes
        start = done - done % BUFFER_BYTES
        size = length - start
        is_last = size <= BUFFER_BYTES
        if length > BUFFER_BYTES:
            size = min(size, BUFFER_BYTES)
            parts = blocks.slice_parts(parts, start, size)
        # Whole blocks, so that the kernel need not read the old content of the last one.
        blocks.fill(self._buffer.view[:size], parts, self._checksum_seed, self.sequence, not start, is_last)
        self._disk.begin(self._write_fds[segment], self._buffer, done - start, size, offset + done)

    def fileno(self) -> int:
        """A descriptor that is readable when the IO of the record in flight has completed."""
        return self._disk.fileno()

    def wait(self) -> None:
        self._disk.wait()

    def advance(self, writes: Sequence[GroupWrite]) -> list[Journaled] | None:
        """Call when `fileno` is readable. Returns the locations of the rows, or None if a part is not written yet.

        Raises:
            OSError: nothing may be promised any more, unless it is lack of space and `repeat` succeeds.
        """
        in_flight = self._in_flight
        assert in_flight is not None
        segment, _, length, offset, rows_at = in_flight
        self._written_bytes += self._disk.end()
        if (
            self._written_bytes < length
        ):  # a large record, or a short write; on a full disk the next call fails
            self._write_rest()
            return None
        self._in_flight, self.is_appending, self._written_bytes = None, False, 0
        self.mark = self.sequence
        for write in writes:
            self._segment_entry_count += (
                len(write.entries) + len(write.live_rows) + len(write.checkpoint_rows)
            )
            if write.trims:  # each takes a tenth of the memory
                self._segment_entry_count += len(write.trims) // 10
        room = self._segment_bytes - offset - length if self._segment_entry_count < SEGMENT_ENTRIES_MAX else 0
        self.room_bytes = room // BLOCK_BYTES * DATA_BYTES
        return codec.locate(writes, segment, rows_at)

    def release(self, segment: int) -> None:
        """A segment may be written again: LMDB has its content, and nobody has a location in it any more."""
        if not self._write_fds:
            return
        self.unflushed_bytes -= self._filled[segment]
        self._filled[segment] = 0
        self._freed_at_sequence[segment] = self.sequence  # before the file changes: see `durable_part`
        self._truncate_segment(segment)
        if segment != self._withheld_segment:
            self._free_segments.append(segment)

    def end(self) -> None:
        """From now on, let full segments grow, because no segment is released any more."""
        self._is_closing = True

    # -- reading -----------------------------------------------------------------------------------------

    def read(self, location: RowLocation) -> memoryview:
        """Read the row at a location. Its checksum is not checked. Raises ReadError."""
        first, start = divmod(location.offset, DATA_BYTES)
        count = -(-(start + location.length) // DATA_BYTES)
        try:
            data = blocks.read(self._read_fds[location.segment], first, count)
        except OSError as error:
            raise unreadable(self._directory / f"journal.{location.segment}", error) from error
        return data[start : start + location.length]

    def drop_page_cache(self, segment: int) -> None:
        """Have the kernel drop a segment from its page cache.

        A cached page is as large as the read that made it, or as the write where O_DIRECT is not possible: up to
        megabytes. If a part of such a page is written later through the page cache, the whole page counts as changed,
        and is written.
        """
        os.posix_fadvise(self._write_fds[segment], 0, 0, os.POSIX_FADV_DONTNEED)

    # -- scrubbing ---------------------------------------------------------------------------------------

    @property
    def segment_bytes(self) -> int:
        return self._segment_bytes

    def durable_part(self, segment: int) -> tuple[int, int]:
        """A sequence below those of a segment's durable records, and their bytes. They stay while that does."""
        freed_at, filled, in_flight = self._freed_at_sequence[segment], self._filled[segment], self._in_flight
        return freed_at, min(filled, in_flight[3]) if in_flight and in_flight[0] == segment else filled

    def withhold(self, segment: int | None) -> bool:
        """Keep a segment out of the ring once it is flushed, in place of any other. True: it is out now."""
        before, self._withheld_segment = self._withheld_segment, segment
        if before is not None and before != self.segment and not self._filled[before]:
            self._free_segments.append(before)
        if segment is None or self._filled[segment]:
            return False
        if segment != self.segment:
            self._free_segments.remove(segment)
        elif self._free_segments:
            self.segment, self.room_bytes = self._free_segments.popleft(), 0
        return segment != self.segment

    def blank(self, segment: int) -> None:
        """Fill a withheld segment anew. Raises OSError."""
        self._write_blank_blocks(segment, 0, self._segment_bytes)

    # -- replay ------------------------------------------------------------------------------------------

    def records(self, *, is_lenient: bool = False) -> list[ReplayedRecord]:
        """All records that LMDB lacks, in order. A torn record is left out, because it was never acknowledged.

        Raises:
            DamagedStore: a record is missing that may have been acknowledged.
        """
        scan = Scan(self._directory, self._checksum_seed, self._flushed_sequence, is_lenient=is_lenient)
        for segment, size in enumerate(self._file_sizes):
            try:
                scan.add(segment, self._read_fds[segment], size)
            except OSError as error:
                raise unreadable(self._directory / f"journal.{segment}", error) from error
        records = scan.records(self._known_durable_sequence)
        if not all(map(self._continues_lmdb, records)):
            raise damaged(self._directory, "data.mdb lacks a transaction for which the journal has a receipt")
        self.sequence = self.mark = self._flushed_sequence + len(records)
        return records

    def records_until_gap(self) -> list[ReplayedRecord]:
        """The records before the first that is lost, whatever the stamps say. Their entries may be damaged."""
        found: dict[int, ReplayedRecord] = {}
        for segment, size in enumerate(self._file_sizes):
            data = blocks.read(self._read_fds[segment], 0, size // BLOCK_BYTES)
            for at in range(0, len(data), DATA_BYTES):
                if (lengths := record.lengths_at(data, at, self._checksum_seed)) and lengths[
                    0
                ] > self._flushed_sequence:
                    writes = record.decode(data, at, lengths[1], segment, checks_rows=False)
                    found[lengths[0]] = ReplayedRecord(lengths[0], segment, writes or [])
        sequences = itertools.takewhile(found.__contains__, itertools.count(self._flushed_sequence + 1))
        return list(itertools.takewhile(self._continues_lmdb, map(found.__getitem__, sequences)))

    def _continues_lmdb(self, replayed: ReplayedRecord) -> bool:
        return record.receipted_commits(replayed.writes) <= self._direct_commits

    def begin(self, sequence: int) -> None:
        """Begin an empty journal after all records were flushed. The next record has the number after `sequence`."""
        try:
            for segment in range(SEGMENTS):
                self._truncate_segment(segment)
        except OSError as error:
            raise StoreError(
                f"journal of data directory {self._directory} cannot be written: {error}"
            ) from error
        for segment in range(SEGMENTS):
            self.drop_page_cache(segment)
        self.sequence = self.mark = self._flushed_sequence = sequence
        self._filled, self.unflushed_bytes = [0] * SEGMENTS, 0
        self.segment, self._segment_entry_count = 0, 0
        self._free_segments, self._freed_at_sequence = deque(range(1, SEGMENTS)), [sequence] * SEGMENTS

    def _open_files(self, *, is_new: bool, sync: bool) -> None:
        flags = os.O_RDWR | os.O_CLOEXEC | (os.O_CREAT | os.O_TRUNC if is_new else 0)
        for segment in range(SEGMENTS):
            path = self._directory / f"journal.{segment}"
            if not (is_new or path.exists()):
                raise damaged(self._directory, f"{path.name} is missing")
            self._write_fds.append(_open(path, flags, sync=sync))
            self._read_fds.append(os.open(path, os.O_RDONLY | os.O_CLOEXEC))
            size = os.fstat(self._write_fds[-1]).st_size
            # After a full disk a part of a block may stand at the end.
            self._file_sizes.append(size - size % BLOCK_BYTES)
            if is_new:
                self._extend_segment(segment, self._segment_bytes)
            elif size < self._segment_bytes:
                what = f"{path.name} has {size} bytes and had {self._segment_bytes} or more"
                raise damaged(self._directory, what, ConfinedDamage)
        if is_new:
            sync_directory(self._directory)

    def _truncate_segment(self, segment: int) -> None:
        """Give a file its usual size again."""
        if self._file_sizes[segment] > self._segment_bytes:
            os.ftruncate(self._write_fds[segment], self._segment_bytes)
            self._file_sizes[segment] = self._segment_bytes

    def _extend_segment(self, segment: int, size: int) -> None:
        """Make a file at least `size` bytes long, before a record is written there.

        Each new sector gets a valid stamp. So if a part of the file is lost later, it does not look like a part that
        was never written.
        """
        if self._file_sizes[segment] < size:
            self._write_blank_blocks(segment, self._file_sizes[segment], size)

    def _write_blank_blocks(self, segment: int, offset: int, size: int) -> None:
        memory = AlignedBuffer(FILL_BYTES)
        blocks.fill(memory.view, (), self._checksum_seed, blocks.BLANK_SEQUENCE, True, True)
        while offset < size:  # a short write; on a full disk the next call fails
            part = memory.view[: min(size - offset, FILL_BYTES)]
            offset += os.pwrite(self._write_fds[segment], part, offset)
            self._file_sizes[segment] = max(self._file_sizes[segment], offset)


def _open(path: Path, flags: int, *, sync: bool) -> int:
    """Open a segment for appending, past the page cache if possible (tmpfs and some of FUSE cannot do that)."""
    if not sync:
        return os.open(path, flags, 0o644)
    try:
        return os.open(path, flags | os.O_DSYNC | os.O_DIRECT, 0o644)
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
    return os.open(path, flags | os.O_DSYNC, 0o644)
