"""A standby's copy: the primary as it was at one instant, and the steps by which it comes to the next one."""

import json
from collections.abc import Collection, Iterable, Sequence
from typing import Any, NamedTuple, Protocol, Self

from cluster.backup.rounds import PartialCopy
from cluster.backup.stream import Header, Position, Span
from cluster.replication.state_machine import Row
from cluster.types import Entry


class RecoveryPoint(NamedTuple):
    """Which cut of which cluster a copy is. The fields are those of `Header`.

    All that the primary had confirmed before `time_ms`, by its own clock, is in the cut.
    """

    lineage: str
    cluster_name: str
    time_ms: int
    groups: tuple[Position, ...]
    ancestors: tuple[tuple[str, int], ...] = ()

    @property
    def cluster_id(self) -> str:
        return cluster_of(self.lineage)

    @classmethod
    def of(cls, header: Header) -> Self:
        return cls.parse(cls(*[getattr(header, name) for name in cls._fields]).text)

    @property
    def text(self) -> str:
        return json.dumps(self)

    @classmethod
    def parse(cls, text: str) -> Self:
        lineage, cluster_name, time_ms, groups, ancestors = json.loads(text)
        positions = [Position(*each) for each in groups]
        positions = [each._replace(incarnations=_to_tuple_pairs(each.incarnations)) for each in positions]
        return cls(lineage, cluster_name, time_ms, tuple(positions), _to_tuple_pairs(ancestors))


def _to_tuple_pairs(lists: Iterable[Sequence[Any]]) -> tuple[tuple[Any, Any], ...]:
    return tuple([(first, second) for first, second in lists])


def cluster_of(lineage: str) -> str:
    return lineage.rpartition("/")[0]


class Copy(Protocol):
    """The store of a standby.

    Invariant: it has exactly the rows of `instant`, and all its live entries but the lost ones. It may have dead
    entries too. After `discard` it has none above the instant. Only `commit` changes the instant or the rows.
    """

    @property
    def instant(self) -> RecoveryPoint | None:
        """None until the first commit."""

    @property
    def partial(self) -> PartialCopy | None:
        """What is durable of an unfinished round, also one of an earlier process."""

    def discard(self) -> None:
        """Delete all that an unfinished round has left, also one of an earlier process."""

    def begin(self, partial: PartialCopy) -> None:
        """Begin a round, and keep of an unfinished one only the entries that `partial` names.

        A full round fills a second copy, which takes the place of the old one at its commit.
        """

    def put_entries(self, group: int, entries: Sequence[Entry]) -> None:
        """Add entries above the instant, ascending. They are durable with the commit, or earlier."""

    def save_entries(self) -> None:
        """Make the entries of this round durable now."""

    def drop_entries(self, group: int, spans: Sequence[Span]) -> None:
        """Delete kept entries that have died. No row refers to them, so they need not wait for the commit."""

    def stage_rows(self, group: int, rows: Sequence[Row]) -> None:
        """Keep the next rows of a group for the commit. They come in key order."""

    def stage_dead(self, group: int, spans: Sequence[Span]) -> None:
        """Keep spans of entries for `delete_dead`."""

    def stage_hollow(self, group: int, entries: Sequence[Entry]) -> None:
        """Keep hollow copies of entries for `delete_dead`."""

    def commit(self, instant: RecoveryPoint, replaced: Collection[int]) -> None:
        """Switch all groups to the instant, atomically and durably. The `replaced` ones keep only their staged rows."""

    def delete_dead(self) -> None:
        """Delete the staged spans, and the dead messages of the entries that are hollowed. This ends the round."""
