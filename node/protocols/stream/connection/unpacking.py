"""Unpacks the Publish frames that `pack_frames` leaves: large ones, and those with sub-entries or a refused entry.

A few bytes can decompress to megabytes, and one read can hold thousands of them. So the work is done in **steps**.
Between two steps the connection has a backlog, and the node serves its other clients. No batch is unpacked before the
node has room for all that it can become.
"""

from collections.abc import Callable, Generator
from typing import Final

from node.errors import ContentTooLarge, FrameError, PreconditionFailed, SoftError
from node.limits import RUN_BYTES_MAX_DEFAULT, STREAM_SUB_ENTRY_BYTES_MAX
from node.protocols.stream.connection.publisher import Publisher
from node.protocols.stream.wire.codec import pack_batch
from node.protocols.stream.wire.entries import Entry, check_entry_header, decompress_batch, read_entries
from node.protocols.stream.wire.messages import Target

STEP_BYTES: Final = 8 << 20
"""The work of one step: bytes that were decompressed, and bytes of records."""
ENTRY_COST_BYTES: Final = 2048
"""Each entry counts as so many bytes more."""
CONVERSION_COST_FACTOR: Final = 32
"""A byte that Python must convert counts as so many."""
PIECE_BYTES: Final = 16 << 10
"""A step can end after so much of a batch."""
RECORDS_BYTES_MAX: Final = 2 * STREAM_SUB_ENTRY_BYTES_MAX
RECORD_OVERHEAD_BYTES: Final = 128
"""Beside the name of its stream and its filter value, a record and its id are at most so much larger than a message."""

Steps = Generator[tuple[int, int]]
"""It yields at the end of a step, with the memory that it waits for, and that which it has for a batch under way."""


class Unpacker:
    """The work of one connection. `work_bytes` is that of the present step."""

    __slots__ = ("work_bytes",)

    def __init__(self) -> None:
        self.work_bytes = 0

    def unpack(
        self, publisher: Publisher, frame: bytes, version: int, may_expand: Callable[[int], bool]
    ) -> Steps:
        """Publish or refuse each entry of a frame. Raises FrameError, behind the entries before the fault."""
        burst, entries = _Burst(publisher), read_entries(frame, version)
        try:
            for entry in entries:
                self.work_bytes += ENTRY_COST_BYTES
                try:
                    check_entry_header(entry)
                    needed_bytes = 0 if entry.is_plain else _memory_bytes_for(entry, publisher.target)
                    while needed_bytes and not may_expand(needed_bytes):
                        burst.emit()
                        yield needed_bytes, 0
                    self.work_bytes += entry.batch_bytes
                    # No local variable may keep the records while the connection waits.
                    burst.add(entry, (yield from self._records_of(entry, burst, needed_bytes)))
                except SoftError as error:
                    if publisher.target.is_named:
                        burst.emit()
                    publisher.refuse(entry.packed_id, error)
                    error.drop_traceback()
                if publisher.is_ended:  # during a wait, before which all earlier entries were emitted
                    publisher.reject_entries(b"".join([each.packed_id for each in (entry, *entries)]))
                    return
                if self.work_bytes > STEP_BYTES:
                    burst.emit()
                    yield 0, 0
        except FrameError:
            burst.emit()
            raise
        burst.emit()

    def _records_of(
        self, entry: Entry, burst: _Burst, needed_bytes: int
    ) -> Generator[tuple[int, int], None, bytes]:
        batch, target = decompress_batch(entry), burst.publisher.target
        pieces: list[bytes] = []
        offset = count = size_bytes = 0
        while offset < len(batch):
            if pieces and self.work_bytes > STEP_BYTES:
                burst.emit()
                yield 0, needed_bytes
            target.converted_bytes = 0
            records, taken, offset = pack_batch(
                batch, offset, offset + PIECE_BYTES, entry.filter_value, target
            )
            if not taken:
                raise _fault_at(batch, offset, target)
            pieces.append(records)
            count += taken
            size_bytes += len(records)
            self.work_bytes += len(records) + CONVERSION_COST_FACTOR * target.converted_bytes
            if count > entry.messages:
                break
            if size_bytes > RECORDS_BYTES_MAX and not entry.is_plain:
                raise ContentTooLarge(f"the records of a sub-entry take more than {RECORDS_BYTES_MAX} bytes")
        if count != entry.messages:
            raise PreconditionFailed(
                f"a sub-entry does not have the {entry.messages} messages that it claims"
            )
        return b"".join(pieces)


def _memory_bytes_for(entry: Entry, target: Target) -> int:
    """The memory for a batch and its records, by what its entry claims."""
    added_bytes = entry.messages * (RECORD_OVERHEAD_BYTES + len(target.args) + len(entry.filter_value or b""))
    return entry.batch_bytes + min(entry.batch_bytes + added_bytes, RECORDS_BYTES_MAX)


def _fault_at(batch: bytes, offset: int, target: Target) -> SoftError:
    if offset + 4 + int.from_bytes(batch[offset : offset + 4]) > len(batch):
        return PreconditionFailed("a sub-entry ends within a message")
    return ContentTooLarge(f"a message has more than {target.message_bytes_max} bytes")


class _Burst:
    """Joins entries to runs. No entry is cut, and the ids of a named publisher rise."""

    __slots__ = ("_counts", "_ids", "_run_bytes", "_runs", "publisher")

    def __init__(self, publisher: Publisher) -> None:
        self.publisher = publisher
        self._runs: list[list[tuple[int, bytes]]] = []
        self._ids: list[bytes] = []
        self._counts: list[int] = []
        self._run_bytes = 0

    def add(self, entry: Entry, records: bytes) -> None:
        if self._ids and self.publisher.target.is_named and entry.packed_id <= self._ids[-1]:
            self.emit()
        if not self._runs or self._run_bytes + len(records) > RUN_BYTES_MAX_DEFAULT:
            self._runs.append([])
            self._run_bytes = 0
        self._runs[-1].append((entry.messages, records))
        self._run_bytes += len(records)
        self._ids.append(entry.packed_id)
        self._counts.append(entry.messages)

    def emit(self) -> None:
        publisher, counts = self.publisher, self._counts
        if counts and not publisher.is_ended:
            runs = [
                (publisher.target.args, sum([count for count, _ in run]), b"".join([each for _, each in run]))
                for run in self._runs
            ]
            ids = b"".join([packed_id * count for packed_id, count in zip(self._ids, counts, strict=True)])
            publisher.publish(runs, ids, counts)
        self._runs, self._ids, self._counts = [], [], []
