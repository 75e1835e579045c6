"""Turns a group of a backup into the first state of a group of a new cluster, whose only founder has the id 1.

Log indexes and terms stay, because messages and queues are named by them. What names the old nodes goes.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from cluster.backup.stream import Position
from cluster.replication import origin, rollback
from cluster.replication.checkpoint import MACHINE_ROW_PREFIX, ORIGIN_ROW_PREFIX, ROSTER_ROW
from cluster.replication.state_machine import CLUSTER_LOCAL_ROW
from cluster.types import Configuration, Entry, SnapshotMeta

FOUNDER_NODE_ID = 1
_DROPPED_ROWS = (ROSTER_ROW, MACHINE_ROW_PREFIX + CLUSTER_LOCAL_ROW)
NODE_ROW_PREFIXES = (ORIGIN_ROW_PREFIX, *_DROPPED_ROWS)
"""How the keys of the rows begin that `restored_rows` changes."""
_ROLLBACK_ROW = ORIGIN_ROW_PREFIX + rollback.ORIGIN.to_bytes(2, "big")


class RestoredGroup(NamedTuple):
    """A group of a backup. `entries` are its live ones, ascending. Each iterable is read once."""

    position: Position
    rows: Iterable[tuple[bytes, bytes]]
    entries: Iterable[Entry]


def first_snapshot(position: Position) -> SnapshotMeta:
    return SnapshotMeta(
        position.index, position.term, position.ts, Configuration((FOUNDER_NODE_ID,)), position.version
    )


def restored_rows(
    rows: Iterable[tuple[bytes, bytes]], *, is_rollback: bool = True
) -> Iterator[tuple[bytes, bytes]]:
    """All but `_DROPPED_ROWS`. The origins that were alive get `RESTORED_EPOCH`, so the first leader ends them.

    `is_rollback`: the old cluster may have gone on behind these rows. Only a planned switch rules that out.
    """
    if is_rollback:
        yield _ROLLBACK_ROW, origin.RESTORED_ROW
    for key, value in rows:
        if key.startswith(ORIGIN_ROW_PREFIX):
            if (restored := origin.restored_row(value)) is not None:
                yield key, restored
        elif key not in _DROPPED_ROWS:
            yield key, value
