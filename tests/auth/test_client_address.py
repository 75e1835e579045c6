"""Which addresses are loopback, and which count as one client."""

import pytest

from node.auth.client_address import is_loopback, network_of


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
