"""What a node reports of its replicas for a recovery. Reports travel as JSON."""

from contextlib import suppress
from dataclasses import asdict, dataclass
from enum import StrEnum
from typing import Any

from cluster.raft import membership
from cluster.raft.core import Raft
from cluster.raft.damaged_entries import intact_entries
from cluster.replication import roster_register, version
from cluster.types import METADATA_GROUP, Configuration, EntryKind


class Loss(StrEnum):
    """What a group loses if it goes on from its source."""

    NONE = "none"  # no majority could commit without a survivor
    NEWEST = "newest"  # whatever the lost nodes have committed among themselves
    DAMAGED = "damaged"  # an entry that no replica can read, and all but the messages of the later ones
    UNKNOWN = "unknown"  # the survivors were still copying the group, so any amount may be missing
    ALL = "all"  # no survivor has a copy, so the shard restarts empty


@dataclass(slots=True, frozen=True)
class ReplicaReport:
    """One node's replica of one group.

    Args:
        terms: (index, term) of the entry at `commit`, and of each later entry that begins a term.
        configurations: as of `commit`, and after each later change in the log. An empty replica has the one that
            its gateway has heard of last.
        is_whole: it has all that it has ever acknowledged, so it is not recovering (cluster/raft/recovering.py).
        version: the highest that its state or its log names.
        loss: what the group has lost in the present recovery already.
        added_shards: of the newest roster in the metadata's log that is not applied. Later entries may use them.
        damaged: (index, term) of the committed entries after `applied` that it cannot read.
    """

    node: int
    term: int
    commit: int
    last_index: int
    terms: tuple[tuple[int, int], ...]
    configurations: tuple[Configuration, ...]
    is_whole: bool
    version: int
    loss: Loss = Loss.NONE
    added_shards: tuple[tuple[int, ...], ...] = ()
    applied: int = 0
    damaged: tuple[tuple[int, int], ...] = ()

    @property
    def end(self) -> tuple[int, int]:
        """Term and index of the last entry: this orders logs by how up to date they are (Raft 5.4.1)."""
        return self.terms[-1][1], self.last_index

    def covers(self, other: ReplicaReport) -> bool:
        """Whether this replica has every entry that the other one knows to be committed."""
        return self._has_committed_entry(other.commit, other.terms[0][1])

    def can_supply(self, index: int, term: int) -> bool:
        """Whether this replica has an intact copy of a committed entry, or the state after it."""
        return self._has_committed_entry(index, term) and (index, term) not in self.damaged

    def _has_committed_entry(self, index: int, term: int) -> bool:
        if index <= self.commit:
            return True
        return index <= self.last_index and term == max(
            [each for start, each in self.terms if start <= index]
        )

    def encode(self) -> dict[str, Any]:
        return asdict(self)

    @classmethod
    def decode(cls, fields: dict[str, Any]) -> ReplicaReport:
        configurations = [
            Configuration(tuple(each["voters"]), outgoing=tuple(each["outgoing"]))
            for each in fields["configurations"]
        ]
        return cls(
            node=fields["node"],
            term=fields["term"],
            commit=fields["commit"],
            last_index=fields["last_index"],
            terms=tuple([(index, term) for index, term in fields["terms"]]),
            configurations=tuple(configurations),
            is_whole=fields["is_whole"],
            version=fields["version"],
            loss=Loss(fields.get("loss", Loss.NONE)),
            added_shards=tuple(map(tuple, fields.get("added_shards", ()))),
            applied=fields.get("applied", 0),
            damaged=tuple([(index, term) for index, term in fields.get("damaged", ())]),
        )


def describe(raft: Raft, group: int, applied_version: int) -> ReplicaReport:
    """It reads the entries that are not applied: after a restart, a replica may not know that they are committed."""
    log = raft.log
    terms, configurations, newest = (
        [(log.commit, log.term(log.commit))],
        [raft.applied_configuration],
        applied_version,
    )
    added_shards: tuple[tuple[int, ...], ...] = ()
    for entry in intact_entries(log, log.applied + 1, log.last_index):
        if entry.index > log.commit and entry.term != terms[-1][1]:
            terms.append((entry.index, entry.term))
        if entry.kind == EntryKind.VERSION:
            newest = max(newest, version.decode(entry.data))
        elif entry.kind == EntryKind.ROSTER and group == METADATA_GROUP:
            added_shards = roster_register.decode(entry.data).added_shards
        elif entry.kind == EntryKind.MEMBERSHIP:
            with suppress(membership.MembershipRefused):
                changed = membership.apply_change(configurations[-1], membership.decode_change(entry.data))
                configurations = [*configurations, changed] if entry.index > log.commit else [changed]
    return ReplicaReport(
        raft.id,
        raft.term,
        log.commit,
        log.last_index,
        tuple(terms),
        tuple(configurations),
        not raft.recovering,
        newest,
        added_shards=added_shards,
        applied=log.applied,
        damaged=tuple([(index, log.term(index)) for index in sorted(log.damaged) if index > log.applied]),
    )
