"""The incarnations of a group: stretches of its log within which no process has started and no term has begun.

A log can go back: by a restore, a recovery, or a rollback of all disks. Its indexes and terms are then used again, for
other entries. But it cannot go on without a new term and new processes. So an index names the same entry, with the same
past, wherever it has the same incarnation. Backups and links check that before they trust a number.
"""

import struct
from bisect import bisect_right
from collections.abc import Sequence
from itertools import starmap
from operator import itemgetter

import xxhash

from cluster.replication.origin import BATCH_HEADER
from cluster.types import Entry

Incarnation = tuple[int, int]
"""Its first index, and its id. The id is never 0, and has 48 bits, so that any reader of JSON keeps it exact."""

INCARNATIONS_MAX = 256
"""Older ones are forgotten."""
_INCARNATION_LAYOUT = struct.Struct(">QQ")


def incarnation_at(incarnations: Sequence[Sequence[int]], position: int) -> int:
    """The id of the one that has an index, or an offset of a stream. 0: it is before the first that is known."""
    count = bisect_right(incarnations, position, key=itemgetter(0))
    return incarnations[count - 1][1] if count else 0


def pack(incarnations: Sequence[Incarnation]) -> bytes:
    return b"".join(starmap(_INCARNATION_LAYOUT.pack, incarnations))


def unpack(packed: bytes) -> tuple[Incarnation, ...]:
    return tuple(_INCARNATION_LAYOUT.iter_unpack(packed))


class Incarnations:
    """Part of the checkpoint from `version.INCARNATIONS` on. Until then there is none, and `present` is 0."""

    __slots__ = ("_is_dirty", "known", "present")

    def __init__(self) -> None:
        self.restore([])

    def begin(self, entry: Entry) -> None:
        """The time of the entry tells it from a lost one at its place. In a batch, so does the random boot epoch."""
        seed = self.present + entry.ts + (entry.term << 42)
        self.present: int = xxhash.xxh3_64_intdigest(entry.data[: BATCH_HEADER.size], seed) >> 16 or 1
        self.known: tuple[Incarnation, ...] = (
            *self.known[1 - INCARNATIONS_MAX :],
            (entry.index, self.present),
        )
        self._is_dirty = True

    def mark_unsaved(self) -> None:
        self._is_dirty = bool(self.known)

    def changed_row(self) -> bytes | None:
        """The value of the row, if it has changed since the last call."""
        is_dirty, self._is_dirty = self._is_dirty, False
        return pack(self.known) if is_dirty else None

    def restore(self, rows: list[bytes]) -> None:
        self.known, self._is_dirty = unpack(rows[0]) if rows else (), False
        self.present = self.known[-1][1] if self.known else 0
