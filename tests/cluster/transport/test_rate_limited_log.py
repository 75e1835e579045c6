"""Others cannot fill this node's log."""

import logging

import pytest

from cluster.transport.rate_limited_log import PERIOD_S, WARNINGS_MAX, RateLimitedLog


def test_each_thing_is_said_once_and_few_in_a_period(caplog: pytest.LogCaptureFixture) -> None:
    """What was left out is counted, and after the period all is said again."""
    now = [0.0]
    complaints = RateLimitedLog(logging.getLogger("test"), lambda: now[0])
    for _ in range(3):
        for number in range(WARNINGS_MAX + 5):
            complaints.warn(str(number), f"stranger {number}")
    assert caplog.messages == [f"stranger {number}" for number in range(WARNINGS_MAX)]
    caplog.clear()
    now[0] = PERIOD_S
    complaints.warn("0", "stranger 0")
    assert caplog.messages == ["15 more warnings like the ones before were left out", "stranger 0"]
