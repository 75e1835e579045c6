"""Finds the log entries of a backup's group by their indexes, in any order, with one part in memory.

A part can only be read whole. Most queues ask for their entries in the order of the log, and so for each part once.
Priorities, returns and delays make a queue jump between the parts. So a part that is asked for again is copied to a
temporary file, from which single entries can be read, and no part is fetched more than twice.
"""

import contextlib
import os
import tempfile
from bisect import bisect_left
from collections.abc import Container
from pathlib import Path
from typing import IO

from cluster.interfaces import LostEntry
from cluster.types import Entry
from node.backup import keys
from node.backup.errors import BackupError, DamagedBackup
from node.backup.manifest import Group, Part
from node.backup.parts import PartReader
from node.fatal_errors import describe


class EntryLookup:
    """Only the `wanted` entries can be found. The temporary file is in `scratch`, or in the system's directory."""

    def __init__(
        self, reader: PartReader, group: Group, wanted: Container[int], scratch: Path | None
    ) -> None:
        self._reader = reader
        self._parts = group.entries
        self._last_indexes = [part.last for part in group.entries]
        self._lost = set(group.lost)
        self._wanted = wanted
        self._fetched_names: set[str] = set()
        self._in_memory: dict[int, Entry] = {}
        self._spool = _Spool(scratch, is_encrypted=any(part.is_encrypted for part in group.entries))

    def entry(self, index: int) -> Entry:
        """Raises LostEntry if the cluster had lost it, and else BackupError."""
        if index in self._lost:
            raise LostEntry(index)
        if (entry := self._at_hand(index)) is not None:
            return entry
        place = bisect_left(self._last_indexes, index)
        if place < len(self._parts):
            self._fetch(self._parts[place])
        if (entry := self._at_hand(index)) is None:
            raise DamagedBackup(f"no file has the log entry {index}")
        return entry

    def close(self) -> None:
        self._spool.close()

    def _at_hand(self, index: int) -> Entry | None:
        return self._in_memory.get(index) or self._spool.read(index)

    def _fetch(self, part: Part) -> None:
        entries = (entry for entry in self._reader.entries([part]) if entry.index in self._wanted)
        self._in_memory.clear()
        if part.name in self._fetched_names:
            for entry in entries:
                self._spool.add(entry)
        else:
            self._fetched_names.add(part.name)
            self._in_memory.update((entry.index, entry) for entry in entries)


class _Spool:
    """Entries in a file without a name, which is gone when the process ends in whatever way.

    The disk would still have its blocks. So those of an encrypted backup are encrypted to a key that is never stored.
    """

    def __init__(self, directory: Path | None, *, is_encrypted: bool) -> None:
        self._directory = directory
        self._identities = keys.Identities([keys.throwaway_identity()] if is_encrypted else [])
        self._file: IO[bytes] | None = None
        self._places: dict[int, tuple[Entry, int, int]] = {}  # the entry without data; their offset and size
        self._last_read: Entry | None = None

    def add(self, entry: Entry) -> None:
        recipients = self._identities.recipients
        data = keys.encrypt(entry.data, recipients) if recipients else entry.data
        try:
            if self._file is None:
                self._file = tempfile.TemporaryFile(dir=self._directory)  # noqa: SIM115  # see `close`
            self._places[entry.index] = entry._replace(data=b""), self._file.tell(), len(data)
            self._file.write(data)
            self._file.flush()
        except OSError as error:
            where = self._directory or tempfile.gettempdir()
            raise BackupError(f"cannot write a temporary file in {where}: {describe(error)}") from error

    def read(self, index: int) -> Entry | None:
        if self._file is None or index not in self._places:
            return None
        if self._last_read is None or self._last_read.index != index:
            entry, offset, size_bytes = self._places[index]
            data = os.pread(self._file.fileno(), size_bytes, offset)
            if self._identities.recipients:
                data = self._identities.decrypt(data, "a temporary file")
            self._last_read = entry._replace(data=data)
        return self._last_read

    def close(self) -> None:
        if self._file is not None:
            with contextlib.suppress(OSError):  # it repeats a write that `add` has reported
                self._file.close()
