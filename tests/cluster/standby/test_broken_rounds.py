"""The entries of a broken round are not sent again, unless the primary's log has gone back."""

from copy import deepcopy

import pytest

from cluster.backup import export
from cluster.backup.stream import BackupFailed, Entries, decode
from cluster.standby.follower import RETRY_MS, Follower
from node.broker.version import NEWEST
from tests.cluster.standby.following import (
    begin_round,
    check_equal,
    follow,
    frames,
    replace_messages,
    standby,
)
from tests.sim.cluster import SimCluster
from tests.sim.faults.scripted import restart_all
from tests.sim.steps import client_of, publish, with_messages


@pytest.fixture(autouse=True)
def _one_entry_a_record(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(export, "RECORD_ENTRIES_MAX", 1)


def add_entries(cluster: SimCluster, count: int) -> None:
    client = client_of(cluster, 1)
    for _ in range(count):
        assert publish(cluster, client, "q", 1) == [True]


def take_one_entry(cluster: SimCluster, follower: Follower, node: int = 1) -> tuple[int, int] | None:
    """The link breaks after it. Returns its group and index; None: the round is whole."""
    for frame in list(frames(cluster, begin_round(cluster, follower.begin(), node), node)):
        follower.feed(frame)
        if isinstance(record := decode(frame), Entries):
            follower.fail()
            return record.group, record.entries[0].index
    return None


@pytest.mark.parametrize("is_first", [True, False])
def test_each_entry_is_sent_once_whichever_node_serves_and_whoever_restarts(is_first: bool) -> None:
    cluster, (follower, copy) = with_messages(1, nodes=4), standby()
    if not is_first:
        follow(cluster, follower)
    add_entries(cluster, 6)
    sent: list[tuple[int, int]] = []
    while entry := take_one_entry(cluster, follower, node=1 + len(sent) % 4):
        assert entry not in sent
        assert (follower.has_advanced, follower.pause_ms) == (bool(sent), RETRY_MS)
        sent.append(entry)
        if len(sent) == 4:
            copy.crash()
            follower = Follower(copy, NEWEST)
            restart_all(cluster)
    assert len(sent) >= 6
    check_equal(cluster, copy)


@pytest.mark.parametrize("is_first", [True, False])
def test_kept_entries_that_have_died_do_not_pile_up(is_first: bool) -> None:
    cluster, (follower, copy) = with_messages(1, nodes=1), standby()
    if not is_first:
        follow(cluster, follower)
    for _ in range(4):
        replace_messages(cluster)
        take_one_entry(cluster, follower)
        assert sum(map(len, copy._target.values())) == (1 if is_first else 2)
    follow(cluster, follower)
    check_equal(cluster, copy)
    assert sum(map(len, copy.entries.values())) == 1


@pytest.mark.parametrize("copied", ["never", "before the lost part", "within the lost part"])
def test_entries_of_a_log_that_has_gone_back_are_replaced(copied: str) -> None:
    cluster, (follower, copy) = with_messages(1, nodes=1), standby()
    if copied == "before the lost part":
        follow(cluster, follower)
    disks = {1: deepcopy(cluster.world.nodes[1].disk.durable)}
    replace_messages(cluster)
    if copied == "within the lost part":
        follow(cluster, follower)
    add_entries(cluster, 4)
    for _ in range(4):
        take_one_entry(cluster, follower)
    restart_all(cluster, disks)
    add_entries(cluster, 10)
    assert take_one_entry(cluster, follower) != take_one_entry(cluster, follower)
    follow(cluster, follower)
    twin, expected = standby()
    follow(cluster, twin)
    check_equal(cluster, copy)
    assert all(entries == expected.entries[group] for group, entries in copy.entries.items())


def test_primary_of_an_older_release_sends_all_again() -> None:
    cluster, (follower, copy) = with_messages(1, nodes=1), standby()
    take_one_entry(cluster, follower)
    replace_messages(cluster)
    backup = begin_round(cluster, follower.begin()._replace(partial=None))
    assert follower.feed(b"".join(frames(cluster, backup, kept=())))
    check_equal(cluster, copy)
    assert sum(map(len, copy.entries.values())) == 1


def test_round_that_leaves_out_what_the_standby_lacks_is_refused() -> None:
    with pytest.raises(BackupFailed, match="entries that the standby lacks"):
        follow(with_messages(1, nodes=1), standby()[0], kept=(0, 1))
