"""Describes the cluster's health for operators: readiness, whether this node may stop, and alarms about peers."""

from collections.abc import Iterable, Iterator, Mapping

from cluster.host import Host
from cluster.membership.availability import Readiness
from cluster.replication.envelope import Health
from node.management.ports import AlarmStatus


class ClusterHealth:
    """Formats the state of the host's failure detector and availability. `names`: of all nodes, by id."""

    def __init__(self, host: Host, names: Mapping[int, str]) -> None:
        self._host = host
        self._names = names
        self._short_since_ms: dict[Health, int] = {}

    def unready_reason(self) -> str | None:
        """None if this node can serve clients; else the reason, phrased to follow "this node"."""
        host = self._host
        if host.availability.readiness is Readiness.SERVING:
            return None
        if not host.availability.has_majority:
            return f"has no majority: it does not reach {self._join_names(self._unreachable())}"
        groups = ", ".join(map(str, sorted(host.leases.lapsed)))
        if not groups:
            return "starting"
        return f"does not reach the leaders of groups {groups}, or is still catching up with them"

    def unstoppable_reason(self) -> str | None:
        """None if the others keep their quorums without this node, or if no waiting could give them one."""
        host = self._host
        groups = host.availability.groups_that_need(host.node)
        if not groups:
            return None
        causes = [f"{self._names[node]} is away" for node in self._unreachable()]
        causes += [
            f"{self._names[node]} recovers its data"
            for node in host.failure_detector.contacts
            if host.failure_detector.reports_health(node, Health.RECOVERING)
        ]
        text = f"{len(groups)} of {len(host.groups)} groups would have no majority without this node"
        return f"{text}: {', '.join(causes) or 'the others do not reach each other'}"

    def partitions(self) -> list[str]:
        """The nodes that are alive and that this one does not reach."""
        own = self._host.node
        return [
            self._names[a if b == own else b] for a, b in self._host.failure_detector.broken if own in (a, b)
        ]

    def alarms(self) -> Iterator[AlarmStatus]:
        host = self._host
        availability, broken = host.availability, host.failure_detector.broken
        text = f"this node {self.unready_reason()}; it disconnects its clients"
        if availability.readiness is Readiness.NO_MAJORITY:
            yield AlarmStatus("no_majority", text, availability.since_ms)
        elif availability.readiness is Readiness.NO_LEADER:
            yield AlarmStatus("cut_off", text, availability.since_ms)
        if broken:
            links = ", ".join([f"{self._names[a]} and {self._names[b]}" for a, b in broken])
            text = f"nodes are alive but do not reach each other: {links}; check the network and DNS"
            yield AlarmStatus("partition", text, min(broken.values()))
        if short := self._peers_low_on(Health.LOW_ON_DISK, "disk space"):
            yield AlarmStatus("peer_disk", *short)
        if short := self._peers_low_on(Health.LOW_ON_MEMORY, "memory"):
            yield AlarmStatus("peer_memory", *short)

    def _peers_low_on(self, resource: Health, name: str) -> tuple[str, int] | None:
        """Text and start time of the alarm, if it is active."""
        shortages = self._host.failure_detector.shortages()
        nodes = [node for node, shortage in shortages.items() if shortage & resource]
        if not nodes:
            self._short_since_ms.pop(resource, None)
            return None
        text = f"publishers are blocked because {name} is low on {self._join_names(nodes)}"
        return text, self._short_since_ms.setdefault(resource, self._host.now_ms)

    def _unreachable(self) -> list[int]:
        return [node for node in self._host.peers if node not in self._host.failure_detector.contacts]

    def _join_names(self, nodes: Iterable[int]) -> str:
        return ", ".join([self._names[node] for node in nodes])
