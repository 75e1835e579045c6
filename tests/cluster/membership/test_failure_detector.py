"""Whose alarms a node heeds when a peer is not in contact."""

import pytest

from cluster.membership.failure_detector import FailureDetector
from cluster.membership.peer import Peer
from cluster.replication.envelope import Health, HealthReport

GRACE_MS = 5_000
NOW_MS = 100_000


@pytest.mark.parametrize(
    ("silent_ms", "echo_age_ms", "is_heeded"),
    [
        pytest.param(0, 6_000, True, id="starved"),
        pytest.param(6_000, 12_000, True, id="starved, between two turns"),
        pytest.param(11_000, 11_000, False, id="silent"),
        pytest.param(0, 21_000, False, id="hears nothing"),
    ],
)
def test_alarm_of_a_late_peer_counts_while_envelopes_pass_both_ways(silent_ms, echo_age_ms, is_heeded):
    heard_ms = NOW_MS - silent_ms
    detector = FailureDetector(1, {2: Peer(up=True, heard_ms=heard_ms)}, GRACE_MS)
    detector.receive(2, HealthReport(NOW_MS - echo_age_ms, (), Health.LOW_ON_MEMORY, ()), heard_ms)
    detector.update(NOW_MS)
    assert detector.contacts == ()
    assert detector.shortages() == ({2: Health.LOW_ON_MEMORY} if is_heeded else {})
