"""Fills a store, and reads what has reached LMDB."""

import os

import pytest

from cluster.interfaces import GroupWrite
from cluster.types import HardState, SnapshotMeta
from node.storage.environment import Environment
from node.storage.lmdb import schema
from tests.storage.conftest import FIRST, Harness, entries, entry

BODY = b"x" * 50_000


def flush(harness: Harness) -> None:
    harness.writer.flush_soon()
    while harness.environment.journal.unflushed_bytes:
        harness.run()
        os.sched_yield()


def fill(harness: Harness) -> None:
    write = GroupWrite(1, entries=entries(1, 200), hard_state=HardState(0x5445524D, 1, 201))
    write.entries += [entry(200, b"small entry"), entry(201, bytes(200_000) + b"large entry")]
    write.checkpoint = SnapshotMeta(201, 1, 1, FIRST, 1)
    write.checkpoint_rows = [(b"a", b"small row"), (b"bb", bytes(200_000) + b"large row")]
    write.live_rows = [entry(5, b"hollow entry")]
    harness.write(write)


@pytest.fixture
def filled(harness: Harness) -> Harness:
    fill(harness)
    flush(harness)
    return harness


def stored(environment: Environment, group: int = 1) -> list[int]:
    """Indexes of the log rows in LMDB."""
    with environment.lmdb.begin() as txn, txn.cursor(environment.log(group)) as cursor:
        split = [schema.split_log_key(key) for key in cursor.iternext(values=False)]
    return [index for index, piece in split if piece == 0]


def snapshot(index: int) -> SnapshotMeta:
    return SnapshotMeta(index, 1, 1000 + index, FIRST, 1)


def fill_until_full(harness: Harness) -> int:
    """Write entries until LMDB has no space for the oldest segment. Returns the last index."""
    harness.environment.lmdb.set_mapsize(2 << 20)
    index = 0
    while not harness.environment.space.stalled:
        index += 1
        harness.write(GroupWrite(1, entries=[entry(index, BODY)]))
        harness.writer.flush_soon()
        while harness.environment.journal.unflushed_bytes and not harness.environment.space.stalled:
            harness.run()
            os.sched_yield()
    return index
