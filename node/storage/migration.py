"""Migrates a data directory of format 5. Its journal had no stamps, and its meta rows no checksums.

The old journal is first flushed into LMDB, by the rules of its own format. One transaction then changes the format,
and only after it are the journal's files recreated. So a crash at any point leaves an intact directory of one
format.
"""

import os
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import lmdb

from cluster.types import Configuration
from node.storage.delta import UnflushedDeltas
from node.storage.delta_writer import DeltaWriter
from node.storage.errors import damaged
from node.storage.journal import record
from node.storage.journal.blocks import BLOCK_BYTES
from node.storage.journal.journal import SEGMENTS
from node.storage.journal.record import Journaled, RowLocation
from node.storage.journal.replay import ReplayedRecord
from node.storage.live_sizes import LiveSizes
from node.storage.lmdb import schema
from node.storage.lmdb.meta_table import FORMAT, MetaTable


def migrate(path: Path, environment: Any, meta: MetaTable, new_format: str) -> None:
    """Flush the old journal into LMDB, and give the directory the present format.

    Raises:
        DamagedStore: a row, a table or a record is missing.
    """
    rows = meta.plain()
    # The format is the one row without a checksum, and only the present format counts its groups.
    if b"groups" in rows or b"uuid" not in rows or not rows.get(b"journal", "0").isdecimal():
        raise damaged(path, f"its table meta is not one of format {rows[FORMAT]}")
    directory = LegacyDirectory(path, environment)
    if b"journal" in rows:
        unflushed = UnflushedDeltas()
        for sequence, segment, writes in directory.records(rows[b"uuid"].encode(), int(rows[b"journal"])):
            unflushed.add(segment, sequence, writes)
        DeltaWriter(directory, directory.read).flush_all(unflushed)
    meta.put({**rows, b"journal": "", b"groups": str(len(directory.groups)), FORMAT: new_format})


class LegacyDirectory:
    """The journal and the LMDB of an earlier format, as a `node.storage.delta_writer.FlushTarget`."""

    def __init__(self, path: Path, environment: Any) -> None:
        """Open the tables. Raises DamagedStore."""
        self._path = path
        self.lmdb = environment
        self.tables = {
            name: self._table(name) for name in (b"meta", b"groups", b"live", b"rows", b"row_pieces")
        }
        with environment.begin() as txn, txn.cursor(self.tables[b"groups"]) as cursor:
            split = [schema.split_group_key(key) for key in cursor.iternext(values=False)]
        self.live_sizes = LiveSizes(environment, self.tables[b"live"])
        self.deleted: frozenset[int] = frozenset()
        self.groups = [group for group, kind in split if kind == schema.SNAPSHOT]
        self.tables |= {name: self._table(name) for name in map(schema.log_table, self.groups)}

    def records(self, seed: bytes, flushed: int) -> list[ReplayedRecord]:
        """All records that LMDB lacks, in order.

        That format cannot tell whether its last record is torn or damaged. It counts as torn, as it did then.

        Raises:
            DamagedStore: a record is missing, and a later one was begun.
        """
        records, begun = [], flushed
        for segment in range(SEGMENTS):
            for sequence, writes in self._scan(segment, seed, flushed):
                begun = max(begun, sequence)
                if writes is not None:
                    records.append(ReplayedRecord(sequence, segment, writes))
        records.sort(key=lambda each: each.sequence)
        last = flushed + len(records)
        if [each.sequence for each in records] != list(range(flushed + 1, last + 1)) or begun > last + 1:
            raise damaged(self._path, f"a record of the journal before record {begun} is missing")
        return records

    def read(self, location: RowLocation) -> bytes:
        with (self._path / f"journal.{location.segment}").open("rb", buffering=0) as file:
            return os.pread(file.fileno(), location.length, location.offset)

    @property
    def is_flushing(self) -> bool:
        with self.lmdb.begin() as txn:
            return txn.get(b"carrying", db=self.tables[b"meta"]) is not None

    def has_log(self, group: int) -> bool:
        return group in self.groups

    def form(self, group: int, configuration: Configuration, *, recovering: bool) -> None:  # noqa: ARG002 - of the protocol
        raise damaged(self._path, f"the journal adds group {group}, which its format cannot do")

    def log(self, group: int) -> Any:
        """Handle of the log table of a group. Raises DamagedStore."""
        if group not in self.groups:
            raise damaged(self._path, f"the journal has records of group {group}, which LMDB lacks")
        return self.tables[schema.log_table(group)]

    def put_deleted(self, txn: Any, groups: Iterable[int]) -> None:  # noqa: ARG002 - of the protocol
        raise damaged(self._path, f"the journal deletes groups {sorted(groups)}, which its format cannot do")

    def put_flushing(self, txn: Any) -> None:
        txn.put(b"carrying", b"yes", db=self.tables[b"meta"])

    def put_flushed(self, txn: Any, sequence: int) -> None:
        txn.put(b"journal", b"%d" % sequence, db=self.tables[b"meta"])
        txn.delete(b"carrying", db=self.tables[b"meta"])

    def _table(self, name: bytes) -> Any:
        try:
            return self.lmdb.open_db(name, create=False)
        except lmdb.NotFoundError as error:
            raise damaged(self._path, f"table {name.decode()} is missing") from error

    def _scan(self, segment: int, seed: bytes, flushed: int) -> Iterator[tuple[int, list[Journaled] | None]]:
        """Sequence and writes of each record above `flushed` in a file. None: its rows are damaged."""
        file = self._path / f"journal.{segment}"
        if not file.exists():
            raise damaged(self._path, f"{file.name} is missing")
        data = memoryview(file.read_bytes())
        # The seed keeps the bytes of a message from looking like a header, so every block may be tried.
        for at in range(0, len(data), BLOCK_BYTES):
            lengths = record.lengths_at(data, at, seed)
            if lengths is not None and lengths[0] > flushed:
                yield lengths[0], record.decode(data, at, lengths[1], segment)
