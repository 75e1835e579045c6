"""Which address a node uses for a member, and which it advertises."""

import asyncio
from dataclasses import replace

import pytest

from cluster.membership import roster_changes
from cluster.roster import LeaveReason, Profile, Roster
from node.config.settings import Config, ConfigError, load
from node.runtime.address_book import AddressBook, advertised_address, route_hint_hosts
from tests.rosters import roster_of


def config(**flags: str) -> Config:
    return load(None, {"cluster_secret": "s" * 16, **flags})


def at(*addresses: str) -> Roster:
    """A roster in which n2 has registered these addresses, one after the other."""
    roster = roster_of(2, 1)
    for address in addresses:
        roster = roster_changes.set_profile(roster, 2, Profile("n2", address, store="s2"))
    return roster


@pytest.mark.parametrize(
    ("configured", "roster", "expected"),
    [
        ("a:1", at(), "a:1"),
        ("proxy:1", at("a:1"), "proxy:1"),
        ("proxy:1", at("a:1", "b:1"), "proxy:1"),
        ("a:1", at("a:1", "b:1"), "b:1"),
        ("a:1", at("a:1", "b:1", "a:1"), "a:1"),
        ("a:1", at("a:1", *[f"b:{port}" for port in range(1, 10)]), "b:9"),
    ],
)
def test_own_peers_win_unless_the_member_has_left_that_address(
    configured: str, roster: Roster, expected: str
) -> None:
    assert str(AddressBook(config(peers=f"n1=h:1,n2={configured}")).peers(roster, 1)[2]) == expected
    assert len(roster.members[2].former_addresses) <= roster_changes.FORMER_ADDRESSES_MAX


def test_announced_address_counts_until_the_roster_has_another() -> None:
    book = AddressBook(config(peers="n1=h:1,n2=a:1"))
    book.announce(at("a:1"), 2, "b:1")
    assert str(book.peers(at("a:1"), 1)[2]) == "b:1"
    assert str(book.peers(at("a:1", "c:1"), 1)[2]) == "c:1"


def test_entry_of_a_removed_node_does_not_count_for_its_successor() -> None:
    roster = roster_changes.remove(replace(at("a:1"), placements=()), 2, LeaveReason.DRAINED)
    roster = roster_changes.admit(roster, Profile("n2", "b:1", store="new"), [])
    assert str(AddressBook(config(peers="n1=h:1,n2=a:1")).peers(roster, 1)[3]) == "b:1"


@pytest.mark.parametrize(
    ("flags", "expected"),
    [
        ({"cluster": "h:1"}, "h:1"),
        ({"cluster": "0.0.0.0:1", "peers": "n1=p:2"}, "p:2"),
        ({"peers": "n1=p:2", "advertise": "warren_extra_1:3"}, "warren_extra_1:3"),
        ({"cluster": "0.0.0.0:1"}, "127.0.0.1:1"),
    ],
)
def test_advertised_address(flags: dict[str, str], expected: str) -> None:
    assert str(asyncio.run(advertised_address(config(**flags), ["a-name", "127.0.0.1"]))) == expected


def test_wildcard_cannot_be_advertised() -> None:
    with pytest.raises(ConfigError, match="--advertise: no node can connect to"):
        config(advertise="[::]:7672")


def test_node_with_seeds_bootstraps_only_if_peers_name_it() -> None:
    assert config(seeds="s:1", peers="n1=h:1").may_bootstrap
    assert not config(seeds="s:1", peers="n2=h:1").may_bootstrap
    assert not config(seeds="s:1").may_bootstrap


def test_a_single_node_that_has_used_loopback_is_not_bound_to_it() -> None:
    hosts = ["127.0.0.1", "10.0.0.1"]
    assert route_hint_hosts(roster_of(1, 1), hosts) == ["10.0.0.1"]
    assert route_hint_hosts(roster_of(2, 1), hosts) == hosts
