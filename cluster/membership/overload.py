"""Overload: how much longer a node waits for its peers and its groups, because they are busy and not gone.

If no majority is quick, a client that is sent away finds no better node, and its return only adds to the load. So the
grace period grows with the delay within which a majority works. One slow node among quick ones gains no time.

Invariant: this only postpones the end of sessions and connections. Leases lapse as early as ever, and so stay safe.
"""

from cluster.membership.failure_detector import STUCK_GRACE_PERIODS, FailureDetector
from cluster.membership.stall_detector import LATE_MS, OUTLIER_FACTOR, RECOVERY_MS, StallDetector

EXTRA_GRACE_FACTOR = 6
"""A lease takes a round trip for the contact and two for a barrier, and a slow node holds up each half of them."""
EXTRA_GRACE_PERIODS_MAX = 6


class Overload:
    """Attributes:
    extra_grace_ms: what is added to the grace period. When the nodes are quick again, it runs out with the time.
    disk_extra_grace_ms: is added only to the wait for leases, because a slow disk keeps no node from answering.
    is_busy: this node hears a majority, and either that is slow, or this node has lately had no time to spare.
    processor_share: see `StallDetector`.
    """

    def __init__(self) -> None:
        self.extra_grace_ms = self.disk_extra_grace_ms = 0
        self.is_busy = False
        self.processor_share = 1.0
        self._updated_ms = self._saturated_until_ms = 0

    def update(
        self, detector: FailureDetector, stalls: StallDetector, voters: tuple[int, ...], now_ms: int
    ) -> None:
        since_ms = now_ms - detector.grace_ms - self.extra_grace_ms
        delays = [(detector.pause_ms, detector.write_ms)] if detector.node in voters else []
        delays += [
            (peer.report.pause_ms, peer.report.write_ms)
            for node, peer in detector.peers.items()
            if node in voters and peer.report is not None and not peer.ended and peer.heard_ms >= since_ms
        ]
        hears_majority = len(delays) * 2 > len(voters)
        usual_ms = sorted(delays)[len(voters) // 2][0] if hears_majority else 0
        write_ms = sorted([each[1] for each in delays])[len(voters) // 2] if hears_majority else 0
        if write_ms >= STUCK_GRACE_PERIODS * detector.grace_ms:
            write_ms = 0  # such disks are not worth waiting for
        step_ms = min(now_ms - self._updated_ms, 2 * LATE_MS)
        self.extra_grace_ms = max(self.extra_grace_ms - step_ms, _extra_grace_for(usual_ms, detector))
        self.disk_extra_grace_ms = max(
            self.disk_extra_grace_ms - step_ms, _extra_grace_for(write_ms, detector)
        )
        self._updated_ms, self.processor_share = now_ms, stalls.processor_share
        is_starved_alone = stalls.expected_cpu_wait_ms >= max(LATE_MS, OUTLIER_FACTOR * usual_ms)
        if stalls.is_saturated and not is_starved_alone:
            self._saturated_until_ms = now_ms + RECOVERY_MS
        is_slow = self.extra_grace_ms > 0 or self.disk_extra_grace_ms > 0
        self.is_busy = hears_majority and (is_slow or now_ms < self._saturated_until_ms)


def _extra_grace_for(delay_ms: int, detector: FailureDetector) -> int:
    return (
        min(EXTRA_GRACE_FACTOR * delay_ms, EXTRA_GRACE_PERIODS_MAX * detector.grace_ms)
        if delay_ms >= LATE_MS
        else 0
    )
