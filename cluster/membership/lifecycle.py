"""The life cycle of members, as the metadata leader drives it: joining -> active -> leaving -> removed.

Invariant: a member is removed only when no group has it as a voter, and none can make it one any more. The second
part holds once every group has reached the revision at which the member began to leave (roster_register.py).
"""

from collections.abc import Mapping
from dataclasses import replace

from cluster.membership import planner, roster_changes
from cluster.membership.failure_detector import FailureDetector
from cluster.membership.low_disks import LowDisks
from cluster.membership.peer import Peer
from cluster.membership.swaps import Swapper
from cluster.membership.usage import Usage
from cluster.raft.membership import is_voter
from cluster.replication.envelope import Health
from cluster.replication.group import Handle
from cluster.roster import LeaveReason, Member, Roster, State
from cluster.types import METADATA_GROUP

MEMBERS_PER_SILENT_MIN = 3
"""If more than one member in so many is silent, the cause is likely the network or a mistake, and none is replaced."""
BALANCE_CHECK_MS = 5_000
"""Between two looks at the load and the disks."""
LOW_ON_DISK_REASON = "is low on disk space"


class Lifecycle:
    """Args: dead_node_ms: a member that is silent for so long is replaced; 0: never.

    Attributes:
        usage: filled in from outside, on every node.
    """

    def __init__(
        self,
        node: int,
        groups: Mapping[int, Handle],
        peers: Mapping[int, Peer],
        detector: FailureDetector,
        dead_node_ms: int,
    ) -> None:
        self._node = node
        self._groups = groups
        self._peers = peers
        self._detector = detector
        self.dead_node_ms = dead_node_ms
        self._removal_revisions: dict[int, int] = {}  # by leaving member: see `_remove`
        self._last_plan_input: object = None  # the input of the last plan that changed nothing
        self.usage = Usage()
        self._low_disks = LowDisks(self.usage)
        self._swapper = Swapper()
        self._balance_checked_ms = 0

    def watch_disks(self, roster: Roster, now_ms: int) -> None:
        """Call this on every node, about twice a second."""
        low = [node for node in roster.members if self._detector.reports_health(node, Health.LOW_ON_DISK)]
        evacuating = self.usage.evacuating
        self._low_disks.update(low, now_ms)
        if self.usage.evacuating != evacuating:
            self._last_plan_input = None

    def needs_disk_of(self, roster: Roster, node: int) -> bool:
        """Whether a shard is to stay on a member, or has no majority without it until it has moved.

        Otherwise the member may decline new messages, as it does when its disk is full.
        """
        unfit = {node, *self.unfit_members()}
        for gid, placement in enumerate(roster.placements):
            if gid != METADATA_GROUP:
                voters = self._groups[gid].configuration.voters
                has_majority = 2 * len(set(voters) - unfit) > len(voters)
                if node in placement.voters or (node in voters and not has_majority):
                    return True
        return False

    def next_roster(self, roster: Roster, now_ms: int) -> Roster:
        """What the roster should be now, at the same revision."""
        # Judged by the committed roster: a removal in this very pass must not make room for the next one.
        dead = [member.id for member in roster.members.values() if self._is_dead(roster, member, now_ms)]
        for member in list(roster.members.values()):
            roster = self._advance(roster, member)
        for node in dead:
            roster = roster_changes.set_state(roster, node, State.LEAVING, LeaveReason.DEAD)
        unfit = self.unfit_members()
        # For the planner, a joining node is available as long as it is on its way.
        available = [n for n, m in roster.members.items() if n not in unfit or self._is_joining_and_up(m)]
        voting = {gid: group.configuration.voters for gid, group in self._groups.items()}
        if not self._detector.reports_health(self._node, Health.LEASED):
            # Its replicas may be behind, as after a restart. Any planned vote may have been granted.
            voting = {
                gid: tuple(sorted({*each, *roster.placements[gid].voters})) for gid, each in voting.items()
            }
        is_review_due = now_ms - self._balance_checked_ms >= BALANCE_CHECK_MS
        if self._last_plan_input == (roster, available, voting) and not is_review_due:
            return roster
        planned = replace(roster, placements=planner.plan(roster, available, voting, self.usage))
        # Full nodes need the new shards most: their queues can move there.
        may_refine = {*unfit.values()} <= {LOW_ON_DISK_REASON}
        if may_refine:
            planned = planner.add_and_regroup_shards(planned, voting, self.usage)
        if planned == roster:
            self._last_plan_input = (roster, available, voting)
        if is_review_due:
            is_calm = (
                may_refine
                and not (unfit or self.usage.unsettled)
                and planned == roster
                and self._is_placed(roster)
            )
            # After a gap, another node has led the metadata.
            if not is_calm or now_ms - self._balance_checked_ms > 2 * BALANCE_CHECK_MS:
                self._swapper.reset()
            self._balance_checked_ms = now_ms
            if is_calm:
                return self._swapper.check(roster, self.usage, now_ms)
        return planned

    def _is_placed(self, roster: Roster) -> bool:
        """Whether no member joins or leaves, and each shard has its wanted voters and leader."""
        return len(roster.ids(State.ACTIVE)) == len(roster.members) and all(
            (group.configuration.voters, group.leader) == roster.placements[gid]
            for gid, group in self._groups.items()
            if gid != METADATA_GROUP
        )

    def _advance(self, roster: Roster, member: Member) -> Roster:
        node = member.id
        if member.departure is LeaveReason.DEAD and self.is_running(node):
            return roster_changes.set_state(roster, node, State.ACTIVE)
        if member.departure is not None:
            is_released = not self.groups_holding(roster, member) and not self.has_clients(node)
            # The first process of a node serves its HTTP, and its end is the end of the others.
            is_released &= not any(
                each.departure for each in roster.processes_of(member.name) if each.id != node
            )
            return self._remove(roster, member, member.departure) if is_released else roster
        if member.state is State.JOINING and self._has_caught_up(node):
            return roster_changes.set_state(roster, node, State.ACTIVE)
        return roster

    def _is_dead(self, roster: Roster, member: Member, now_ms: int) -> bool:
        """Whether a member is to be given up now."""
        is_overdue = member.departure is None and 0 < self.dead_node_ms <= self.silent_ms(member.id, now_ms)
        return is_overdue and not self.why_not_replaced(roster, member)

    def _remove(self, roster: Roster, member: Member, departure: LeaveReason) -> Roster:
        """Remove a member that no group holds any more, but first make all groups adopt one more revision.

        This replica knows that the member's last demotion is committed. The voters may not, or not on their disks, and
        after a crash they would need its vote. Its entry brings the commit index to a majority of disks.
        """
        if self._removal_revisions.pop(member.id, None) == member.since:
            return roster_changes.remove(roster, member.id, departure)
        self._removal_revisions[member.id] = roster.revision + 1
        return roster_changes.set_state(roster, member.id, State.LEAVING, departure)

    def _has_caught_up(self, node: int) -> bool:
        if node not in self.usage.free:
            return False  # the planner must know its room
        reports = self._detector.reports_health
        return reports(node, Health.LEASED) and not reports(node, Health.RECOVERING)

    def _is_joining_and_up(self, member: Member) -> bool:
        return member.state is State.JOINING and self.is_running(member.id)

    def is_running(self, node: int) -> bool:
        """Whether this node, or a peer of it, is in contact with a member."""
        detector = self._detector
        return node == self._node or node in detector.contacts or bool(detector.find_relay_to(node))

    def silent_ms(self, node: int, now_ms: int) -> int:
        """Without the time before this process began, and without its pauses."""
        return 0 if self.is_running(node) else now_ms - self._peers[node].alive_ms

    def unfit_members(self) -> dict[int, str]:
        """The members that could take no vote now, each with the reason as a predicate."""
        detector, unfit = self._detector, {}
        for node in (self._node, *self._peers):
            if node != self._node and node not in detector.contacts:
                unfit[node] = "is down"
            elif detector.reports_health(node, Health.LOW_ON_DISK):
                unfit[node] = LOW_ON_DISK_REASON
            elif detector.reports_health(node, Health.RECOVERING):
                unfit[node] = "is still copying data"
            elif detector.reports_health(node, Health.DEGRADED):
                is_starved = detector.reports_health(node, Health.STARVED)
                unfit[node] = "is starved of processor time" if is_starved else "has a slow disk"
        return unfit

    def why_not_replaced(self, roster: Roster, member: Member) -> str:
        """Why a silent member stays, however long it is silent; empty if it would be replaced."""
        if not self.dead_node_ms:
            return "dead nodes are not replaced automatically"
        if member.state is State.JOINING:
            return ""
        voters = {
            n: each.profile.node_name for n, each in roster.members.items() if each.state is not State.JOINING
        }
        nodes = set(voters.values())
        silent = nodes - {name for node, name in voters.items() if self.is_running(node)}
        if len(silent) * MEMBERS_PER_SILENT_MIN > len(nodes):
            return "more than a third of the nodes are down"
        unfit = self.unfit_members()
        if len({voters[node] for node in roster.ids(State.ACTIVE) if node not in unfit}) < roster.replicas:
            return "no other node can take over its replicas"
        return ""

    def groups_holding(self, roster: Roster, member: Member) -> list[int]:
        """The groups in which a leaving member votes, or might still come to vote."""
        return [
            gid
            for gid, group in self._groups.items()
            if is_voter(group.configuration, member.id)
            or member.id in roster.placements[gid].voters
            or group.revision < member.since
            or group.installing  # its configuration is newer than its register
        ]

    def has_clients(self, node: int) -> bool:
        """Whether a leaving member has yet to report that its clients have gone. A silent or stalled one has none."""
        if self._detector.reports_health(node, Health.STALLED):
            return False
        is_reached = node == self._node or node in self._detector.contacts
        return is_reached and not self._detector.reports_health(node, Health.DRAINED)
