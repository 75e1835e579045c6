"""Verifies a file of the WAL as the next start would: the stamps of all sectors, and the unflushed records."""

from collections.abc import Iterator
from contextlib import closing
from functools import partial
from struct import Struct

from node.storage.environment import Environment
from node.storage.journal import blocks, record
from node.storage.journal.blocks import BLOCK_BYTES, DATA_BYTES, Stamps
from node.storage.journal.journal import SEGMENTS
from node.storage.lmdb import schema
from node.storage.scrub.direct_file import READ_BYTES_MAX, DirectFile, Unreadable
from node.storage.scrub.state import Cursor, Damage, DamageKind, StepResult

SEGMENT_NAMES = tuple(f"journal.{segment}" for segment in range(SEGMENTS))
STEP_BYTES = 512 << 10

_CURSOR_KEY = Struct(">QQQ")  # `Journal.durable_part`'s sequence, the last record's sequence, offset


def check_segment(environment: Environment, cursor: Cursor) -> StepResult:
    """Take one step, while the journal is written. The first damage ends the check. Raises OSError."""
    journal, name, segment = environment.journal, cursor.part, SEGMENT_NAMES.index(cursor.part)
    freed_at, filled = journal.durable_part(segment)
    begun_at, sequence, start = _CURSOR_KEY.unpack(cursor.key) if cursor.key else (freed_at, freed_at, 0)
    if begun_at != freed_at:  # LMDB has its records by now
        filled = 0
    offset, end, damages = start, max(filled, journal.segment_bytes), []
    with closing(DirectFile(environment.path / name)) as file:
        reader = _SegmentReader(file, environment.uuid.encode(), journal.sequence)
        try:
            while offset < min(filled, start + STEP_BYTES):
                sequence, offset = reader.check_record(offset, filled, after=sequence)
            if offset == start:
                begun_at, offset = (1 << 64) - 1, min(end, start + 4 * STEP_BYTES)  # no record begins there
                reader.check_stamps(start, offset)
        except ValueError as error:
            if journal.durable_part(segment)[0] != freed_at:
                return StepResult([], cursor, 0, file.cost_bytes)
            harm = DamageKind.FILE if isinstance(error, Unreadable) else DamageKind.SEGMENT
            offset, damages = end, [Damage(name, b"", harm, f"{name}, where {error}")]
    rest = Cursor(name, _CURSOR_KEY.pack(begun_at, sequence, offset)) if offset < end else None
    return StepResult(damages, rest, max(0, offset - start), file.cost_bytes)


class _SegmentReader:
    """Its methods raise ValueError."""

    def __init__(self, file: DirectFile, seed: bytes, newest: int) -> None:
        self._file = file
        self._seed = seed
        self._stamps = Stamps(seed)
        self._newest_sequence = newest

    def check_stamps(self, start: int, stop: int) -> None:
        for at in range(start, stop, READ_BYTES_MAX):
            self._read_checked_blocks(at, min(READ_BYTES_MAX, stop - at))

    def check_record(self, offset: int, filled: int, *, after: int) -> tuple[int, int]:
        """Returns its sequence and its end. A lost write leaves an intact record with an old sequence."""
        at, wrong = offset // BLOCK_BYTES * DATA_BYTES, f"the record at byte {offset} has changed"
        head = self._read_data(at, DATA_BYTES)
        head_bytes = record.head_bytes(head)
        if len(head) < head_bytes <= filled - offset:
            head = self._read_data(at, head_bytes)
        lengths = record.lengths_at(memoryview(head), 0, self._seed)
        if lengths is None or lengths[0] <= after:
            raise ValueError(wrong)
        writes = record.decode(memoryview(head), 0, lengths[1], 0, checks_rows=False) or []
        for group, row in [
            (each.write.group, row) for each in writes for row in each.entries + each.live_rows
        ]:
            start, stop = at + row.offset, at + row.offset + row.length
            first = head[row.offset : row.offset + row.length]
            if len(first) < row.length:
                first = self._read_data(start, min(row.length, READ_BYTES_MAX))
            further = partial(self._read_chunks, start + len(first), stop)
            if not schema.pieces_are_intact(group, row.index, first, further):
                raise ValueError(wrong)
        return lengths[0], offset + blocks.file_bytes(head_bytes + lengths[2])

    def _read_chunks(self, start: int, stop: int) -> Iterator[bytes]:
        return (
            self._read_data(at, min(READ_BYTES_MAX, stop - at)) for at in range(start, stop, READ_BYTES_MAX)
        )

    def _read_data(self, at: int, length: int) -> bytes:
        block, start = divmod(at, DATA_BYTES)
        stamped = self._read_checked_blocks(block * BLOCK_BYTES, blocks.file_bytes(start + length))
        return blocks.strip_stamps(stamped)[start : start + length]

    def _read_checked_blocks(self, offset: int, length: int) -> bytes:
        data = self._file.read(offset, length)
        try:
            self._stamps.written([data], self._newest_sequence)
        except ValueError as error:
            raise ValueError(f"a sector after byte {offset} bears no valid stamp") from error
        return data
