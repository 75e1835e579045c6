"""Reads, changes and deletes rows and entries in the store of a standby (standby_copy.py), which has no WAL."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import count, takewhile
from typing import Any

from cluster.backup.stream import Span
from cluster.replication.state_machine import Row
from cluster.types import Entry
from node.storage import bulk_load
from node.storage.delta_writer import delete_row
from node.storage.environment import Environment
from node.storage.lmdb import schema

ENTRY_COST_BYTES = 200
"""What an entry takes in memory, beside its data."""
DELETIONS_PER_TXN_MAX = 4_096
"""About so many pieces of entries are deleted in one transaction, which keeps the pages that it changes in memory."""
_INDEX_MAX = (1 << 64) - 1


def read_rows(store: Environment, group: int, prefix: bytes) -> list[tuple[bytes, bytes]]:
    """Raises DamagedStore."""
    with store.reading() as txn:
        keys = takewhile(lambda key: key.startswith(prefix), _keys(store, txn, group, prefix))
        return [(key, schema.decode_row(group, key, _pieces(store, txn, group, key))) for key in list(keys)]


def _keys(store: Environment, txn: Any, group: int, start: bytes) -> Iterator[bytes]:
    prefix = schema.group_prefix(group)
    with txn.cursor(store.tables[b"rows"]) as cursor:
        keys = map(bytes, cursor.iternext(values=False) if cursor.set_range(prefix + start) else ())
        yield from (key[len(prefix) :] for key in takewhile(lambda key: key.startswith(prefix), keys))


def _pieces(store: Environment, txn: Any, group: int, key: bytes) -> list[Any]:
    """Empty if there is no such row."""
    pieces = [txn.get(schema.row_key(group, key), db=store.tables[b"rows"])]
    numbers = count(1)
    while pieces[-1] is not None:
        pieces.append(
            txn.get(schema.row_piece_key(group, key, next(numbers)), db=store.tables[b"row_pieces"])
        )
    return pieces[:-1]


def write_rows(
    store: Environment, txn: Any, pages: Iterable[tuple[int, list[Row]]], replaced: Collection[int]
) -> None:
    """A row that stays as it is touches no page. So the transaction is small even if all rows of a group are given."""
    starts = dict.fromkeys(replaced, b"")  # the stored rows before this key are dealt with
    for group, rows in pages:
        if group in starts and rows:
            last = rows[-1][0]
            stored = takewhile(last.__ge__, _keys(store, txn, group, starts[group]))
            for key in sorted(set(stored).difference([key for key, _ in rows])):
                delete_row(txn, store.tables, group, key)
            starts[group] = last + b"\0"
        for key, value in rows:
            puts = [] if value is None else list(bulk_load.row_puts(store, group, [(key, value)]))
            if [piece for _, _, piece in puts] != _pieces(store, txn, group, key):
                delete_row(txn, store.tables, group, key)
                for table, stored_key, piece in puts:
                    txn.put(stored_key, piece, db=table)
    for group, start in starts.items():
        for key in list(_keys(store, txn, group, start)):
            delete_row(txn, store.tables, group, key)


def delete_rows(store: Environment) -> None:
    with store.lmdb.begin(write=True) as txn:
        for table in (b"rows", b"row_pieces"):
            txn.drop(store.tables[table], delete=False)


def last_index(store: Environment, group: int) -> int:
    """0: the group has no entry."""
    if not store.has_log(group):
        return 0
    with store.reading() as txn, txn.cursor(store.log(group)) as cursor:
        return schema.split_log_key(cursor.key())[0] if cursor.last() else 0


def delete_above(store: Environment, indexes: Sequence[int]) -> None:
    """Delete the entries above each group's index, and the groups that have none. Those have no rows."""
    spans = [(group, (index + 1, _INDEX_MAX)) for group, index in enumerate(indexes) if store.has_log(group)]
    delete_entries(store, spans)
    for group in reversed(store.groups()[len(indexes) :]):
        store.drop(group)


def delete_entries(store: Environment, spans: Iterable[tuple[int, Span]]) -> None:
    """A transaction ends only between entries: a start finds a dead entry by its first piece."""
    txn, deleted = store.lmdb.begin(write=True), 0
    try:
        for group, (first, last) in spans:
            while pieces := _delete_first_entry(txn, store.log(group), first, last):
                if (deleted := deleted + pieces) >= DELETIONS_PER_TXN_MAX:
                    txn.commit()
                    txn, deleted = store.lmdb.begin(write=True), 0
        txn.commit()
    except BaseException:
        txn.abort()
        raise


def replace_entries(store: Environment, group: int, entries: Iterable[Entry]) -> None:
    """Those that the store does not have are left out."""
    with store.lmdb.begin(write=True) as txn:
        for entry in entries:
            if _delete_first_entry(txn, store.log(group), entry.index, entry.index):
                for table, key, piece in bulk_load.entry_puts(store, group, [entry]):
                    txn.put(key, piece, db=table)


def _delete_first_entry(txn: Any, log: Any, first: int, last: int) -> int:
    """Delete the first entry of a span. Returns its number of pieces; 0: the span is empty."""
    pieces = 0
    with txn.cursor(log) as cursor:
        cursor.set_range(schema.log_key(first))
        while (key := cursor.key()) and (index := schema.split_log_key(key)[0]) <= last:
            last, pieces = index, pieces + 1
            cursor.delete()
    return pieces
