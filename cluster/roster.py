"""The roster: which nodes belong to the cluster, and which of them should vote in and lead each group.

A roster is an immutable value. Each change makes a new one with a higher revision, which the metadata group commits
as a whole (replication/roster_register.py). Only committed rosters leave that group, so a node may adopt a newer one
from anywhere: from its log, its data directory, or a peer.
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass, fields, replace
from enum import StrEnum
from typing import Any, NamedTuple, Self

NODE_ID_MAX = 0xFFFF
"""Batches name their origin in 16 bits."""
SHARDS_MAX = 1024
GENERATION_SHIFT = 32
"""The high bits of a revision count recoveries. So a recovered roster is newer than any that lost nodes can commit."""
REVISION_MAX = (1 << 63) - 1

PROCESS_SEPARATOR = "+"
"""The members `n1`, `n1+2` and `n1+3` are the processes of the node `n1`. No name in the settings has this sign."""


def member_name(node_name: str, process: int) -> str:
    """The name of a node's process, counted from 1."""
    return node_name if process == 1 else f"{node_name}{PROCESS_SEPARATOR}{process}"


def node_name_of(name: str) -> str:
    """The node to which the member of this name belongs."""
    return name.partition(PROCESS_SEPARATOR)[0]


def process_of(name: str) -> int:
    """Which process of its node the member of this name is."""
    return int(name.partition(PROCESS_SEPARATOR)[2] or 1)


class State(StrEnum):
    """joining -> active <-> leaving -> removed. A removed member is a `Tombstone`."""

    JOINING = "joining"  # it copies the data, and has never voted
    ACTIVE = "active"
    LEAVING = "leaving"  # its votes, leaderships and clients move away


class LeaveReason(StrEnum):
    """Why a member leaves."""

    DRAINED = "drained"  # an operator asked for it
    DEAD = "dead"  # it was silent for too long
    LOST = "lost"  # a recovery went on without it


@dataclass(slots=True, frozen=True)
class Profile:
    """What a node says about itself. All of it may change.

    Args:
        address: host:port at which the others reach it.
        host, zone: its failure domains; empty if unknown.
        store: identity of its store, which tells two processes of one name apart.
    """

    name: str
    address: str = ""
    host: str = ""
    zone: str = ""
    store: str = ""

    @property
    def node_name(self) -> str:
        """Members with the same one are processes of one node: they share a disk, and fail together."""
        return node_name_of(self.name)


@dataclass(slots=True, frozen=True)
class Member:
    """Args: since: the revision at which it entered its state. departure: set while it is leaving.

    former_addresses: those that it has left, newest last. The `peers` of other nodes may still name them.
    """

    id: int
    profile: Profile
    state: State = State.ACTIVE
    since: int = 0
    departure: LeaveReason | None = None
    former_addresses: tuple[str, ...] = ()

    @property
    def name(self) -> str:
        return self.profile.name


@dataclass(slots=True, frozen=True)
class Tombstone:
    """A removed member. Unless it `may_rejoin`, a node that returns with its data directory stays outside."""

    id: int
    name: str
    departure: LeaveReason
    may_rejoin: bool


class Placement(NamedTuple):
    """The wanted voters of a group, ascending, and its wanted leader."""

    voters: tuple[int, ...]
    leader: int


@dataclass(slots=True, frozen=True)
class Formation:
    """How the cluster was bootstrapped. It never changes: each group's log begins with the configuration it implies.

    Args:
        founders: their names then, in the order of their ids 1, 2, 3 ...
    """

    founders: tuple[str, ...]
    shards: int
    replicas: int


