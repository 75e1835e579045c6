"""The versions that only development builds wrote are neither followed nor proposed."""

from unittest.mock import Mock

import pytest

from cluster.membership.peer import Peer
from cluster.membership.upgrade import Upgrade
from cluster.replication.version import FIRST, UNRELEASED, UnsupportedVersion, effective_version
from node.broker.version import NEWEST, Behaviour


@pytest.mark.parametrize("number", UNRELEASED)
def test_data_of_an_unreleased_version_are_refused_in_one_line(number):
    with pytest.raises(
        UnsupportedVersion, match=f"unreleased Warren .group 4 is at version {number},"
    ) as refusal:
        effective_version(4, number, NEWEST)
    assert "\n" not in str(refusal.value)


def test_every_other_version_is_followed():
    released = [number for number in range(FIRST, NEWEST + 1) if number not in UNRELEASED]
    assert released == [FIRST, *Behaviour]
    assert [effective_version(0, number, NEWEST) for number in released] == released


@pytest.mark.parametrize(("version", "is_proposed"), [(12, False), (13, True), (17, False), (18, True)])
def test_a_leader_does_not_propose_the_version_of_an_unreleased_peer(version, is_proposed):
    group, peer = Mock(leads=True, version=FIRST, machine=Mock(version=FIRST)), Peer()
    peer.up, peer.version = True, version
    Upgrade(NEWEST, {0: group}, {2: peer}).tick()
    assert group.propose_version.called == is_proposed
