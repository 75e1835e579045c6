"""Turns a group of a backup into the first state of a group of a new cluster, whose only founder has the id 1.

Log indexes and terms stay, because messages and queues are named by them. What names the old nodes goes.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from cluster.backup.stream import Position
from cluster.replication import origin, rollback
from cluster.replication.checkpoint import MACHINE_ROWS, ORIGIN_ROWS, ROSTER_ROW
from cluster.replication.state_machine import SITE_ROW
from cluster.types import Configuration, Entry, SnapshotMeta

FOUNDER = 1
_DROPPED_ROWS = (ROSTER_ROW, MACHINE_ROWS + SITE_ROW)
NODE_ROWS = (ORIGIN_ROWS, *_DROPPED_ROWS)
"""How the keys of the rows begin that `first_rows` changes."""
_ROLLBACK_ROW = ORIGIN_ROWS + rollback.ORIGIN.to_bytes(2, "big")


class RestoredGroup(NamedTuple):
    """A group of a backup. `entries` are its live ones, ascending. Each iterable is read once."""

    position: Position
    rows: Iterable[tuple[bytes, bytes]]
    entries: Iterable[Entry]


def first_snapshot(position: Position) -> SnapshotMeta:
    return SnapshotMeta(
        position.index, position.term, position.ts, Configuration((FOUNDER,)), position.version
    )


def first_rows(
    rows: Iterable[tuple[bytes, bytes]], *, is_rollback: bool = True
) -> Iterator[tuple[bytes, bytes]]:
    """All but `_DROPPED_ROWS`. The origins that were alive get `RESTORED_EPOCH`, so the first leader ends them.

    `is_rollback`: the old cluster may have gone on behind these rows. Only a planned switch rules that out.
    """
    if is_rollback:
        yield _ROLLBACK_ROW, origin.RESTORED_ROW
    for key, value in rows:
        if key.startswith(ORIGIN_ROWS):
            if (restored := origin.restored_row(value)) is not None:
                yield key, restored
        elif key not in _DROPPED_ROWS:
            yield key, value
