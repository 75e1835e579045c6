"""The rate-limited log of failed logins."""

import logging

import pytest

from cluster.rate_limited_log import WARNINGS_MAX
from node.auth.failed_logins import PERIOD_S, FailedLoginLog


def test_refused_login_is_logged_with_user_and_address(caplog: pytest.LogCaptureFixture) -> None:
    """A name cannot forge a line of its own."""
    FailedLoginLog(lambda: 0.0).note("ann\nroot", "10.0.0.1:5", "the password is wrong")
    assert caplog.messages == [r"refused user 'ann\nroot' from 10.0.0.1:5: the password is wrong"]


def test_refused_logins_fill_no_disk(caplog: pytest.LogCaptureFixture) -> None:
    """Beyond a bound they are counted, and the count is logged when the next period begins."""
    now_s = 0.0
    refused = FailedLoginLog(lambda: now_s)
    with caplog.at_level(logging.WARNING):
        for _ in range(WARNINGS_MAX + 30):
            refused.note("ann", "10.0.0.1:5", "why")
        assert len(caplog.messages) == WARNINGS_MAX + 1
        now_s = PERIOD_S
        refused.note("ann", "10.0.0.1:5", "why")
    assert caplog.messages[-2:] == [
        "suppressed 30 warnings about refused logins",
        "refused user 'ann' from 10.0.0.1:5: why",
    ]
