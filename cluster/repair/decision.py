"""The one decision about damage, whoever finds it: the start, a read, a snapshot, a backup or the scrubber.

It is a pure function of what this node and its peers have of one group, and takes the least step that helps. Whoever
finds damage describes it as a `Situation`, carries out the step, and asks again for as long as the damage lasts.

Only a rebuild costs the group something: this node's vote, until it has recovered. So a running node keeps a damaged
replica until the group can do without it. A node that cannot load its replica has no vote to keep.

A rebuild also takes room, because the damaged store is set aside until the new one is whole. A full disk would block
the publishers of all nodes. So a running node begins no rebuild without room, and a node that has set its store aside
copies only while the rest fits. It makes room by deleting that store only once its peers have shown that they have all
of it, and that they are a majority. Nodes that decide so at once are no such peers to each other.
"""

from dataclasses import dataclass
from enum import Enum, auto

PEERS_FOR_MAJORITY_MIN = 2
"""A rebuilt replica recovers only through a majority without it (cluster/raft/recovering.py)."""


class Extent(Enum):
    """What is damaged."""

    ENTRY = auto()  # a committed entry whose term is known (terms.py)
    REPLICA = auto()  # anything else of one group: its checkpoint, its vote, or any other entry
    STORE = auto()  # nothing says which groups are hit


class Need(Enum):
    """Who needs a damaged entry."""

    NOBODY = auto()  # it is applied, and has no live message
    FOLLOWER = auto()  # it is applied here, and a member that lags needs it or a snapshot
    READER = auto()  # it is applied, and has live messages
    APPLY = auto()  # this replica has yet to apply it


class Copy(Enum):
    """What another replica of the group has of the damaged part."""

    UNKNOWN = auto()  # it has not said so, or was not asked
    INTACT = auto()
    APPLIED = auto()  # it lacks the entry, but has the state after it
    DAMAGED = auto()  # it cannot supply the part either, but it votes
    ABSENT = auto()  # it cannot supply the part, and is down or recovering


class Step(Enum):
    """From the least to the greatest."""

    WAIT = auto()  # change nothing, and go on with what is intact
    AWAIT_ROOM = auto()  # the same, but only room is missing
    COMPACT = auto()  # let a checkpoint take the place of the entry
    REWRITE = auto()  # write the part again, from memory
    FETCH = auto()  # ask the peers for the entry
    REBUILD_REPLICA = auto()  # set the replica aside, and recover it from the peers
    REBUILD_STORE = auto()  # the same for all replicas of this node
    DISCARD = auto()  # delete the store that is set aside, so that its successor fits
    GIVE_UP = auto()  # no copy exists: keep the bytes, and report what is lost


@dataclass(slots=True, frozen=True, kw_only=True)
class Situation:
    """The defaults are those of a start (start.py).

    Args:
        peers: one for each other replica of the group.
        learner_count: so many of `peers` have a copy, but no vote.
        need: only for `Extent.ENTRY`.
        is_running: the replica is loaded, and takes part in its group in spite of the damage.
        is_in_memory: this process has the damaged part, and the disk can take it again.
        has_vote: the replica is not recovering, so a majority may count on it.
        is_first: no peer may begin a rebuild of its own before this node has recovered.
        can_rebuild_later: the node may have another quarantine, which it needs if no peer has an entry to apply.
        has_room: the disk takes a new store beside the damaged one, and stays clear of its alarm.
        is_set_aside: the damaged store is in quarantine already, and the replica in its successor recovers.
        may_be_last_copy: what is set aside may have something that the cluster has lost.
    """

    extent: Extent
    peers: tuple[Copy, ...]
    learner_count: int = 0
    need: Need = Need.APPLY
    is_running: bool = False
    is_in_memory: bool = False
    has_vote: bool = True
    is_first: bool = True
    can_rebuild_later: bool = True
    has_room: bool = True
    is_set_aside: bool = False
    may_be_last_copy: bool = False


def decide(situation: Situation) -> Step:
    """For `Extent.STORE`, ask for each group: the store goes only if all of them say so."""
    extent = situation.extent
    if situation.is_set_aside:
        return _step_beside_quarantine(situation)
    if situation.is_in_memory:
        return Step.REWRITE
    if extent is Extent.ENTRY and (step := _step_for_entry(situation)) is not None:
        return step
    if situation.is_running and not _is_dispensable(situation):
        return Step.WAIT
    if not situation.peers:
        return Step.GIVE_UP
    if situation.is_running and not situation.has_room:
        return Step.AWAIT_ROOM
    return Step.REBUILD_STORE if extent is Extent.STORE else Step.REBUILD_REPLICA


def _step_beside_quarantine(situation: Situation) -> Step:
    if situation.has_room:
        return Step.REBUILD_STORE
    is_superfluous = (
        not situation.may_be_last_copy and Copy.INTACT in situation.peers and _are_peers_a_majority(situation)
    )
    return Step.DISCARD if is_superfluous else Step.AWAIT_ROOM


def _step_for_entry(situation: Situation) -> Step | None:
    """None: only a peer's state gets this replica past the entry."""
    need, peers = situation.need, situation.peers
    sources = sum([copy in (Copy.UNKNOWN, Copy.INTACT) for copy in peers])
    # If one peer has trimmed the entry, the others probably have too.
    if need is Need.NOBODY or (need is Need.FOLLOWER and not 0 < sources == len(peers)):
        return Step.COMPACT
    if sources and (situation.can_rebuild_later or need is not Need.APPLY):
        return Step.FETCH
    return Step.GIVE_UP if need is Need.READER or not peers else None


def _is_dispensable(situation: Situation) -> bool:
    """Whether a peer can supply the state, and the group keeps a majority meanwhile."""
    peers = situation.peers
    if Copy.INTACT not in peers and Copy.APPLIED not in peers:
        return False
    return not situation.has_vote or (_are_peers_a_majority(situation) and situation.is_first)


def _are_peers_a_majority(situation: Situation) -> bool:
    peers = situation.peers
    are_all_voting = Copy.UNKNOWN not in peers and Copy.ABSENT not in peers
    return are_all_voting and len(peers) - situation.learner_count >= PEERS_FOR_MAJORITY_MIN
