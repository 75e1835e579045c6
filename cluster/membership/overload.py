"""Overload: how much longer a node waits for its peers and its groups, because they are busy and not gone.

If no majority is quick, a client that is sent away finds no better node, and its return only adds to the load. So the
grace period grows with the delay within which a majority works. One slow node among quick ones gains no time.

Invariant: this only postpones the end of sessions and connections. Leases lapse as early as ever, and so stay safe.
"""

from cluster.membership.failure_detector import FailureDetector
from cluster.membership.stall_detector import LATE_MS, OUTLIER_FACTOR, RECOVERY_MS, StallDetector

SLACK_FACTOR = 6
"""A lease takes a round trip for the contact and two for a barrier, and a slow node holds up each half of them."""
SLACK_GRACES_MAX = 6


class Overload:
    """Attributes:
    slack_ms: what is added to the grace period. When the nodes are quick again, it runs out with the time.
    is_busy: this node hears a majority, and either that is slow, or this node has lately had no time to spare.
    processor_share: see `StallDetector`.
    """

    def __init__(self) -> None:
        self.slack_ms = 0
        self.is_busy = False
        self.processor_share = 1.0
        self._updated_ms = self._saturated_until_ms = 0

    def update(
        self, detector: FailureDetector, stalls: StallDetector, voters: tuple[int, ...], now_ms: int
    ) -> None:
        since_ms = now_ms - detector.grace_ms - self.slack_ms
        delays = [detector.pause_ms] if detector.node in voters else []
        delays += [
            peer.report.pause_ms
            for node, peer in detector.peers.items()
            if node in voters and peer.report is not None and not peer.ended and peer.heard_ms >= since_ms
        ]
        hears_majority = len(delays) * 2 > len(voters)
        usual_ms = sorted(delays)[len(voters) // 2] if hears_majority else 0
        wanted_ms = min(SLACK_FACTOR * usual_ms, SLACK_GRACES_MAX * detector.grace_ms)
        left_ms = self.slack_ms - min(now_ms - self._updated_ms, 2 * LATE_MS)
        self.slack_ms = max(left_ms, wanted_ms if usual_ms >= LATE_MS else 0)
        self._updated_ms, self.processor_share = now_ms, stalls.processor_share
        is_starved_alone = stalls.expected_ms >= max(LATE_MS, OUTLIER_FACTOR * usual_ms)
        if stalls.is_saturated and not is_starved_alone:
            self._saturated_until_ms = now_ms + RECOVERY_MS
        self.is_busy = hears_majority and (self.slack_ms > 0 or now_ms < self._saturated_until_ms)
