"""Members of two versions in one cluster: when a group comes to a newer version, and who can take no part then."""

import pytest

from cluster.replication.envelope import Envelope
from cluster.replication.version import FIRST
from tests.cluster.upgrades import NEWER, BusyUpgrade, MixedCluster, failure
from tests.sweeps import sweep

WHAT_TO_DO = "install the Warren that"


def upgraded() -> MixedCluster:
    """All nodes run the new program, and have come to its version."""
    cluster = MixedCluster()
    for node in cluster.world.nodes:
        cluster.exchange(node, NEWER)
    cluster.rest()
    assert cluster.versions() == {NEWER}
    return cluster


def test_groups_come_to_a_version_when_all_nodes_know_it() -> None:
    """A rolling upgrade needs no command, and nothing changes before the last node runs the new program."""
    cluster = MixedCluster()
    for node in (1, 2):
        cluster.exchange(node, NEWER)
        cluster.rest()
        cluster.tell(node)
        assert cluster.versions() == {FIRST}
    cluster.exchange(3, NEWER)
    cluster.rest()
    assert cluster.versions() == {NEWER}
    cluster.check()


def test_node_that_is_away_holds_the_version_back() -> None:
    """It may return with the program that it had."""
    cluster = MixedCluster()
    cluster.exchange(3, NEWER)
    cluster.rest()
    cluster.world.crash(3)
    for node in (1, 2):
        cluster.exchange(node, NEWER)
    cluster.rest(30)
    assert cluster.versions() == {FIRST}
    cluster.exchange(3, FIRST)
    cluster.rest()
    cluster.tell(3)
    cluster.rest()
    cluster.check()


def test_upgrade_can_be_taken_back_before_the_version_rises() -> None:
    """What a new program has saved until then is of the old version."""
    cluster = MixedCluster()
    for version in (NEWER, FIRST):
        for node in (1, 2):
            cluster.exchange(node, version)
            cluster.rest()
            cluster.tell(node)
            for group in cluster.hosts[node].groups.values():
                group.compactor.request()
            cluster.rest()
    assert cluster.alive() == [1, 2, 3]
    cluster.check()


def test_old_program_stops_at_newer_data_and_keeps_them() -> None:
    """Whether the version stands in the snapshot or only in the log; the new program goes on with the same data."""
    cluster = upgraded()
    for is_saved in (False, True):
        if is_saved:
            for group in cluster.hosts[3].groups.values():
                group.compactor.request()
            cluster.rest()
        cluster.exchange(3, FIRST)
        cluster.rest()
        assert cluster.alive() == [1, 2]
        assert WHAT_TO_DO in cluster.world.nodes[3].last_words
        cluster.tell(1)
        cluster.exchange(3, NEWER)
        cluster.rest()
        cluster.check()


def test_old_program_whose_data_are_old_takes_no_part() -> None:
    """It was away while the others came to the version. They refuse its links, so it gets nothing new."""
    cluster = MixedCluster()
    cluster.rest()
    old = cluster.world.nodes[3].disk.copy()
    for node in cluster.world.nodes:
        cluster.exchange(node, NEWER)
    cluster.rest()
    cluster.world.crash(3)
    cluster.world.nodes[3].disk.restore(old)
    cluster.exchange(3, FIRST)
    for node in (1, 2):
        cluster.tell(node)
    cluster.rest()
    assert not cluster.world.nodes[3].links_up
    assert {cluster.machines[3][group].version for group in (0, 1, 2)} == {FIRST}


def test_new_process_of_a_peer_knows_nothing_until_it_says_so() -> None:
    """Its envelopes may come before this node has noticed the end of the process before."""
    cluster = upgraded()
    host, boot = cluster.hosts[1], cluster.world.nodes[2].boot
    assert host.peers[2].up
    assert host.peers[2].version == NEWER
    host.receive(Envelope(2, boot + 1, 0))
    assert host.peers[2].version == 0


@pytest.mark.parametrize("seed", sweep(range(3, 7), sample=[3]))
def test_members_agree_whatever_is_upgraded_when(seed: int) -> None:
    """Programs are exchanged, and taken back, while nodes fail."""
    assert failure(seed) == ""


def test_members_agree_on_commands_that_are_under_way_while_the_version_rises() -> None:
    assert failure(1, BusyUpgrade) == ""
