"""Logs the events of the cluster: changes of members, leaders and version, expired sessions, and alarms."""

import logging
from collections.abc import Iterator, Mapping

from cluster.replication.group import Handle
from cluster.roster import LeaveReason, Member, Roster, State
from node.management.interfaces import AlarmStatus

logger = logging.getLogger(__name__)

DEPARTURE_TEXTS = {
    LeaveReason.DRAINED: "was drained",
    LeaveReason.DEAD: "was silent for too long",
    LeaveReason.LOST: "was given up as lost in a recovery",
}


def log_roster_change(old: Roster, new: Roster) -> None:
    for node, member in new.members.items():
        for event in _member_change_texts(old.members.get(node), member):
            logger.info("node %s %s", member.name, event)
    for node, member in old.members.items():
        if node not in new.members:
            tombstone = new.tombstone(node)
            cause = DEPARTURE_TEXTS[tombstone.departure] if tombstone is not None else "was removed"
            logger.info("node %s %s, and is no member any more", member.name, cause)
    if new.replicas != old.replicas:
        logger.info("the shards have %d replicas from now on, not %d", new.replicas, old.replicas)
    if new.shard_count > old.shard_count:
        logger.info("the cluster has %d shards from now on, not %d", new.shard_count, old.shard_count)
    if changed := [
        str(gid) for gid, each in enumerate(old.placements) if (each,) != new.placements[gid : gid + 1]
    ]:
        logger.info("these groups get other voters or another leader: %s", ", ".join(changed))


def _member_change_texts(old: Member | None, new: Member) -> Iterator[str]:
    if old is None:
        yield f"joins the cluster with the id {new.id}, at {new.profile.address}"
        old = Member(new.id, new.profile, State.JOINING)
    if old.name != new.name:
        yield f"is the new name of node {old.name}"
    if old.profile.store and old.profile.address != new.profile.address:
        yield f"has moved from {old.profile.address} to {new.profile.address}"
    if new.departure is not None and new.departure is not old.departure:
        cause = "is being drained" if new.departure is LeaveReason.DRAINED else DEPARTURE_TEXTS[new.departure]
        yield f"{cause}, and leaves the cluster"
    if new.state is State.ACTIVE and old.state is not State.ACTIVE:
        yield "has caught up, and is a full member" if old.state is State.JOINING else "stays in the cluster"


class ClusterMonitor:
    """Polls the node, and logs one line for changes that happened together."""

    def __init__(self, groups: Mapping[int, Handle], names: Mapping[int, str]) -> None:
        self._groups = groups
        self._node_names = names
        self._leaders: dict[int, int] = {}
        self._version = self._reached_version()
        self._active_alarms: dict[str, None] = {}  # alarms by name
        # (node, reason) -> groups, since the last poll.
        self._expired_session_counts: dict[tuple[int, str], int] = {}

    def sessions_ended(self, expired: list[tuple[int, int, str]]) -> None:
        """This node, as a leader, ended the sessions of lost nodes: (group, node, reason)."""
        for _, node, reason in expired:
            self._expired_session_counts[node, reason] = (
                self._expired_session_counts.get((node, reason), 0) + 1
            )

    def poll(self, alarms: list[AlarmStatus]) -> None:
        for (node, reason), count in self._expired_session_counts.items():
            logger.info("the sessions of node %s end in %d groups: %s", self._node_names[node], count, reason)
        self._expired_session_counts.clear()
        led: dict[int, list[str]] = {}
        for gid, group in self._groups.items():
            leader = group.leader
            if leader and self._leaders.get(gid) != leader:
                self._leaders[gid] = leader
                led.setdefault(leader, []).append(str(gid))
        for leader, groups in sorted(led.items()):
            logger.info("node %s leads groups %s from now on", self._node_names[leader], ", ".join(groups))
        if self._reached_version() > self._version:
            self._version = self._reached_version()
            logger.info("the cluster has reached version %d: older programs are refused now", self._version)
        texts: dict[str, list[str]] = {}
        for alarm in alarms:
            texts.setdefault(alarm.name, []).append(alarm.text)
        for name, messages in texts.items():
            if name not in self._active_alarms:
                logger.warning("alarm %s: %s", name, "; ".join(messages))
        for name in self._active_alarms:
            if name not in texts:
                logger.warning("alarm %s is over", name)
        self._active_alarms = dict.fromkeys(texts)

    def _reached_version(self) -> int:
        """The version that all groups have reached. A gateway has none until a leader reports."""
        return min([group.version for group in self._groups.values() if group.version], default=0)