@dataclass(slots=True, frozen=True)
class Roster:
    """The members of a cluster at one revision. At revision 0 each node derives it from its settings.

    Args:
        replicas: how many voters each shard should have.
        next_id: of the next node that joins. Ids are never used again.
        members: by id, ascending.
        placements: by group.
        tombstones: the members that were removed last, oldest first.
        added_shards: the first voters of each shard that was added after the formation.
    """

    revision: int
    formation: Formation
    replicas: int
    next_id: int
    members: Mapping[int, Member]
    placements: tuple[Placement, ...]
    tombstones: tuple[Tombstone, ...] = ()
    added_shards: tuple[tuple[int, ...], ...] = ()

    @property
    def shard_count(self) -> int:
        return self.formation.shards + len(self.added_shards)

    @property
    def generation(self) -> int:
        return self.revision >> GENERATION_SHIFT

    def named(self, name: str) -> Member | None:
        return next((member for member in self.members.values() if member.name == name), None)

    @property
    def node_names(self) -> list[str]:
        return list(dict.fromkeys([member.profile.node_name for member in self.members.values()]))

    @property
    def is_one_node(self) -> bool:
        return len(self.node_names) == 1

    def processes_of(self, node_name: str) -> list[Member]:
        return [member for member in self.members.values() if member.profile.node_name == node_name]

    def node_names_of(self, members: Iterable[int]) -> set[str]:
        return {self.members[node].profile.node_name for node in members}

    @property
    def voter_count(self) -> int:
        """How many voters each shard can have now: a node has at most one."""
        return min(self.replicas, len(self.node_names_of(self.ids(State.ACTIVE))))

    def ids(self, state: State) -> list[int]:
        return [node for node, member in self.members.items() if member.state is state]

    def has_removed(self, node: int) -> bool:
        """False for an id that a newer roster may have given out."""
        return node < self.next_id and node not in self.members

    def tombstone(self, node: int) -> Tombstone | None:
        return next((each for each in self.tombstones if each.id == node), None)

    def with_member(self, member: Member) -> Self:
        """The same revision, with a member added or replaced."""
        return replace(self, members=dict(sorted({**self.members, member.id: member}.items())))

    def encode(self) -> bytes:
        document = asdict(replace(self, members={}))
        document["members"] = [asdict(member) for member in self.members.values()]
        return json.dumps(document, separators=(",", ":")).encode()

    @classmethod
    def decode(cls, data: bytes) -> Roster:
        """Read what `encode` made, and skip the fields of a later release. Raises ValueError."""
        try:
            roster = _read_roster(json.loads(data))
        except (KeyError, TypeError, AttributeError, RecursionError) as error:
            raise ValueError(f"a malformed roster: {error!r}") from error
        if not roster._is_consistent():
            raise ValueError("a roster that contradicts itself")
        return roster

    def _is_consistent(self) -> bool:
        return (
            0 <= self.revision <= REVISION_MAX
            and self.replicas > 0
            and all(0 < node < self.next_id <= NODE_ID_MAX + 1 for node in self.members)
            and len(self.placements) == self.shard_count + 1 <= SHARDS_MAX + 1
            and all(self.added_shards)
            and all(
                leader in voters and self.members.keys() >= set(voters) for voters, leader in self.placements
            )
        )


def _read_roster(document: Any) -> Roster:
    formation = document["formation"]
    members = sorted(map(_read_member, document["members"]), key=lambda member: member.id)
    return Roster(
        _require_type(document["revision"], int),
        Formation(
            tuple([_require_type(name, str) for name in formation["founders"]]),
            _require_type(formation["shards"], int),
            _require_type(formation["replicas"], int),
        ),
        _require_type(document["replicas"], int),
        _require_type(document["next_id"], int),
        {member.id: member for member in members},
        tuple([_read_placement(*item) for item in document["placements"]]),
        tuple(map(_read_tombstone, document["tombstones"])),
        tuple(
            [tuple([_require_type(node, int) for node in each]) for each in document.get("added_shards", ())]
        ),
    )


def _read_member(item: Any) -> Member:
    profile = Profile(*[_require_type(item["profile"][each.name], str) for each in fields(Profile)])
    departure = item["departure"] and LeaveReason(item["departure"])
    former = tuple([_require_type(address, str) for address in item["former_addresses"]])
    return Member(
        _require_type(item["id"], int),
        profile,
        State(item["state"]),
        _require_type(item["since"], int),
        departure,
        former,
    )


def _read_placement(voters: Any, leader: Any) -> Placement:
    return Placement(tuple([_require_type(node, int) for node in voters]), _require_type(leader, int))


def _read_tombstone(item: Any) -> Tombstone:
    return Tombstone(
        _require_type(item["id"], int),
        _require_type(item["name"], str),
        LeaveReason(item["departure"]),
        item["may_rejoin"],
    )


def _require_type[T](value: object, kind: type[T]) -> T:
    if not isinstance(value, kind):
        raise TypeError(f"{kind.__name__} expected")
    return value
