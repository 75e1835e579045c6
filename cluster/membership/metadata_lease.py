"""The metadata lease: whether a node may route and check permissions by its own replica of the metadata.

It is a quorum lease, so it needs no leader, and outlasts an election. Each health report carries a promise: "I vouch
for you, once you have applied the metadata up to this index". A node holds its lease while it has such promises from a
majority of the metadata's voters. Each lasts as long as a contact (failure_detector.py), counted from the holder's own
clock that the report echoes. So no two clocks are compared, and an idle node sends nothing extra.

Whoever has changed the metadata answers only when no lease is left that allows the older state (invalidations.py).

While the only voter is certain not to run, nothing can change. That counts as its promise to an unbroken lease.

Invariant: while `is_valid`, this replica has every change that any node has answered, and is at the floor of the
versions or above it (cluster/replication/version.py).
"""

from collections.abc import Callable

from cluster.cluster_time import TICK_MS, Clock
from cluster.interfaces import Compacted, DamagedRow, RepairPending
from cluster.membership.failure_detector import CONTACT_TIMEOUT_DIVISOR, NEVER_MS, FailureDetector
from cluster.membership.leases import Leases
from cluster.raft.quorum import joint_value
from cluster.replication.envelope import Health, HealthReport
from cluster.replication.group import Group
from cluster.types import METADATA_GROUP, EntryKind

CLOCK_AGE_MS_MAX = 2 * TICK_MS
"""If a node's last tick is older than this, its shell calls `check` before it hands over what a client has sent."""
UNAPPLIED_BYTES_MAX = 1 << 20
"""A node that has more of the metadata to apply does not search that for a membership change, and promises nothing."""


def promise_duration_ms(lease_ms: int) -> int:
    """How long a promise binds its maker. The margin covers clocks that are slewed in opposite directions."""
    return lease_ms * 5 // 4 + CLOCK_AGE_MS_MAX


