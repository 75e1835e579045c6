"""Moves: how the groups still differ from what the roster wants, and what each difference waits for.

This is for operators, and nothing is decided here. Every node computes it from its replicas and gateways and its own
failure detector, so it also works without a majority.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from enum import StrEnum

from cluster.membership.failure_detector import FailureDetector
from cluster.membership.manager import MembershipManager
from cluster.membership.outage import Outage, groups_lack_text
from cluster.membership.planner import colocated_pairs
from cluster.membership.usage import DiskHeadroom
from cluster.raft.membership import is_voter
from cluster.replication import version
from cluster.replication.group import Handle
from cluster.roster import LeaveReason, Member, State
from cluster.types import METADATA_GROUP

COPYING_REASON = "is still copying data"
"""As `Lifecycle.unfit_members` says it."""
NO_ROOM_REASON = "has too little disk space for a replica"


class MoveKind(StrEnum):
    JOIN = "join"
    DRAIN = "drain"
    REPLACE = "replace"  # of a node that was silent for too long
    REBALANCE = "rebalance"  # replicas move between members that stay, or their number changes


@dataclass(slots=True, frozen=True)
class Move:
    """Args:
    node: the id of the member that joins or leaves; 0 for a rebalance.
    groups_done: None for a join, since only the node itself knows what it has copied.
    waits_for: what is in the way, as a clause; empty while the move proceeds.
    """

    kind: MoveKind
    node: int
    groups_done: int | None
    waits_for: str


class Moves:
    """The moves of a cluster at one instant."""

    def __init__(
        self, membership: MembershipManager, detector: FailureDetector, groups: Mapping[int, Handle]
    ) -> None:
        self._roster = membership.roster
        self._voter_count = membership.roster.voter_count
        self._names = membership.names
        self._lifecycle = membership.lifecycle
        self._leaving_last = membership.member if membership.leaves_last else None
        self._groups = groups
        self._outage = Outage(membership, detector, groups)
        self._unfit = membership.lifecycle.unfit_members()
        voting = {gid: group.configuration.voters for gid, group in groups.items()}
        self._disk_headroom = DiskHeadroom(self._roster, membership.lifecycle.usage, voting)

    def in_flight(self) -> list[Move]:
        members = self._roster.members.values()
        moves = [self._join(member) for member in members if member.state is State.JOINING]
        moves += [self._leave_move(member) for member in members if member.state is State.LEAVING]
        leaving = self._roster.ids(State.LEAVING)
        # A group from which a member leaves is part of that member's move.
        unsettled = [
            gid
            for gid, group in self._groups.items()
            if not self._is_settled(group) and not any(is_voter(group.configuration, n) for n in leaving)
        ]
        if unsettled:
            done = len(self._groups) - len(unsettled)
            moves.append(Move(MoveKind.REBALANCE, 0, done, self._obstacle(unsettled)))
        return moves

    def silence(self, member: Member, now_ms: int) -> str:
        """What becomes of a member that no node reaches; empty for any other."""
        lifecycle = self._lifecycle
        if lifecycle.is_running(member.id) or member.state is State.LEAVING:
            return ""
        if stopped := self._outage.groups_stopped_by([member.id]):
            return f"is not replaced: {self._outage.explain(stopped)}"
        if why := self._cluster_obstacle() or lifecycle.why_not_replaced(self._roster, member):
            return f"is not replaced: {why}"
        left_s = max(0, lifecycle.dead_node_ms - lifecycle.silent_ms(member.id, now_ms)) // 1000
        return (
            f"is {'removed' if member.state is State.JOINING else 'replaced'} in {left_s} s unless it returns"
        )

    def _join(self, member: Member) -> Move:
        problem = self._unfit.get(member.id, COPYING_REASON)
        own = "" if problem == COPYING_REASON else f"{member.name} {problem}"
        obstacle = self._cluster_obstacle() or own or self._leaderless_reason(self._groups)
        return Move(MoveKind.JOIN, member.id, None, obstacle)

    def _leave_move(self, member: Member) -> Move:
        kind = MoveKind.DRAIN if member.departure is LeaveReason.DRAINED else MoveKind.REPLACE
        holding = self._lifecycle.groups_holding(self._roster, member)
        obstacle = self._obstacle(holding)
        if not obstacle and not holding and member is self._leaving_last:
            obstacle = f"{member.name} reports the other drains, and leaves last"
        elif not obstacle and not holding and self._lifecycle.has_clients(member.id):
            obstacle = f"the clients of {member.name} are still closing"
        # Not by `holding`: the revision before the removal makes all groups hold the member once more.
        done = sum([not self._has_vote(member, gid) for gid in self._groups])
        return Move(kind, member.id, done, obstacle)

    def _has_vote(self, member: Member, gid: int) -> bool:
        is_planned = member.id in self._roster.placements[gid].voters
        return is_planned or is_voter(self._groups[gid].configuration, member.id)

    def _is_settled(self, group: Handle) -> bool:
        configuration, wanted = group.configuration, self._roster.placements[group.id].voters
        return (
            configuration.voters == wanted
            and not configuration.outgoing
            and not self._has_wrong_voter_count(group.id)
            and not self._has_surplus_copies(group)
            and not self._is_being_founded(group)
        )

    def _has_surplus_copies(self, group: Handle) -> bool:
        return group.id != METADATA_GROUP and bool(group.configuration.learners)

    def _is_being_founded(self, group: Handle) -> bool:
        """Whether a shard was added, and its voters have yet to bring it to the version of the others."""
        return (
            group.id > self._roster.formation.shards
            and group.version < version.FLOOR
            and all(map(self._lifecycle.is_running, group.configuration.voters))
        )

    def _has_wrong_voter_count(self, gid: int) -> bool:
        """Whether the planner has yet to give a shard as many voters as `replicas` asks for."""
        return gid != METADATA_GROUP and len(self._roster.placements[gid].voters) != self._voter_count

    def _obstacle(self, gids: Collection[int]) -> str:
        """What keeps these groups from getting the voters that they should have."""
        if obstacle := self._cluster_obstacle() or self._leaderless_reason(gids):
            return obstacle
        blocking = sorted({node for gid in gids for node in self._blocking_voters(gid)})
        return ", ".join(
            [f"{self._names[node]} {self._unfit_reason(node) or NO_ROOM_REASON}" for node in blocking]
        )

    def _blocking_voters(self, gid: int) -> list[int]:
        """The members that a group needs as voters, and that cannot vote now."""
        roster = self._roster
        wanted, voters = roster.placements[gid].voters, self._groups[gid].configuration.voters
        if self._has_wrong_voter_count(gid) or any(
            roster.members[node].state is State.LEAVING for node in wanted
        ):
            staying = [n for n, m in roster.members.items() if m.state is not State.LEAVING]
            taken = roster.node_names_of([node for node in wanted if node in staying])
            spare = [node for node in staying if roster.members[node].profile.node_name not in taken]
            cramped = self._disk_headroom.members_without_room(gid, is_needed=True)
            rest = [node for node in wanted if node in staying]
            ranks = {node: colocated_pairs(roster, [*rest, node]) for node in spare}
            able = [ranks[node] for node in spare if node not in cramped and not self._unfit_reason(node)]
            return [node for node in spare if not able or ranks[node] < min(able)]
        unable = [node for node in wanted if self._unfit_reason(node)]
        return unable if 2 * len(unable) >= len(wanted) else [node for node in unable if node not in voters]

    def _unfit_reason(self, node: int) -> str:
        is_joining = self._roster.members[node].state is State.JOINING
        return self._unfit.get(node, COPYING_REASON if is_joining else "")

    def _cluster_obstacle(self) -> str:
        if METADATA_GROUP in self._outage.stopped:
            return f"the metadata has no majority: {self._outage.remedy()}"
        return "" if self._groups[METADATA_GROUP].leader else "the metadata has no leader"

    def _leaderless_reason(self, gids: Collection[int]) -> str:
        if stopped := [gid for gid in gids if gid in self._outage.stopped]:
            return self._outage.explain(stopped)
        return groups_lack_text([gid for gid in gids if not self._groups[gid].leader], "leader")
