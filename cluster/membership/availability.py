"""Readiness: whether a node can serve clients, and how many failures its cluster tolerates.

A node that is alive but partitioned must disconnect its clients, or they wait for ever although other nodes would
serve them. It is cut off in three ways: it has no contact with a majority of the metadata's voters, it lacks its
lease on the metadata, or it lacks the leader of one group, which a peer has. Shards that have no leader anywhere cut
nobody off: no other node would do better, and the other shards still work. A node that is stalled (stall_detector.py)
disconnects its clients, too. One that is merely as busy as the others keeps them (overload.py). So does one
that knows the metadata's only voter not to run: no other node can serve without that one either.
"""

from collections.abc import Mapping
from enum import Enum
from itertools import combinations

from cluster.membership.failure_detector import FailureDetector
from cluster.membership.leases import Leases
from cluster.membership.metadata_lease import MetadataLease
from cluster.membership.overload import Overload
from cluster.replication.envelope import Health
from cluster.replication.group import Handle
from cluster.types import METADATA_GROUP


class Readiness(Enum):
    """What a node does for clients. From STARTING and SERVING it takes a grace period to be cut off."""

    STARTING = "starting"  # it has not had its leases yet: clients wait
    SERVING = "serving"
    NO_MAJORITY = "no majority"
    NO_LEADER = "no leader"  # for the metadata lease; or for some groups, although a peer has one for each
    STALLED = "stalled"  # its disk or its processor is far too slow, and those of the others are not

    @property
    def is_cut_off(self) -> bool:
        return self in (Readiness.NO_MAJORITY, Readiness.NO_LEADER, Readiness.STALLED)


class Availability:
    """The readiness of one node, from the state of its cluster. `since_ms`: when it last changed."""

    def __init__(
        self,
        groups: Mapping[int, Handle],
        detector: FailureDetector,
        leases: Leases,
        metadata_lease: MetadataLease,
        *,
        overload: Overload,
        now_ms: int,
    ) -> None:
        self._overload = overload
        self._groups = groups
        self._detector = detector
        self._leases = leases
        self._metadata_lease = metadata_lease
        self.readiness = Readiness.STARTING
        self.since_ms = now_ms
        self._awake_since_ms = now_ms  # the node has been running without a pause since then
        # By group: since when a peer has had the lease that this node lacks.
        self._unleased_since_ms: dict[int, int] = {}
        self._last_minority_ms = now_ms  # when it last had no majority

    @property
    def has_majority(self) -> bool:
        return self._detector.has_majority(self._metadata_voters)

    @property
    def _metadata_voters(self) -> tuple[int, ...]:
        return self._groups[METADATA_GROUP].configuration.voters

    def resume(self, now_ms: int) -> None:
        """This node stood still until now. Perhaps all did, so its silent peers get a new grace period."""
        self._awake_since_ms = now_ms
        self._unleased_since_ms = {}

    def update(self, now_ms: int) -> None:
        readiness = self._compute_readiness(now_ms)
        if readiness is not self.readiness:
            self.readiness, self.since_ms = readiness, now_ms

    def _compute_readiness(self, now_ms: int) -> Readiness:
        detector = self._detector
        grace_ms = detector.grace_ms + self._overload.extra_grace_ms
        if Health.STALLED in detector.health:
            self._unleased_since_ms, self._last_minority_ms = {}, now_ms
            return Readiness.STALLED
        if detector.is_excused or self._is_held_up_by_load(now_ms):
            self.resume(now_ms)
        if not self.has_majority:
            self._unleased_since_ms, self._last_minority_ms = {}, now_ms
            is_over = (
                now_ms - max(detector.last_majority_ms(self._metadata_voters, now_ms), self._awake_since_ms)
                > grace_ms
            )
            return Readiness.NO_MAJORITY if is_over else self.readiness
        lease_grace_ms = max(grace_ms, detector.grace_ms + self._overload.disk_extra_grace_ms)
        if lacking_ms := self._metadata_lease.lacking_since_ms:
            is_over = now_ms - max(lacking_ms, self._awake_since_ms, self._last_minority_ms) > lease_grace_ms
            return Readiness.NO_LEADER if is_over else self.readiness
        if self._leases.lapsed and any(detector.reports_health(n, Health.LEASED) for n in detector.contacts):
            # Each group counts alone: while leaderships move one after the other, some lease is always being renewed.
            self._unleased_since_ms = {
                gid: self._unleased_since_ms.get(gid, now_ms) for gid in self._leases.lapsed
            }
            is_over = now_ms - min(self._unleased_since_ms.values()) > lease_grace_ms
            return Readiness.NO_LEADER if is_over else self.readiness
        self._unleased_since_ms = {}
        may_be_electing = self._leases.lapsed and now_ms - self._last_minority_ms <= grace_ms
        return self.readiness if may_be_electing or self._awaits_first_leases() else Readiness.SERVING

    def _awaits_first_leases(self) -> bool:
        """Each group has a leader, and this node is still catching up. Clients would only hold it up."""
        is_starting = self.readiness is Readiness.STARTING and bool(self._leases.lapsed)
        return is_starting and self._overload.is_busy and self._leases.are_being_renewed()

    def _is_held_up_by_load(self, now_ms: int) -> bool:
        """Whether the leases only wait for work to be done, or the cluster is so slow that no node has its own."""
        overload, detector = self._overload, self._detector
        if not overload.is_busy:
            return False
        if self.has_majority and self._leases.are_being_renewed():
            return True
        return overload.extra_grace_ms > 0 and not any(
            peer.report is not None and Health.LEASED in peer.report.health
            for peer in detector.peers.values()
            if not peer.ended and now_ms - peer.heard_ms <= detector.grace_ms + overload.extra_grace_ms
        )

    def failures_tolerated(self) -> int:
        """How many more nodes may fail now, whichever they are, so that every group still has a quorum."""
        return min([self._failures_tolerated(voters) for voters in self._voter_sets()])

    def _failures_tolerated(self, voters: tuple[int, ...]) -> int:
        count = 0
        while all(self._detector.has_quorum(voters, gone) for gone in combinations(voters, count + 1)):
            count += 1
        return count

    def groups_that_need(self, node: int) -> list[int]:
        """The groups that have a quorum only with this node now, and would have one without it if all were well."""
        has_quorum = self._detector.has_quorum
        critical = [
            voters
            for voters in self._voter_sets()
            if len(voters) > 2 and has_quorum(voters) and not has_quorum(voters, (node,))
        ]
        return [gid for gid, group in self._groups.items() if group.configuration.voters in critical]

    def _voter_sets(self) -> list[tuple[int, ...]]:
        return sorted({group.configuration.voters for group in self._groups.values()})