class MetadataLease:
    """One node's lease, and its promises to the others. It calls `on_update` when the lease becomes valid.

    Attributes:
        ends_ms: when `check` is due.
        lacking_since_ms: since when clients have had to wait for the lease; 0: they do not.
        unstamped: the peers that get a new promise in this turn. Call `stamp` before it leaves.
    """

    def __init__(
        self,
        group: Group,
        detector: FailureDetector,
        leases: Leases,
        clock: Clock,
        on_update: Callable[[], None],
    ) -> None:
        self._group = group
        self._detector = detector
        self._peers = detector.peers
        self._leases = leases
        self._clock = clock
        self._on_update = on_update
        self._lease_ms = detector.grace_ms // CONTACT_TIMEOUT_DIVISOR
        self._configuration = group.configuration
        self.is_valid = False
        self.ends_ms = NEVER_MS
        self.lacking_since_ms = 0
        self.is_stopping = False
        self._checked_ms = 0
        # An earlier process may have told its peers to count on an index. A barrier or an election covers it.
        self._has_caught_up = False
        self._expected_index = 0
        self._expected_at_barrier: int | None = None
        # By peer: the echo of its newest promise that can be used.
        self._received_promise_ms: dict[int, int] = {}
        # By peer: its oldest promise that cannot be used yet.
        self._deferred_promises: dict[int, HealthReport] = {}
        self.unstamped: list[int] = []
        self._echoed_ms: dict[int, int] = {}  # by peer: the echo in the newest promise to it
        self._granted_until_ms: dict[int, int] = {}
        self._old_promises_end_ms = 0
        self.honour_old_promises(clock.now_ms)

    @property
    def index(self) -> int:
        """This node acts on no state that is older than this entry, and promises nothing to a node that does."""
        return max(self._group.applied, self._expected_index)

    # -- holding ---------------------------------------------------------------------------------------

    def expect(self, index: int) -> None:
        """Act on nothing until this entry, which is committed, is applied."""
        if index > self.index:
            self._expected_index = index
            self.update()

    def stop(self) -> None:
        """Give up the lease for good, so that no change waits for this process once it has ended."""
        self.is_stopping = True
        self._report_at_once()
        self.update()

    def receive(self, node: int, report: HealthReport) -> None:
        if report.is_stopping:
            self._granted_until_ms.pop(node, None)
        if report.is_promise:
            if report.index <= self._group.applied:
                self._deferred_promises.pop(node, None)
                self._accept_promise(node, report)
            else:
                self._deferred_promises.setdefault(node, report)
        if not self.is_valid:  # a valid lease is extended when it would end
            self.update()

    def extend_without(self, voter: int, *, before_ms: int, after_ms: int) -> int:
        """No process of the only voter ran at some time between these two. Returns until when that holds as a promise.

        The next process of the voter honours it. But once a promise has run out, the last one may have answered a
        change without this node. Then the result is 0.
        """
        if after_ms >= self._received_promise_ms.get(voter, 0) + self._lease_ms:
            return 0
        self._received_promise_ms[voter] = before_ms
        return before_ms + self._lease_ms

    def check(self, now_ms: int) -> None:
        """Let the lease lapse if its time is over. The process may have stood still since it last read its clock."""
        self._checked_ms = now_ms
        if now_ms >= self.ends_ms:
            self.update()

    def renew_if_ending_by(self, time_ms: int) -> None:
        """If the lease would end by then, use the newer promises now."""
        if self.ends_ms <= time_ms:
            self.ends_ms = 0
            self.update()

    def update(self) -> None:
        """Decide anew whether the lease is valid: time has passed, or entries are applied."""
        applied, now_ms = self._group.applied, max(self._clock.now_ms, self._checked_ms)
        self._follow_barriers()
        if self._group.raft.configuration != self._configuration:
            # Voters that have left may have made promises, and the new majorities need not include them.
            self.honour_old_promises(now_ms)
            self._configuration, self.ends_ms = self._group.configuration, 0
        if self._deferred_promises:
            for node in [node for node, report in self._deferred_promises.items() if report.index <= applied]:
                self._accept_promise(node, self._deferred_promises.pop(node))
        if (
            self.is_valid
            and now_ms < self.ends_ms
            and applied >= self._expected_index
            and not self.is_stopping
        ):
            return
        ends_ms = self._quorum_promised_ms() + self._lease_ms if self._peers else NEVER_MS
        is_usable = self._has_caught_up and self._group.version >= self._group.floor
        is_promised = now_ms < ends_ms and is_usable and not self.is_stopping
        is_valid = is_promised and applied >= self._expected_index
        if is_valid and not self.is_valid:
            self._on_update()
        self.is_valid, self.ends_ms = is_valid, ends_ms if is_valid else NEVER_MS
        is_lacking = not is_valid and (not is_promised or self._group.machine.serves())
        self.lacking_since_ms = (self.lacking_since_ms or now_ms) if is_lacking else 0

    def _accept_promise(self, node: int, report: HealthReport) -> None:
        self._received_promise_ms[node] = max(
            self._received_promise_ms.get(node, 0), min(report.echo_ms, self._clock.now_ms)
        )

    def _quorum_promised_ms(self) -> int:
        """The time from which a majority has promised."""
        times = self._received_promise_ms | {self._detector.node: NEVER_MS - self._lease_ms}
        configuration = self._configuration
        return joint_value(configuration.voters, configuration.outgoing, times) if configuration.voters else 0

    def _follow_barriers(self) -> None:
        """`Leases` passes a read barrier after each change of the leader."""
        has_passed = METADATA_GROUP not in self._leases.lapsed
        if has_passed:
            if self._expected_index == self._expected_at_barrier:
                # It is applied, or was lost together with a majority (cluster/recovery/).
                self._expected_index = 0
            self._expected_at_barrier = None
        elif self._expected_at_barrier is None:
            self._expected_at_barrier = self._expected_index
        if not self._has_caught_up and (has_passed or self._group.leads):
            self._has_caught_up = True
            self._report_at_once()

    def _report_at_once(self) -> None:
        for node in self._peers:
            self._detector.make_report_due(node)

    # -- promising -------------------------------------------------------------------------------------

    def honour_old_promises(self, now_ms: int) -> None:
        """Until now, peers may have got promises that this process has not made."""
        self._old_promises_end_ms = max(
            self._old_promises_end_ms, now_ms + promise_duration_ms(self._lease_ms)
        )

    def with_promise(self, node: int, report: HealthReport) -> HealthReport:
        """Complete a report that goes to a peer in this turn."""
        is_promise = self._has_caught_up and self.grants_lease_to(node) and not self._may_have_voter_change()
        if is_promise and report.echo_ms != self._echoed_ms.get(node):
            self._echoed_ms[node], self._granted_until_ms[node] = report.echo_ms, NEVER_MS
            self.unstamped.append(node)
        return report._replace(index=self.index, is_promise=is_promise, is_stopping=self.is_stopping)

    def stamp(self) -> None:
        """Call this right after reading the clock: between turns it may be older than what a promise echoes."""
        for node in self.unstamped:
            if node in self._granted_until_ms:
                self._granted_until_ms[node] = self._clock.now_ms + promise_duration_ms(self._lease_ms)
        self.unstamped.clear()

    def grants_lease_to(self, node: int) -> bool:
        """Whether a peer gets promises now. Such a peer can be expected to answer soon."""
        detector = self._detector
        if node not in detector.contacts or detector.reports_health(node, Health.STALLED):
            return False
        report = self._peers[node].report
        return report is None or not report.is_stopping

    def has_open_promise_to(self, node: int) -> bool:
        """Whether a peer may still hold a promise of this node."""
        report = self._peers[node].report
        if report is not None and report.is_stopping and node not in self._granted_until_ms:
            return False
        return self._clock.now_ms < max(self._granted_until_ms.get(node, 0), self._old_promises_end_ms)

    def _may_have_voter_change(self) -> bool:
        """Whether the log may hold a change of the voters. Then a holder that lags must not go on by the old ones."""
        log, first = self._group.raft.log, self._group.applied + 1
        if first > log.last_index:
            return False
        try:
            entries = log.entries(first, log.last_index + 1, UNAPPLIED_BYTES_MAX)
        except Compacted, DamagedRow, RepairPending:
            return True
        return entries[-1].index < log.last_index or any(
            each.kind == EntryKind.MEMBERSHIP for each in entries
        )
