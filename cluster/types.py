"""The types that every module of the cluster shares: identifiers, log entries, configurations.

Nothing here knows AMQP, does IO or keeps state. `Entry` is created once per batch, never per message.

Nodes have the ids 1, 2, 3 ..., which the roster gives out (roster.py). No id is used for another node later.
"""

from dataclasses import dataclass
from enum import IntEnum
from typing import ClassVar, NamedTuple, NewType, dataclass_transform

GroupId = NewType("GroupId", int)
"""A Raft group: 0 is the metadata group, 1..N are shards. Ids from `TRANSIENT_GROUP_BASE` on are transient groups."""

GUARANTEED_INFLIGHT_BYTES = 1 << 20
"""A group may have so much in flight whatever others do: of appends to a peer, and of batches (send_windows.py)."""

METADATA_GROUP = GroupId(0)
TRANSIENT_GROUP_BASE = 1 << 16
"""Groups from here on have no log, and only one member. See `transient_group_of`."""


def transient_group_of(node: int) -> GroupId:
    """The group that lives on one node alone. It ends with the node's process."""
    return GroupId(TRANSIENT_GROUP_BASE + node)


def transient_owner_of(group: int) -> int:
    """The node in whose memory a group lives; 0 for a replicated group."""
    return max(0, group - TRANSIENT_GROUP_BASE)


class EntryKind(IntEnum):
    """What `Entry.data` holds."""

    NOOP = 0  # empty; the first entry of a leader's term (Raft 8)
    BATCH = 1  # commands of one origin (see cluster.replication.origin)
    MEMBERSHIP = 2  # a membership change (see cluster.raft.membership)
    ORIGIN_GONE = 3  # the origin named in the data has ended (see cluster.replication.origin)
    COMPARE = 4  # members compare their states as of this entry (see cluster.replication.checksums)
    VERSION = 5  # the group comes to the version in the data (see cluster.replication.version)
    ROSTER = 6  # a newer roster, or its revision (see cluster.replication.roster_register)
    HOLLOW = 7  # the live messages of a compacted BATCH (see cluster.replication.hollow)
    OUTAGE = 8  # no client could reach the shard since the time in the data (see cluster.replication.outages)


BATCH = EntryKind.BATCH
"""Every round asks for it, and a member of an enum is slow to look up."""


class Entry(NamedTuple):
    """One entry of a group's log.

    Args:
        index: position in the log, from 1, without gaps.
        term: term of the leader that made the entry.
        kind: an `EntryKind`.
        ts: time of the log when the leader made the entry, in milliseconds since the epoch (cluster/cluster_time.py).
        data: opaque to Raft.
    """

    index: int  # type: ignore[assignment]  # the word of the log; tuple.index is not used
    term: int
    kind: int
    ts: int
    data: bytes


class UncachedEntry(Entry):
    """An entry that `LogStore.entry_nowait` had to read from the disk."""

    __slots__ = ()


class HardState(NamedTuple):
    """What a replica must find again after a restart (Raft 5.1, figure 2).

    Args:
        vote: node that got this replica's vote in the term; 0: none.
        recovering: this replica may have lost votes, and entries that it acknowledged
            (cluster/raft/recovering.py).
    """

    term: int
    vote: int
    commit: int
    recovering: bool = False


@dataclass(slots=True, frozen=True)
class Configuration:
    """Who belongs to a group. `outgoing` is not empty while a joint change is in flight (Raft 6).

    All tuples are sorted. No node is both a voter (in `voters` or `outgoing`) and in `learners`. `learners_next` are
    outgoing voters that become learners when the joint change ends.
    """

    voters: tuple[int, ...]
    learners: tuple[int, ...] = ()
    outgoing: tuple[int, ...] = ()
    learners_next: tuple[int, ...] = ()
    auto_leave: bool = False


class SnapshotMeta(NamedTuple):
    """The position of a checkpoint or snapshot: all entries up to `index` are applied in it."""

    index: int  # type: ignore[assignment]  # the word of the log; tuple.index is not used
    term: int
    ts: int
    configuration: Configuration
    machine_version: int


@dataclass_transform(frozen_default=True)
class Query:
    """What the shell of one node asks others (node/management/queries.py).

    A subclass is a frozen dataclass, whose fields travel as JSON. `about` is its name there, and never changes.
    """

    about: ClassVar[str]

    def __init_subclass__(cls, about: str = "") -> None:
        cls.about = about
        dataclass(frozen=True)(cls)
