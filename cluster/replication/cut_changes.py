"""What has changed in one replica since the cuts that standbys hold (cluster/backup/rounds.py).

Replicas may cut the same state into different rows, so a cut id is valid only at the replica that gave it. Cut ids are
in memory, and any of them may be forgotten: its standby then gets all rows of the group once more.
"""

from array import array
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from cluster.replication.state_machine import Row

CUT_IDS_MAX = 16
"""A standby has two: that of the cut which it holds, and that of the cut which it is getting."""
CHANGED_BYTES_MAX = 16 << 20
"""A cut id is forgotten when its changes take so much memory."""
ROW_COST_BYTES = 150
"""Charged for each row, beside its size."""
AGE_IDLE_CHECKS_MAX = 1_800
"""A cut id is forgotten after so many checks whether the group is idle, which take a quarter of an hour or more."""


@dataclass(slots=True)
class Changes:
    """The changes since the cut at `index`.

    Args:
        parent: the cut id that the standby had when it asked for this cut.
        dead: entries up to `index` that have lost their last message, as far as a checkpoint has found them.
        hollowed: those that this replica has replaced by hollow ones.
    """

    index: int
    parent: int
    rows: dict[bytes, bytes | None] = field(default_factory=dict)
    dead: array[int] = field(default_factory=lambda: array("Q"))
    hollowed: array[int] = field(default_factory=lambda: array("Q"))
    size_bytes: int = 0
    age: int = 0


class CutChanges(dict[int, Changes]):
    """By cut id, oldest first. Without a standby it is empty, and nobody calls it."""

    def add(self, cut_id: int, *, index: int, parent: int) -> None:
        """Begin to note changes. The standby has `parent`, so it needs neither the cut before it, nor others after."""
        if parent:
            if parent in self:
                self.pop(self[parent].parent, None)
            self._forget([other for other, changes in self.items() if changes.parent == parent])
        self[cut_id] = Changes(index, parent)
        self._forget(list(self)[:-CUT_IDS_MAX])

    def note_rows(self, rows: list[Row]) -> None:
        for changes in self.values():
            for key, value in rows:
                if key in changes.rows:
                    changes.size_bytes -= len(changes.rows[key] or b"")
                else:
                    changes.size_bytes += ROW_COST_BYTES + len(key)
                changes.size_bytes += len(value or b"")
                changes.rows[key] = value
        self._forget_large()

    def note_entries(self, *, dead: Sequence[int] = (), hollowed: Sequence[int] = ()) -> None:
        for changes in self.values():
            for noted, indexes in ((changes.dead, dead), (changes.hollowed, hollowed)):
                held = [index for index in indexes if index <= changes.index]
                noted.extend(held)
                changes.size_bytes += len(held) * noted.itemsize
        self._forget_large()

    def age(self) -> None:
        for changes in self.values():
            changes.age += 1
        self._forget([cut_id for cut_id, changes in self.items() if changes.age > AGE_IDLE_CHECKS_MAX])

    def _forget_large(self) -> None:
        self._forget([cut_id for cut_id, changes in self.items() if changes.size_bytes > CHANGED_BYTES_MAX])

    def _forget(self, cut_ids: Iterable[int]) -> None:
        for cut_id in cut_ids:
            del self[cut_id]
