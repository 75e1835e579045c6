"""Describes the cluster's health for operators: readiness, whether this node may stop, and alarms about peers."""

from collections.abc import Callable, Iterable, Iterator, Mapping

from cluster.membership.availability import Readiness
from cluster.membership.manager import MembershipManager
from cluster.membership.outage import Outage, collapse_process_names
from cluster.multiraft.health_monitor import HealthMonitor
from cluster.replication.envelope import Health
from cluster.replication.group import Handle
from cluster.roster import State, node_name_of
from node.control.alarms import blocking_shortages
from node.management.alarms.availability import StallAlarms
from node.management.alarms.context import ConditionStartTimes
from node.management.interfaces import AlarmStatus

LINK_GRACE_MS = 30_000
"""The links of a node that joins or leaves come and go at different times. Only after so long is one broken."""


def own_processes(membership: MembershipManager) -> list[int]:
    """The ids of this member and of the other processes of its node."""
    node_name = node_name_of(membership.names[membership.node])
    return [member.id for member in membership.roster.processes_of(node_name)]


class ClusterHealth:
    """Formats the state of the host's failure detector and availability.

    Args:
        names: of all nodes, by id.
        refusals: why a peer's link is rejected, by peer, phrased to follow the peer's name.
    """

    def __init__(
        self,
        health: HealthMonitor,
        membership: MembershipManager,
        handles: Mapping[int, Handle],
        names: Mapping[int, str],
        refusals: Callable[[], Mapping[int, str]],
    ) -> None:
        self._link_refusals = refusals
        self._health = health
        self._membership = membership
        self._handles = handles
        self._names = names
        self.onsets = ConditionStartTimes(health.clock)
        self.stalls = StallAlarms(
            health, names, self.onsets, can_drain=lambda nodes: self.outage().can_drain(nodes)
        )

    @property
    def is_established(self) -> bool:
        """False while this node joins, and once it is removed: then it lacks leaders and data as a matter of course."""
        member = self._membership.member
        return member is not None and member.state is not State.JOINING

    def outage(self) -> Outage:
        return Outage(self._membership, self._health.detector, self._handles, self._link_refusals())

    def down(self) -> tuple[str, ...]:
        """For `AlarmStatus.down`."""
        return tuple(collapse_process_names([self._names[node] for node in sorted(self.outage().down)]))

    def unready_reason(self) -> str | None:
        """None if this node can serve clients; else the reason, phrased to follow "this node"."""
        if reason := self.stalls.unready_reason():
            return reason
        if self._health.availability.readiness is Readiness.SERVING:
            return None
        if not self._health.availability.has_majority:
            return f"has no majority: it does not reach {self._join_names(self._unreachable())}"
        groups = ", ".join(map(str, sorted(self._health.leases.lapsed)))
        if not groups and self._health.availability.readiness is Readiness.NO_LEADER:
            return "has no lease on the metadata: it lags behind the others, or they lack a leader"
        if not groups:
            return "starting"
        return f"does not reach the leaders of groups {groups}, or is still catching up with them"

    def unstoppable_reason(self) -> str | None:
        """None if the others keep their quorums without this node, or if no waiting could give them one."""
        groups = {
            gid
            for member in own_processes(self._membership)
            for gid in self._health.availability.groups_that_need(member)
        }
        if not groups:
            return None
        causes = [f"{self._names[node]} is away" for node in self._unreachable()]
        causes += [
            f"{self._names[node]} recovers its data"
            for node in self._health.detector.contacts
            if self._health.detector.reports_health(node, Health.RECOVERING) and not self._is_joining(node)
        ]
        causes += [
            f"{self._names[node]} is stalled"
            for node in self._health.detector.contacts
            if self._health.detector.is_stuck(node)
        ]
        text = f"{len(groups)} of {len(self._handles)} groups would have no majority without this node"
        return f"{text}: {', '.join(causes) or 'the others do not reach each other'}"

    def partitions(self) -> list[str]:
        """The nodes that are alive and that this one does not reach."""
        own = self._membership.node
        return [self._names[a if b == own else b] for a, b in self._broken_links() if own in (a, b)]

    def _broken_links(self) -> dict[tuple[int, int], int]:
        active = set(self._membership.roster.ids(State.ACTIVE))
        return {
            pair: since_ms
            for pair, since_ms in self._health.detector.broken.items()
            if active.issuperset(pair) or self._health.clock.now_ms - since_ms > LINK_GRACE_MS
            if not any(map(self.stalls.was_recently_stalled, pair))
        }

    def alarms(self) -> Iterator[AlarmStatus]:
        yield from self.stalls.active()
        if self.is_established and not self.stalls.explains_isolation:
            yield from self._readiness_alarms()
        if broken := self._broken_links():
            links = ", ".join([f"{self._names[a]} and {self._names[b]}" for a, b in broken])
            text = f"nodes are alive but do not reach each other: {links}; check the network and DNS"
            yield AlarmStatus("partition", text, min(broken.values()))
        if short := self._peer_shortage_text(Health.LOW_ON_DISK, "disk space"):
            yield self.onsets.alarm("peer_disk", short)
        if short := self._peer_shortage_text(Health.LOW_ON_MEMORY, "memory"):
            yield self.onsets.alarm("peer_memory", short)

    def _readiness_alarms(self) -> Iterator[AlarmStatus]:
        availability = self._health.availability
        text = f"this node {self.unready_reason()}; it disconnects its clients"
        if availability.readiness is Readiness.NO_MAJORITY:
            yield AlarmStatus(
                "no_majority", f"{text}; {self._recovery_advice()}", availability.since_ms, self.down()
            )
        elif availability.readiness is Readiness.NO_LEADER:
            yield AlarmStatus("cut_off", f"{text}; {self._recovery_advice()}", availability.since_ms)

    def _recovery_advice(self) -> str:
        """What lets this node serve again. Peers that others still reach need no start."""
        outage = self.outage()
        if running := [node for node in self._unreachable() if node not in outage.down]:
            return f"repair its links to {self._join_names(running)}"
        if not self._health.availability.has_majority and (remedy := outage.remedy()):
            return remedy
        if Health.LOW_ON_DISK in self._health.shortage:
            return "make room on its disk"
        return "wait until it has caught up"

    def _peer_shortage_text(self, resource: Health, name: str) -> str | None:
        """The text of the alarm, if it is active."""
        shortages = self._health.detector.shortages()
        nodes = [node for node, shortage in shortages.items() if shortage & resource]
        if not nodes:
            return None
        blocking = blocking_shortages(self._health, self._membership)
        if needed := [node for node in nodes if resource in blocking.get(node, Health(0))]:
            text = f"publishers are blocked because {name} is low on {self._join_names(needed)}: "
            if resource == Health.LOW_ON_DISK:
                text += (
                    "consume or purge messages, or add disk space there; the alarm there names the streams and "
                    "retained messages that take space"
                )
            else:
                text += "follow the alarm there, which names what holds it, or add memory there"
        else:
            text = (
                f"{name} is low on {self._join_names(nodes)}, and the shards do without it: add {name} there"
            )
        return text

    def _unreachable(self) -> list[int]:
        contacts = self._health.detector.contacts
        return [
            node
            for node in self._health.detector.peers
            if node not in contacts and not self._is_joining(node)
        ]

    def _is_joining(self, node: int) -> bool:
        return self._membership.roster.members[node].state is State.JOINING

    def _join_names(self, nodes: Iterable[int]) -> str:
        return ", ".join(collapse_process_names([self._names[node] for node in nodes]))
