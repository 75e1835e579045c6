"""Leases: whether a node may still act on what a group has assigned to it.

A leader ends the sessions of a silent node (session_expiry.py), and their messages go to other
consumers. The node learns of this only when it applies that entry. Until then it would deliver its old assignments,
and they would be duplicates without the flag `redelivered`. So its lease in a group lapses as soon as it loses
contact with the leader or with a majority, which is before any leader may give up on it for its silence
(failure_detector.py). A barrier renews the lease: when it has passed, the node has applied whatever was decided about
it meanwhile. A stalled node has no leases: leaders end its sessions when it reports that.

No confirm and no read depends on these leases. That on the metadata is another one (metadata_lease.py).
"""

from collections.abc import Mapping

from cluster.membership.failure_detector import FailureDetector
from cluster.replication.envelope import Health
from cluster.replication.group import Group, Handle
from cluster.types import METADATA_GROUP


class Leases:
    """The leases of one node in all its groups. They begin as lapsed.

    `lapsed` has the groups without a lease, each with the request id of the barrier that renews it, or 0.
    """

    def __init__(self, groups: Mapping[int, Handle], detector: FailureDetector) -> None:
        self._groups = groups
        self._detector = detector
        self._request_id = 0  # negative, so that they differ from the request ids of the host's caller
        self.lapsed: dict[int, int] = dict.fromkeys(groups, 0)

    def update(self) -> None:
        """Let leases lapse, and request those that can be renewed."""
        has_majority = self._detector.has_majority(self._groups[METADATA_GROUP].configuration.voters)
        may_lease = (
            has_majority or self._detector.is_excused
        ) and Health.STALLED not in self._detector.health
        for gid, group in self._groups.items():
            if isinstance(group, Group) and group.throttle.is_backing_off:
                self.lapsed.setdefault(gid, 0)  # it falls behind, and its clients had better go elsewhere
            if not (may_lease and self._follows_leader(group)):
                self.lapsed[gid] = 0
            elif self.lapsed.get(gid) == 0:
                self._request_id -= 1
                self.lapsed[gid] = self._request_id
                group.barrier(self._request_id)

    def are_valid(self) -> bool:
        """Whether `update` would let none lapse, provided that the contacts are the same as at its last call."""
        for group in self._groups.values():
            if isinstance(group, Group):
                if group.is_quiescent:
                    continue
                if group.throttle.is_backing_off:
                    return False
            if not self._follows_leader(group):
                return False
        return not self.lapsed

    def are_being_renewed(self) -> bool:
        """Whether each group without a lease follows its leader, and has room on the disk to pass its barrier."""
        return all(
            request_id
            and not (isinstance(group := self._groups[gid], Group) and group.throttle.is_backing_off)
            for gid, request_id in self.lapsed.items()
        )

    def revoke(self, group: int) -> None:
        """This node's epoch in a group has ended, and with it all barriers."""
        self.lapsed[group] = 0

    def renew(self, group: int, passed: list[int]) -> list[int]:
        """Take the request ids of a group's barriers that have passed. Returns those that are not for leases."""
        if self.lapsed.get(group) in passed:
            del self.lapsed[group]
        return [request_id for request_id in passed if request_id > 0]

    def _follows_leader(self, group: Handle) -> bool:
        if not isinstance(group, Group):
            return group.leader in self._detector.contacts
        raft = group.raft
        if raft.is_leader:
            return self._detector.has_majority(raft.configuration.voters)
        return raft.leader in self._detector.contacts and raft.election_elapsed < raft.options.election_ticks
