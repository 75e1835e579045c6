"""Reconfiguration: each leader brings the members of its group to what the roster wants, one step at a time.

1. Incoming voters become learners, and removed members are dropped. In the metadata group, all members are learners.
2. A leader that is to lose its vote transfers its leadership. If it has no successor yet, it stays for one more swap.
3. Once all incoming voters have caught up, they and the outgoing ones are swapped in one joint change. So a group
   never has fewer voters, or a worse spread over zones, than before or after the move.
4. Once all voters of a shard are in place and keep up, its learners are removed. They then delete their replicas.
"""

from collections.abc import Mapping

from cluster.membership.failure_detector import FailureDetector
from cluster.membership.leadership_transfers import LeadershipTransfers
from cluster.membership.planner import colocated_pairs
from cluster.raft.membership import MembershipChange, Operation
from cluster.replication.group import Group
from cluster.roster import Placement, Roster, State
from cluster.types import METADATA_GROUP

TRANSFER_BACKOFF_MS = 5_000
"""After a leadership transfer that failed: each attempt can block the group for an election timeout."""


class Reconfiguration:
    def __init__(
        self,
        node: int,
        groups: Mapping[int, Group],
        detector: FailureDetector,
        transfers: LeadershipTransfers,
    ) -> None:
        self._node = node
        self._groups = groups
        self._detector = detector
        self._transfers = transfers
        # Group -> own term and time of the last transfer.
        self._last_transfers: dict[int, tuple[int, int]] = {}
        # (group, learner) -> since when its removal waits.
        self._lagging_since_ms: dict[tuple[int, int], int] = {}

    def tick(self, roster: Roster, now_ms: int) -> bool:
        """Take the next step in each group that this node leads. Returns whether any of them has steps left."""
        revision_min = max([roster.members[node].since for node in roster.ids(State.LEAVING)], default=0)
        is_busy = False
        for group in self._groups.values():
            if group.leads and (group.register.revision < revision_min or not is_placed(roster, group)):
                is_busy = True
                self._step(roster, group, now_ms)
        if not is_busy:
            self._lagging_since_ms.clear()
        return is_busy

    def _step(self, roster: Roster, group: Group, now_ms: int) -> None:
        if group.register.revision < roster.revision and group.id != METADATA_GROUP:
            group.propose_roster(roster)
        elif group.follows(roster) and not group.raft.is_reconfiguring and not group.raft.transferee:
            operations = (
                _learner_changes(roster, group)
                or self._voter_changes(roster, group, now_ms)
                or self._surplus_changes(roster, group, now_ms)
            )
            if operations:
                group.raft.propose_membership(MembershipChange(tuple(operations)))
                group.touch()

    def _voter_changes(self, roster: Roster, group: Group, now_ms: int) -> list[tuple[Operation, int]]:
        placement, voters = roster.placements[group.id], group.raft.configuration.voters
        wanted = list(placement.voters)
        if len(wanted) < min(len(voters), roster.voter_count):
            return []  # the plan withdrew a vote that was being granted; the next plan keeps it
        ready = {node for node in (*wanted, self._node) if self._is_caught_up(group, node)}
        if self._node not in wanted:
            if successor := self._successor(group, placement, ready):
                self._transfer_leadership(group, successor, now_ms)
                return []
            wanted = _interim_voters(roster, wanted, voters, self._node)
        incoming = [node for node in wanted if node not in voters]
        # A placement may lag behind a drain. But lifecycle.py relies on it that a leaving member gains no vote.
        can_promote = all(node in ready and roster.members[node].state is State.ACTIVE for node in incoming)
        if not can_promote or 2 * len(ready.intersection(wanted)) <= len(wanted):
            return []
        outgoing = [node for node in voters if node not in wanted]
        return [(Operation.ADD_VOTER, node) for node in incoming] + [
            (Operation.ADD_LEARNER, node) for node in outgoing
        ]

    def _successor(self, group: Group, placement: Placement, ready: set[int]) -> int:
        """The voter that goes on with the move; 0: none could, for it must reach all incoming voters.

        Broken links count before the roster's choice, or the `LeaderBalancer` would undo the transfer.
        """
        detector = self._detector
        incoming = [node for node in placement.voters if node not in group.configuration.voters]
        able = [
            node
            for node in self._transfers.successors(group)
            if node in placement.voters and node in ready
            if not any((min(node, other), max(node, other)) in detector.broken for other in incoming)
        ]
        return min(
            able, key=lambda node: (detector.broken_link_count(node), node != placement.leader), default=0
        )

    def _surplus_changes(self, roster: Roster, group: Group, now_ms: int) -> list[tuple[Operation, int]]:
        """A surplus copy goes only while the shard has all the others."""
        voters = group.configuration.voters
        if not all(self._is_caught_up(group, node) for node in voters):
            return []
        surplus = _surplus_learners(roster, group)
        return [(Operation.REMOVE, node) for node in surplus if self._can_drop_learner(group, node, now_ms)]

    def _can_drop_learner(self, group: Group, node: int, now_ms: int) -> bool:
        """Whether the relay can go on where a learner's replica stops, or whether waiting would not help.

        A learner that lags gets a grace period to catch up. Without that, its clients would be closed.
        """
        progress, outbox = group.raft.progress[node], group.outboxes.get(node)
        if outbox is None or node not in self._detector.contacts or progress.recovering:
            return True
        if min(progress.match_index, progress.commit_sent) >= outbox.floor:
            return True
        return now_ms - self._lagging_since_ms.setdefault((group.id, node), now_ms) > self._detector.grace_ms

    def _is_caught_up(self, group: Group, node: int) -> bool:
        if node == self._node:
            return True
        raft = group.raft
        return (
            node in self._detector.contacts
            and raft.is_peer_caught_up(node)
            and not raft.progress[node].recovering
        )

    def _transfer_leadership(self, group: Group, successor: int, now_ms: int) -> None:
        term, attempted_ms = self._last_transfers.get(group.id, (0, 0))
        is_due = term != group.raft.term or now_ms - attempted_ms >= TRANSFER_BACKOFF_MS
        if is_due and self._transfers.begin(group, successor):
            self._last_transfers[group.id] = (group.raft.term, now_ms)


