"""What a stream has beyond other queues. Its messages are in the queue's history, where a position is an offset."""

from dataclasses import dataclass, field
from typing import Any, NamedTuple

from cluster.replication.incarnations import Incarnation
from node.broker.queues.commands.forgetting import RememberedState
from node.broker.queues.state.consumer import ConsumerKey
from node.broker.queues.state.history import History
from node.broker.queues.streams import gaps
from node.broker.queues.streams.names import NameTable
from node.sizes import CountedByOwner

INCARNATIONS_MAX = 64
"""A stream forgets older ones."""
OFFSETS_PER_MS = 1_000
"""After a rollback, offsets go on at the time in microseconds. No stream grows so fast for long, so they are new even
if the same backup was restored before. They stay below 2 ** 53, which any reader of JSON keeps exact.
A stream with an initial offset adds that."""
_AGE_INDEX_ENTRY_BYTES = 104
"""An entry of `publishers_by_age`."""


class StoredOffset(NamedTuple):
    """Where a named reader goes on, and when that last changed or a reader of the name attached."""

    offset: int
    ts: int


class LastPublished(NamedTuple):
    """The highest id that a stream has taken of a named publisher, or -1, and when the name was last used."""

    last_id: int
    ts: int


@dataclass(slots=True, eq=False)
class Stream(CountedByOwner):
    """`StreamKind` has the rules.

    Attributes:
        publishing_ids: by the name of the publisher; see `publishers`.
        publishers_by_age: their times and names as of `publishers_sorted_ts`, the oldest last. Only
            `legacy.name_limits` has them.
        activation_deadlines: by the name of a group, the `due_ts` of the member that is asked. It follows from the
            members.
        merged_end: the extents before this offset are merged, or need no merging.
        weight_until_merge_check: how much more the stream may take before it looks for something to merge; see
            `merging`.
        is_merge_due: the leader must merge the extents at `merged_end`.
        grace_end_offset, grace_due_ts: at this time, readers lose the messages before this offset. 0: they have.
        incarnations: those of its group in which it has taken messages, each with its first offset. If all disks go
            back, an offset is given out again, but in another incarnation. They include the gaps; see `gaps`.
        incarnation: the id of the last one; 0: there is none.
        readers_to_wake: the readers that have left the rotations since the stream last grew, and the local ones that
            have reached its end on this node, by their keys. None: any may have. It is not saved, because to wake the
            others changes nothing.
    """

    history: History
    offsets: NameTable[StoredOffset] = field(default_factory=NameTable)  # by the name of the reader
    publishing_ids: NameTable[LastPublished] = field(default_factory=NameTable)
    publishers_by_age: list[tuple[int, bytes]] = field(default_factory=list)
    publishers_sorted_ts: int | None = None
    activation_deadlines: dict[bytes, int] = field(default_factory=dict)
    merged_end: int = 0
    weight_until_merge_check: int = 0
    is_merge_due: bool = False
    grace_end_offset: int = 0
    grace_due_ts: int = 0
    readers_to_wake: dict[ConsumerKey, None] | None = None
    incarnations: tuple[Incarnation, ...] = ()
    incarnation: int = 0

    @property
    def offsets_bytes(self) -> int:
        """The memory that the stored offsets take."""
        return self.offsets.size_bytes

    @property
    def publishing_ids_bytes(self) -> int:
        """The memory that the names of publishers take."""
        return self.publishing_ids.size_bytes + len(self.publishers_by_age) * _AGE_INDEX_ENTRY_BYTES

    def names_of(self, what: RememberedState) -> NameTable[Any]:
        return self.offsets if what is RememberedState.STORED_OFFSETS else self.publishing_ids

    def begin_incarnation(self, incarnation: int) -> None:
        self.history.end = self.next_offset
        self._add_incarnations((self.history.end, incarnation))

    def skip_lost_offsets(self, now: int, initial_offset: int) -> None:
        """The gap opens with the next message. So the newest message always has the offset before `history.end`."""
        offset = max(initial_offset + now * OFFSETS_PER_MS, self.next_offset + 1)
        self._add_incarnations((self.history.end, gaps.GAP_INCARNATION), (offset, 0))

    def _add_incarnations(self, *added: Incarnation) -> None:
        earlier = [each for each in self.incarnations if each[0] < added[0][0]]
        self.restore_incarnations(gaps.trim_incarnations([*earlier, *added], INCARNATIONS_MAX))

    @property
    def next_offset(self) -> int:
        """That of the next message."""
        return max(self.history.end, self.incarnations[-1][0]) if self.incarnations else self.history.end

    def count_between(self, start: int, stop: int) -> int:
        """How many messages have had the offsets [start, stop), whether they are still here or not."""
        return gaps.count_between(self.incarnations, start, stop)

    def offset_after(self, count: int) -> int:
        """That of the message behind the oldest `count` ones."""
        return gaps.advance_offset(self.incarnations, self.history.start, count)

    def unique_incarnations(self, uid: int) -> list[Incarnation]:
        """With ids that no other stream has, not even one that takes its name in the same incarnation."""
        return [
            (offset, each if each in (0, gaps.GAP_INCARNATION) else each ^ uid or 1)
            for offset, each in self.incarnations
        ]

    def restore_incarnations(self, incarnations: tuple[Incarnation, ...]) -> None:
        self.incarnations, self.incarnation = incarnations, incarnations[-1][1] if incarnations else 0
