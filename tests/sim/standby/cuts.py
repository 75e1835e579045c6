"""What the primary's replicas had when they were cut for a round, noted beside the product's own `CutChanges`."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, NamedTuple
from unittest import mock

from cluster.backup.rounds import RoundExport
from cluster.backup.stream import Position
from cluster.replication import checkpoint
from cluster.replication.checkpoint import GroupState
from cluster.replication.compactor import Compactor
from cluster.replication.state_machine import Row
from cluster.types import Entry
from tests.sim.world import World


class Replica(NamedTuple):
    """At a cut. `entries` are all that it had stored."""

    rows: dict[bytes, bytes]
    entries: dict[int, Entry]


class Cuts:
    """Replicas may cut one state into different rows, so a position can have several."""

    def __init__(self) -> None:
        self._replicas: dict[tuple[int, ...], list[Replica]] = {}
        self._rows: dict[int, tuple[GroupState, dict[bytes, bytes]]] = {}  # by the id of the state
        self._unread: list[tuple[Any, Replica]] = []

    def at(self, group: int, position: Position) -> list[Replica]:
        return self._replicas.get((group, *position[:3]), [])

    def watch(self, world: World) -> None:
        world.on_flush.append(self._read_entries)

    @contextmanager
    def noting(self) -> Iterator[None]:
        """It must begin before the cluster does."""
        restore, pin = Compactor.restore, RoundExport.__init__

        def restored(compactor: Any, *arguments: Any) -> None:
            self._rows[id(compactor._state)] = compactor._state, dict(compactor._store.rows(compactor._group))
            restore(compactor, *arguments)

        def changed(take: Any, state: GroupState) -> list[Row]:
            rows, known = take(state), self._rows_of(state)
            for key, value in rows:
                if value is None:
                    known.pop(key, None)
                else:
                    known[key] = value
            return rows

        def pinned(export: RoundExport, *arguments: Any) -> None:
            pin(export, *arguments)
            for cut in export.cuts:
                replica = Replica(dict(self._rows_of(cut.group.compactor._state)), {})
                self._replicas.setdefault((cut.group.id, *cut.position[:3]), []).append(replica)
                self._unread.append((cut.group, replica))

        with (
            mock.patch.object(Compactor, "restore", restored),
            mock.patch.object(checkpoint, "changed_rows", partial(changed, checkpoint.changed_rows)),
            mock.patch.object(
                checkpoint, "take_some_changed_rows", partial(changed, checkpoint.take_some_changed_rows)
            ),
            mock.patch.object(RoundExport, "__init__", pinned),
        ):
            yield

    def _rows_of(self, state: GroupState) -> dict[bytes, bytes]:
        return self._rows.setdefault(id(state), (state, {}))[1]

    def _read_entries(self, *_: object) -> None:
        """The store has the entries of a turn only at its end."""
        while self._unread:
            group, replica = self._unread.pop()
            image = group.compactor._store.images[group.id]
            replica.entries.update(image.live | image.log)
