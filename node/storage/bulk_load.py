"""Fills a new store with groups, straight into LMDB. It is not atomic: use the store only once all are loaded."""

from collections.abc import Iterable, Iterator
from typing import Any

import lmdb

from cluster.types import Entry, HardState, SnapshotMeta
from node.storage.checksum import Buffer
from node.storage.environment import Environment
from node.storage.errors import StoreError, as_store_error
from node.storage.lmdb import schema

TRANSACTION_BYTES_MAX = 8 << 20
"""LMDB keeps the pages of a transaction in memory."""

_Put = tuple[Any, bytes, Buffer]
"""Table, key and value."""


def load_group(
    environment: Environment,
    group: int,
    meta: SnapshotMeta,
    rows: Iterable[tuple[bytes, bytes]],
    entries: Iterable[Entry],
) -> None:
    """Create a group from a snapshot and its live entries, ascending. Its log begins after them. Raises StoreError."""
    try:
        environment.form(group, meta.configuration)
        put_all(environment, row_puts(environment, group, rows))
        put_all(
            environment,
            entry_puts(environment, group, _check_ascending(group, meta, entries)),
            is_ascending=True,
        )
        put_all(environment, raft_state_puts(environment, group, meta))
    except lmdb.Error as error:
        raise as_store_error(error, environment.path) from error


def put_all(environment: Environment, puts: Iterator[_Put], *, is_ascending: bool = False) -> None:
    """Appending ascending keys fills the pages, while inserting would split them in half."""
    size = TRANSACTION_BYTES_MAX
    while size >= TRANSACTION_BYTES_MAX:
        size = 0
        with environment.lmdb.begin(write=True) as txn:
            for table, key, value in puts:
                is_put = txn.put(key, value, db=table, append=is_ascending)
                assert is_put, "an entry is not at the end of its log"
                size += len(key) + len(value)
                if size >= TRANSACTION_BYTES_MAX:
                    break


def row_puts(environment: Environment, group: int, rows: Iterable[tuple[bytes, bytes]]) -> Iterator[_Put]:
    for key, value in rows:
        first, further = schema.encode_row(group, key, value)
        yield environment.tables[b"rows"], schema.row_key(group, key), first
        for number, piece in enumerate(further, 1):
            yield environment.tables[b"row_pieces"], schema.row_piece_key(group, key, number), piece


def _check_ascending(group: int, meta: SnapshotMeta, entries: Iterable[Entry]) -> Iterator[Entry]:
    previous = 0
    for entry in entries:
        if not previous < entry.index <= meta.index:
            raise StoreError(f"entry {entry.index} of group {group} is out of order")
        previous = entry.index
        yield entry


def entry_puts(environment: Environment, group: int, entries: Iterable[Entry]) -> Iterator[_Put]:
    log = environment.log(group)
    for entry in entries:
        for number, piece in enumerate(schema.split(b"".join(schema.encode_entry(group, entry)))):
            yield log, schema.log_key(entry.index, number), piece


def raft_state_puts(environment: Environment, group: int, meta: SnapshotMeta) -> Iterator[_Put]:
    rows = {
        schema.SNAPSHOT: schema.encode_snapshot(group, meta),
        schema.HARD: schema.encode_hard_state(group, HardState(meta.term, 0, meta.index)),
        schema.COMPACTED: schema.encode_compacted(group, meta.index, meta.term),
    }
    for kind, row in rows.items():
        yield environment.tables[b"groups"], schema.group_key(group, kind), row
