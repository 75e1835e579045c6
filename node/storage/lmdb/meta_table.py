"""The meta table of a data directory: its owner, and how far the WAL is flushed.

Each row has a checksum. Only the format has none, because older and newer programs must be able to read it.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple, Self

import lmdb

from node.storage.checksum import checksum
from node.storage.errors import converting_lmdb_errors, damaged

FORMAT = b"format"
_CHECKSUM_BYTES = 4


class JournalProgress(NamedTuple):
    """How far the WAL was flushed at LMDB's last commit.

    Args:
        flushed: LMDB has all records of the journal up to this one.
        promised: this record was durable, too. The journal must have it, unless it is flushed.
        is_flushing: 1 if LMDB has a part of the records after `flushed`, otherwise 0.
        pages: LMDB had at least this many pages.
        file_bytes: LMDB's file had at least this many bytes.
    """

    flushed: int
    promised: int = 0
    is_flushing: int = 0
    pages: int = 0
    file_bytes: int = 0

    @classmethod
    def parse(cls, text: str) -> Self:
        return cls(*map(int, text.split()))

    def __str__(self) -> str:
        return " ".join(map(str, self))


class MetaTable:
    """The rows of the meta table of the LMDB environment at `path`."""

    def __init__(self, path: Path, environment: Any) -> None:
        self._path = path
        self._lmdb = environment
        try:
            self._table = environment.open_db(b"meta", create=not environment.stat()["entries"])
        except lmdb.NotFoundError as error:
            raise damaged(path, "table meta is missing") from error

    def format(self) -> str | None:
        """Format of the directory. None: the directory is new."""
        with converting_lmdb_errors(self._path), self._lmdb.begin() as txn:
            value = txn.get(FORMAT, db=self._table)
        return None if value is None else value.decode(errors="replace")

    def get(self, name: bytes) -> str | None:
        """The text under a name, or None. Raises DamagedStore."""
        with converting_lmdb_errors(self._path), self._lmdb.begin() as txn:
            value = txn.get(name, db=self._table)
        if value is None:
            return None
        text = value[_CHECKSUM_BYTES:]
        if value != _with_checksum(name, text):
            raise damaged(
                self._path, f"row {name.decode(errors='replace')} of table meta does not match its checksum"
            )
        return str(text, "utf-8")

    def verify(self) -> None:
        """Raises DamagedStore. A row whose name has changed would otherwise pass for one that was never written."""
        for name in self.plain().keys() - {FORMAT}:
            self.get(name)

    def require(self, name: bytes) -> str:
        """The text of a row that each directory must have. Raises DamagedStore."""
        text = self.get(name)
        if text is None:
            raise damaged(self._path, f"row {name.decode()} of table meta is missing")
        return text

    def put(self, values: Mapping[bytes, str], txn: Any = None) -> None:
        """Store texts by name. They are durable on return, or with the given transaction. Raises StoreError."""
        if txn is None:
            with converting_lmdb_errors(self._path), self._lmdb.begin(write=True) as own:
                self.put(values, own)
            return
        for name, text in values.items():
            value = text.encode()
            txn.put(name, value if name == FORMAT else _with_checksum(name, value), db=self._table)

    def forget_file(self) -> None:
        """The rows were copied into another file, which may be shorter and has no holes."""
        if stored := self.require(b"journal"):
            self.put({b"journal": str(JournalProgress.parse(stored)._replace(pages=0, file_bytes=0))})
        self.put({b"sparse": ""})

    def plain(self) -> dict[bytes, str]:
        """All rows of a directory of an earlier format, whose rows have no checksums."""
        with converting_lmdb_errors(self._path), self._lmdb.begin() as txn, txn.cursor(self._table) as cursor:
            return {bytes(name): value.decode(errors="replace") for name, value in cursor}


def _with_checksum(name: bytes, text: bytes) -> bytes:
    return checksum(name, text).to_bytes(_CHECKSUM_BYTES, "big") + text
