"""Whose socket it is, and what the log tells of those who were not let in."""

import logging

import pytest

from cluster.rate_limited_log import WARNINGS_MAX
from node.auth.failed_logins import PERIOD_S, FailedLoginLog, is_loopback, network_of


@pytest.mark.parametrize(
    ("remote", "expected"),
    [
        ("127.3.2.1", True),
        ("::1", True),
        ("::ffff:127.0.0.1", True),
        ("10.0.0.1", False),
        (None, False),
        ("", False),
    ],
)
def test_loopback_is_told_apart(remote: str | None, expected: bool) -> None:
    assert is_loopback(remote) is expected


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        ("10.0.0.1", "10.0.0.1"),
        ("::ffff:10.0.0.1", "10.0.0.1"),
        ("2001:db8:1:2:3:4:5:6", "2001:db8:1:2::/64"),
        ("fe80::1%eth0", "fe80::/64"),
        ("", ""),
    ],
)
def test_addresses_that_one_machine_can_choose_are_one(host: str, expected: str) -> None:
    """Otherwise who guesses passwords would take a new address for each."""
    assert network_of(host) == expected


def test_refused_login_is_logged_with_user_and_address(caplog: pytest.LogCaptureFixture) -> None:
    """A name cannot forge a line of its own."""
    FailedLoginLog(lambda: 0.0).note("ann\nroot", "10.0.0.1:5", "the password is wrong")
    assert caplog.messages == [r"refused user 'ann\nroot' from 10.0.0.1:5: the password is wrong"]


def test_refused_logins_fill_no_disk(caplog: pytest.LogCaptureFixture) -> None:
    """Beyond a bound they are counted, and the count is told when the next period begins."""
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
