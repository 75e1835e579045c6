"""The guards of a leadership transfer, whatever its reason. One that fails blocks its group for an election timeout."""

from cluster.membership.failure_detector import FailureDetector
from cluster.replication.envelope import Health
from cluster.replication.group import Group


class LeadershipTransfers:
    """All transfers that one node begins."""

    def __init__(self, detector: FailureDetector) -> None:
        self._detector = detector
        self._last_attempt_terms: dict[int, int] = {}  # group -> own term of the last attempt

    def successors(self, group: Group) -> list[int]:
        """The voters that could take over a group which this node leads, ascending.

        After a transfer has failed, a voter must show by its leases that it applies its logs: it may only be storing
        them. Not before: while any shard has no leader, no node has all its leases.
        """
        raft, detector = group.raft, self._detector
        has_failed = self.was_tried(group)
        return [
            node
            for node in raft.configuration.voters
            if node in detector.contacts
            and not raft.progress[node].recovering
            and not detector.reports_health(node, Health.DEGRADED)
            and (not has_failed or detector.reports_health(node, Health.LEASED))
        ]

    def was_tried(self, group: Group) -> bool:
        """Whether a transfer has begun in this term."""
        return self._last_attempt_terms.get(group.id) == group.raft.term

    def begin(self, group: Group, successor: int) -> bool:
        """False: the successor could not win now, or another transfer is in flight."""
        raft = group.raft
        if raft.transferee or raft.is_reconfiguring or successor not in self.successors(group):
            return False
        self._last_attempt_terms[group.id] = raft.term
        group.touch()
        return raft.transfer_leader(successor)
