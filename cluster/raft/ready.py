"""What a Raft core wants done: store, send, apply. And the roles that a member can have.

The order is a contract. Of one `Ready`, `messages` may leave at once. `snapshot`, `truncate_from`, `entries` and
`hard_state` are written in ONE transaction. `messages_after_persist` leave when this transaction and all earlier ones
of the group are durable. The host reports this by `Raft.on_persisted(number)`.
"""

from dataclasses import dataclass, field
from enum import IntEnum
from typing import NamedTuple

from cluster.raft.rpc import RaftMessage
from cluster.types import Entry, HardState, SnapshotMeta


class Role(IntEnum):
    """The roles of Raft figure 4, and that of a member that requests pre-votes."""

    FOLLOWER = 0
    PRE_CANDIDATE = 1
    CANDIDATE = 2
    LEADER = 3


ROLE_TRANSITIONS: dict[Role, tuple[Role, ...]] = {
    Role.FOLLOWER: (Role.FOLLOWER, Role.PRE_CANDIDATE, Role.CANDIDATE),
    Role.PRE_CANDIDATE: (Role.FOLLOWER, Role.PRE_CANDIDATE, Role.CANDIDATE),
    Role.CANDIDATE: (Role.FOLLOWER, Role.PRE_CANDIDATE, Role.LEADER),
    Role.LEADER: (Role.FOLLOWER,),
}
"""Which role may follow which. A follower becomes a candidate directly only when its leader requests it."""


class SoftState(NamedTuple):
    """What a member believes at this moment. It is not stored. `leader` 0: not known."""

    leader: int
    term: int
    role: Role


@dataclass(slots=True)
class ReadState:
    """The answer to a read: once `index` is applied here, the local state is at least as new as the question."""

    token: int
    index: int


@dataclass(slots=True)
class Ready:
    """One numbered batch of work of one group.

    Args:
        number: rises by one with each Ready of the group since its start.
        must_sync: there is something to write. Any other Ready is durable as soon as those before it are.
        hard_state: to store; None if that is not needed now. A commit index that rose alone waits for the next write.
            After a restart it is only a hint, but it must be as new as the entries that were stored with it.
        snapshot: install the state of this position, which has arrived. It replaces the whole log and the state
            machine.
        truncate_from: delete every stored entry at or above this index before storing `entries`.
        entries: to store, ascending, contiguous, may be empty.
        messages: may leave at once.
        messages_after_persist: leave when this Ready and all before it are durable.
        committed: to apply, in order. They are durable here. Call `on_applied` when some are applied.
        read_states: answers to `read_index`.
        snapshots_wanted: peers whose next entry is compacted. Send them the newest snapshot, then call
            `report_snapshot`.
    """

    number: int
    must_sync: bool = False
    hard_state: HardState | None = None
    snapshot: SnapshotMeta | None = None
    truncate_from: int | None = None
    entries: list[Entry] = field(default_factory=list)
    messages: list[RaftMessage] = field(default_factory=list)
    messages_after_persist: list[RaftMessage] = field(default_factory=list)
    committed: list[Entry] = field(default_factory=list)
    read_states: list[ReadState] = field(default_factory=list)
    snapshots_wanted: list[int] = field(default_factory=list)
