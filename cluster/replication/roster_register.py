"""The roster in a group's log.

In the metadata group a ROSTER entry holds a whole roster. In a shard it holds only the adopted revision: a leader
changes its group's members only by the very roster that the group has applied. So changes follow the order of the
revisions whoever leads, and a group that has reached a revision will never again act on an older one.
"""

import struct
from collections.abc import Callable

from cluster.roster import REVISION_MAX, Roster
from cluster.types import METADATA_GROUP

_REVISION_LAYOUT = struct.Struct(">Q")


def encode(group: int, roster: Roster) -> bytes:
    """The data of a ROSTER entry."""
    return _REVISION_LAYOUT.pack(roster.revision) + (roster.encode() if group == METADATA_GROUP else b"")


def decode(data: bytes) -> Roster:
    """The roster in an entry of the metadata."""
    return Roster.decode(data[_REVISION_LAYOUT.size :])


def is_valid(group: int, data: bytes) -> bool:
    if len(data) < _REVISION_LAYOUT.size:
        return False
    if group != METADATA_GROUP:
        return len(data) == _REVISION_LAYOUT.size and _REVISION_LAYOUT.unpack(data)[0] <= REVISION_MAX
    try:
        return bool(decode(data).revision == _REVISION_LAYOUT.unpack_from(data)[0])
    except ValueError:
        return False


class RosterRegister:
    """The newest ROSTER entry that a group has applied. It is part of the checkpoint.

    Attributes:
        on_applied: gets each roster of the metadata, also one that the next entry replaces in the same turn.
    """

    __slots__ = ("_data", "_is_dirty", "on_applied", "revision", "roster")

    def __init__(self) -> None:
        self.on_applied: Callable[[Roster], None] = lambda _: None
        self.restore([])

    def apply(self, data: bytes) -> None:
        if _REVISION_LAYOUT.unpack_from(data)[0] > self.revision:
            self.restore([data])
            self._is_dirty = True
            if self.roster is not None:
                self.on_applied(self.roster)

    def mark_unsaved(self) -> None:
        self._is_dirty = bool(self._data)

    def changed_row(self) -> bytes | None:
        """The value of the row, if it has changed since the last call."""
        is_dirty, self._is_dirty = self._is_dirty, False
        return self._data if is_dirty else None

    def restore(self, rows: list[bytes]) -> None:
        self._data, self._is_dirty = rows[0] if rows else b"", False
        self.revision: int = _REVISION_LAYOUT.unpack_from(self._data)[0] if rows else 0
        body = self._data[_REVISION_LAYOUT.size :]
        self.roster = Roster.decode(body) if body else None