def is_placed(roster: Roster, group: Group) -> bool:
    """Whether a group has the voters and learners that the roster wants, as far as this replica knows."""
    configuration = group.raft.configuration
    return (
        configuration.voters == roster.placements[group.id].voters
        and not configuration.outgoing
        and not _learner_changes(roster, group)
        and not _surplus_learners(roster, group)
    )


def _interim_voters(roster: Roster, wanted: list[int], voters: tuple[int, ...], leader: int) -> list[int]:
    """The voters for one more step, while nobody can take over from a leader that is to lose its vote.

    The leader stands in for the incoming voter that is closest to it. Beside that one, the loss of their common node,
    host or zone could cost the majority. A single voter cannot wait, since it is the only successor.
    """
    choices = [
        [leader if node == waiting else node for node in wanted]
        for waiting in wanted
        if waiting not in voters and len(wanted) > 1
    ]
    return min(
        choices,
        key=lambda each: (-len(roster.node_names_of(each)), colocated_pairs(roster, each)),
        default=[*wanted, leader],
    )


def _learner_changes(roster: Roster, group: Group) -> list[tuple[Operation, int]]:
    voters, learners = group.raft.configuration.voters, group.raft.configuration.learners
    wanted = roster.placements[group.id].voters if group.supports_gateways else roster.members
    added = [(Operation.ADD_LEARNER, node) for node in wanted if node not in voters + learners]
    return added + [(Operation.REMOVE, node) for node in learners if roster.has_removed(node)]


def _surplus_learners(roster: Roster, group: Group) -> list[int]:
    wanted = roster.placements[group.id].voters
    return (
        [node for node in group.configuration.learners if node not in wanted]
        if group.supports_gateways
        else []
    )
