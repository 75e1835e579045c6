"""Describes the cluster's health for operators: readiness, whether this node may stop, and which nodes stall."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Final

from cluster.membership.availability import Readiness
from cluster.membership.outage import Outage, collapse_process_names
from cluster.membership.stall_detector import LATE_MS, SATURATED_CPU_SHARE
from cluster.multiraft.host import Host
from cluster.replication.envelope import Health, HealthReport
from cluster.roster import LeaveReason, State, node_name_of
from cluster.types import METADATA_GROUP
from node.control.alarms import blocking_shortages

LINK_GRACE_MS = 30_000
"""The links of a node that joins or leaves come and go at different times. Only after so long is one broken."""
REPORT_AGE_MS_MAX = 60_000
"""A starved node is seldom in contact, so its last report counts for so long."""
HAS_LEFT_TEXT = "this node has left the cluster: use another node"


class ClusterHealth:
    """`refusals`: why a peer's link is rejected, by peer, phrased to follow the peer's name."""

    def __init__(self, host: Host, refusals: Callable[[], Mapping[int, str]]) -> None:
        self._host, self._health, self._detector = host, host.health, host.health.detector
        self._membership, self._names = host.membership, host.membership.names
        self._link_refusals = refusals
        self.failures_tolerated: Final = host.health.availability.failures_tolerated
        self.has_reported: Final = self._detector.reports_health
        self.peer_shortages: Final = self._detector.shortages
        self.blocking_shortages: Final = partial(blocking_shortages, host.health, host.membership)
        self.silent_ms: Final = host.membership.lifecycle.silent_ms

    def own_processes(self) -> list[int]:
        """The ids of this member and of the other processes of its node."""
        node_name = node_name_of(self._names[self._host.node])
        return [member.id for member in self._host.roster.processes_of(node_name)]

    def is_connected(self, peer: int) -> bool:
        return peer in self._host.peers and self._host.peers[peer].up

    def contacts(self) -> Sequence[int]:
        """The peers that this node hears from. One that `is_connected` may still be silent."""
        return self._detector.contacts

    def silent_peers(self) -> list[int]:
        return [node for node in self._detector.peers if node not in self._detector.contacts]

    @property
    def is_in_maintenance(self) -> bool:
        return self._health.is_in_maintenance

    def has_majority(self) -> bool:
        return self._health.availability.has_majority

    def own_shortage(self) -> Health:
        return self._health.shortage

    def free_disk_bytes(self, node: int) -> int | None:
        return self._membership.lifecycle.usage.free.get(node)

    def reached_size(self) -> int:
        """How many nodes have joined, and were not drained. One that is down counts, even after its removal."""
        roster = self._host.roster
        gone = [each.name for each in roster.tombstones if each.departure is not LeaveReason.DRAINED]
        return len({*roster.node_names, *map(node_name_of, gone)})

    def quorum_critical_groups(self) -> list[int]:
        """The groups that have no quorum without this node. A cluster of one node has none."""
        own = set(self.own_processes())
        if own.union(self._host.roster.ids(State.JOINING)) >= self._host.peers.keys():
            return []
        return [
            int(gid)
            for gid, group in self._host.handles.items()
            if own.intersection(voters := group.configuration.voters)
            and not self._detector.has_quorum(voters, without=own)
        ]

    def unserved_groups(self) -> set[int]:
        """The groups whose lease has lapsed, and the metadata until this node serves with a committed roster."""
        is_committed = self._host.groups[METADATA_GROUP].register.revision >= self._host.roster.revision
        is_serving = is_committed and self._health.availability.readiness is Readiness.SERVING
        return {*self._health.leases.lapsed, *([] if is_serving else [METADATA_GROUP])}

    def readiness(self) -> tuple[Readiness, int]:
        """With the time since which it holds."""
        return self._health.availability.readiness, self._health.availability.since_ms

    def clock_skew(self) -> tuple[int, int]:
        """By how many milliseconds this node's clock is ahead of the others, and since when."""
        return self._host.clock.ahead_ms, self._host.clock.ahead_since_ms

    @property
    def is_established(self) -> bool:
        """False while this node joins, and once it is removed: then it lacks leaders and data as a matter of course."""
        member = self._membership.member
        return member is not None and member.state is not State.JOINING

    @property
    def has_left(self) -> bool:
        """Whether this node is removed. It then has no links, so all that it could say of the others would be wrong."""
        return self._host.roster.has_removed(self._host.node)

    def outage(self, *, with_refusals: bool = True) -> Outage:
        refusals = self._link_refusals() if with_refusals else None
        return Outage(self._membership, self._detector, self._host.handles, refusals)

    def down(self) -> tuple[str, ...]:
        """For `AlarmStatus.down`."""
        return tuple(collapse_process_names([self._names[node] for node in sorted(self.outage().down)]))

    def unready_reason(self) -> str | None:
        """None if this node can serve clients; else the reason, phrased to follow "this node"."""
        detector = self._detector
        is_isolated = self._health.availability.readiness.is_cut_off and self.is_isolated_by_stall
        if is_isolated or detector.is_stuck(detector.node):
            return (
                "is starved of processor time" if Health.STARVED in detector.health else "has a stalled disk"
            )
        if self._health.availability.readiness is Readiness.SERVING:
            return None
        if not self._health.availability.has_majority:
            return f"has no majority: it does not reach {self.join_names(self.unreachable())}"
        if self._is_held_below_floor():
            return (
                "waits for a leader of 1.3 to upgrade the data, which needs all nodes to be up with 1.3 or later, "
                "and none to hold that upgrade open: start those that are down and remove `hold_upgrade`, "
                "or stop all nodes and start them with the new release"
            )
        groups = ", ".join(map(str, sorted(self._health.leases.lapsed)))
        if not groups and self._health.availability.readiness is Readiness.NO_LEADER:
            return "has no lease on the metadata: it lags behind the others, or they lack a leader"
        if not groups:
            return "starting"
        return f"does not reach the leaders of groups {groups}, or is still catching up with them"

    def _is_held_below_floor(self) -> bool:
        metadata = self._host.groups[METADATA_GROUP]
        leader = self._host.peers.get(metadata.leader)
        is_current = metadata.applied_term == metadata.term
        return leader is not None and is_current and metadata.version < metadata.floor == leader.version

    def refused_reason(self) -> str:
        """Why peers reject this node's links, if it has no majority."""
        refusals = {} if self.has_majority() else self._link_refusals()
        return "; ".join([f"node {self._names[node]} {why}" for node, why in refusals.items()])

    def unstoppable_reason(self) -> str | None:
        """None if the others keep their quorums without this node, or if no waiting could give them one."""
        groups = {
            gid
            for member in self.own_processes()
            for gid in self._health.availability.groups_that_need(member)
        }
        if not groups:
            return None
        causes = [f"{self._names[node]} is away" for node in self.unreachable()]
        causes += [
            f"{self._names[node]} recovers its data"
            for node in self._detector.contacts
            if self._detector.reports_health(node, Health.RECOVERING) and not self._is_joining(node)
        ]
        causes += [
            f"{self._names[node]} is stalled"
            for node in self._detector.contacts
            if self._detector.is_stuck(node)
        ]
        text = f"{len(groups)} of {len(self._host.handles)} groups would have no majority without this node"
        return f"{text}: {', '.join(causes) or 'the others do not reach each other'}"

    def partitions(self) -> list[str]:
        """The nodes that are alive and that this one does not reach."""
        own = self._membership.node
        return [self._names[a if b == own else b] for a, b in self.broken_links() if own in (a, b)]

    def broken_links(self) -> dict[tuple[int, int], int]:
        active = set(self._membership.roster.ids(State.ACTIVE))
        return {
            pair: since_ms
            for pair, since_ms in self._detector.broken.items()
            if active.issuperset(pair) or self._health.clock.now_ms - since_ms > LINK_GRACE_MS
            if not any(map(self.was_recently_stalled, pair))
        }

    @property
    def is_isolated_by_stall(self) -> bool:
        """Whether it is this node's own slowness if it lacks contacts and leaders: a majority is still heard."""
        detector = self._detector
        if Health.STALLED in detector.health:
            return True
        return Health.STARVED in detector.health and self._health.usual_ms() is not None

    @property
    def fills_whole_core(self) -> bool:
        """Whether this process is saturated although it hardly waits for the processor."""
        stalls = self._health.stalls
        return stalls.is_saturated and stalls.processor_share >= SATURATED_CPU_SHARE

    def is_starved(self, node: int) -> bool:
        """Whether a node that is not in contact may still run."""
        report = self.reports().get(node)
        return report is not None and Health.STARVED in report.health

    def was_recently_stalled(self, node: int) -> bool:
        """Whether a node has been behind lately. Then its links seem broken, and its clock seems wrong."""
        report = self.reports().get(node)
        return report is not None and (report.pause_ms >= LATE_MS or Health.STARVED in report.health)

    def reports(self) -> dict[int, HealthReport]:
        """This node's own state, and the last report of each peer that may still run."""
        detector = self._detector
        own = HealthReport(0, (), detector.health, (), detector.write_ms, detector.pause_ms)
        return {detector.node: own} | {
            node: peer.report
            for node, peer in detector.peers.items()
            if peer.report is not None
            and not peer.ended
            and self._health.clock.now_ms - peer.heard_ms <= REPORT_AGE_MS_MAX
        }

    def unreachable(self) -> list[int]:
        return [node for node in self.silent_peers() if not self._is_joining(node)]

    def _is_joining(self, node: int) -> bool:
        return self._membership.roster.members[node].state is State.JOINING

    def join_names(self, nodes: Iterable[int]) -> str:
        return ", ".join(collapse_process_names([self._names[node] for node in nodes]))
