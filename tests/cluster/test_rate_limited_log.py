"""Others cannot fill this node's log."""

import logging

import pytest

from cluster.rate_limited_log import WARNINGS_MAX, RateLimitedLog


def test_warning_with_a_key_is_logged_once_a_period_and_the_excess_is_counted(
    caplog: pytest.LogCaptureFixture,
) -> None:
    now = [0.0]
    limited = RateLimitedLog(logging.getLogger("test"), "peers", 600, lambda: now[0])
    for _ in range(3):
        for number in range(WARNINGS_MAX + 5):
            limited.warn(f"peer {number}", key=str(number))
    assert caplog.messages[:-1] == [f"peer {number}" for number in range(WARNINGS_MAX)]
    assert caplog.messages[-1] == "suppressing warnings about peers for 600 s"
    caplog.clear()
    now[0] = 600
    limited.warn("peer 0", key="0")
    assert caplog.messages == ["suppressed 15 warnings about peers", "peer 0"]
