"""Tells the log what an operator looks for there afterwards: who led when, who was lost, which alarms there were."""

import logging
from collections.abc import Mapping

from cluster.replication.group import Group
from node.management.ports import AlarmStatus

logger = logging.getLogger(__name__)


class ClusterMonitor:
    """Looks at a node now and then, and writes one line for what changed together."""

    def __init__(self, groups: Mapping[int, Group], names: Mapping[int, str]) -> None:
        """Args: names: of the nodes, by number."""
        self._groups = groups
        self._names = names
        self._leaders: dict[int, int] = {}
        self._version = self._reached()
        self._on: dict[str, None] = {}  # alarms by name
        self._endings: dict[
            tuple[int, str], int
        ] = {}  # (node, reason): in how many groups since the last look

    def sessions_ended(self, endings: list[tuple[int, int, str]]) -> None:
        """This node, as a leader, ended the sessions of lost nodes: (group, node, reason)."""
        for _, node, reason in endings:
            self._endings[node, reason] = self._endings.get((node, reason), 0) + 1

    def poll(self, alarms: list[AlarmStatus]) -> None:
        """Tell what has happened since the last look."""
        for (node, reason), count in self._endings.items():
            logger.info("the sessions of node %s end in %d groups: %s", self._names[node], count, reason)
        self._endings.clear()
        led: dict[int, list[str]] = {}
        for gid, group in self._groups.items():
            leader = group.raft.leader
            if leader and self._leaders.get(gid) != leader:
                self._leaders[gid] = leader
                led.setdefault(leader, []).append(str(gid))
        for leader, groups in sorted(led.items()):
            logger.info("node %s leads groups %s from now on", self._names[leader], ", ".join(groups))
        if self._reached() != self._version:
            self._version = self._reached()
            logger.info("the cluster has come to version %d: older programs are refused now", self._version)
        texts: dict[str, list[str]] = {}
        for alarm in alarms:
            texts.setdefault(alarm.name, []).append(alarm.text)
        for name, told in texts.items():
            if name not in self._on:
                logger.warning("alarm %s: %s", name, "; ".join(told))
        for name in self._on:
            if name not in texts:
                logger.warning("alarm %s is over", name)
        self._on = dict.fromkeys(texts)

    def _reached(self) -> int:
        """The version that all groups have come to."""
        return min([group.machine.version for group in self._groups.values()], default=0)
