"""The files that hold a backup's rows, live indexes and log entries. Only one of them is in memory at a time."""

import hashlib
import struct
import zlib
from collections.abc import Callable, Iterable, Iterator, Sequence

from cluster.types import Entry
from node.backup.errors import DamagedBackup
from node.backup.keys import Identities, encrypt
from node.backup.manifest import ENCRYPTED_SUFFIX, Group, Part
from node.backup.targets.target import Target

PART_BYTES = 8 << 20
"""A part ends with the record that takes it to this size, before compression."""
COMPRESSION_SAMPLE_BYTES = 64 << 10

_ROW_HEADER = struct.Struct(">II")  # sizes of key and value
_INDEX = struct.Struct(">Q")
_ENTRY_HEADER = struct.Struct(">QQBqI")  # index, term, kind, ts, size of the data

Row = tuple[bytes, bytes]


class PartWriter:
    """Writes records of one kind, of one group, to files with the names `prefix`-0, `prefix`-1 and so on.

    With `recipients`, each file is encrypted before the target sees it.
    """

    def __init__(self, target: Target, prefix: str, recipients: Sequence[str] = ()) -> None:
        self.parts: list[Part] = []
        self._target = target
        self._prefix = prefix
        self._recipients = recipients
        self._buffer = bytearray()
        self._records = self._first_index = self._last_index = 0

    def add_row(self, key: bytes, value: bytes) -> None:
        self._add(0, _ROW_HEADER.pack(len(key), len(value)) + key, value)

    def add_index(self, index: int) -> None:
        self._add(index, _INDEX.pack(index), b"")

    def add_entry(self, entry: Entry) -> None:
        head = _ENTRY_HEADER.pack(entry.index, entry.term, entry.kind, entry.ts, len(entry.data))
        self._add(entry.index, head, entry.data)

    def _add(self, index: int, head: bytes, data: bytes) -> None:
        if not self._records:
            self._first_index = index
        self._last_index = index
        self._records += 1
        self._buffer += head
        self._buffer += data
        if len(self._buffer) >= PART_BYTES:
            self.flush()

    def flush(self) -> None:
        """End the current part, if it has a record."""
        if not self._records:
            return
        is_compressed = _is_compressible(self._buffer)
        data = zlib.compress(self._buffer, 1) if is_compressed else bytes(self._buffer)
        records_bytes, self._buffer = len(self._buffer), bytearray()
        name = f"{self._prefix}-{len(self.parts)}"
        if self._recipients:
            name, data = name + ENCRYPTED_SUFFIX, encrypt(data, self._recipients)
        self.parts.append(
            Part(
                name=name,
                size_bytes=len(data),
                sha256=hashlib.sha256(data).hexdigest(),
                etag=self._target.write(name, data).etag,
                compression="zlib" if is_compressed else "none",
                records_bytes=records_bytes,
                records=self._records,
                first=self._first_index,
                last=self._last_index,
            )
        )
        self._records = 0


def _is_compressible(data: bytearray) -> bool:
    """Whether a sample shrinks to half. zlib is slowest on the data that gain least."""
    start = max(0, len(data) - COMPRESSION_SAMPLE_BYTES) // 2
    sample = data[start : start + COMPRESSION_SAMPLE_BYTES]
    return len(zlib.compress(sample, 1)) * 2 <= len(sample)


class PartReader:
    """Every method raises DamagedBackup before it gives a record of a part that is not as it was written."""

    def __init__(
        self,
        target: Target,
        on_read: Callable[[int], None] = lambda _: None,
        identities: Identities | None = None,
    ) -> None:
        """`on_read` gets the size of each part. Only the records of encrypted parts need `identities`."""
        self._identities = identities or Identities()
        self._target = target
        self._on_read = on_read

    def read(self, part: Part) -> bytes:
        """The file as it is stored, checked."""
        data = self._target.read(part.name)
        if data is None:
            raise DamagedBackup(f"{part.name} is missing")
        if len(data) != part.size_bytes:
            raise DamagedBackup(f"{part.name} has {len(data)} bytes, not {part.size_bytes}")
        if hashlib.sha256(data).hexdigest() != part.sha256:
            raise DamagedBackup(f"{part.name} does not match its checksum")
        self._on_read(len(data))
        return data

    def rows(self, parts: Iterable[Part]) -> Iterator[Row]:
        for part in parts:
            data, at = self._records(part), 0
            while at < len(data):
                key_bytes, value_bytes = _ROW_HEADER.unpack_from(data, at)
                key = at + _ROW_HEADER.size
                at = key + key_bytes + value_bytes
                yield data[key : key + key_bytes], data[key + key_bytes : at]

    def indexes(self, parts: Iterable[Part]) -> Iterator[int]:
        for part in parts:
            yield from (index for (index,) in _INDEX.iter_unpack(self._records(part)))

    def entries(self, parts: Iterable[Part]) -> Iterator[Entry]:
        for part in parts:
            data, at = self._records(part), 0
            while at < len(data):
                index, term, kind, ts, size_bytes = _ENTRY_HEADER.unpack_from(data, at)
                at += _ENTRY_HEADER.size + size_bytes
                yield Entry(index, term, kind, ts, data[at - size_bytes : at])

    def _records(self, part: Part) -> bytes:
        data = self.read(part)
        if part.is_encrypted:
            data = self._identities.decrypt(data, part.name)
        try:
            records = zlib.decompress(data) if part.compression == "zlib" else data
        except zlib.error:
            records = b""
        if len(records) != part.records_bytes:
            raise DamagedBackup(f"{part.name} does not have the records that the manifest describes")
        return records


def live_entries(reader: PartReader, group: Group) -> Iterator[Entry]:
    """The live entries of a group that were not lost, without those consumed in their parts. Raises DamagedBackup."""
    stored, lost = reader.entries(group.entries), set(group.lost)
    for index in reader.indexes(group.live):
        if index not in lost:
            entry = next((each for each in stored if each.index >= index), None)
            if entry is None or entry.index != index:
                raise DamagedBackup(f"no file has the log entry {index}, which {group.live[0].name} lists")
            yield entry
