"""What a round sends, and what it costs the primary."""

import json

import pytest

from cluster.backup import manager
from cluster.backup.stream import BackupFailed, GroupStart, take_records
from cluster.repair.consistency_check import ConsistencyCheck
from cluster.replication import cut_changes, hollow
from cluster.standby.follower import Follower
from node.control import hollower
from tests.cluster.standby.following import answer, begin_round, check_equal, follow, frames, standby
from tests.node.parts import backups_of, groups_of, replica_at
from tests.sim.backups import begin, finish
from tests.sim.cluster import SimCluster
from tests.sim.faults.scripted import cut
from tests.sim.scenarios import sparse_entries
from tests.sim.scenarios.backed_up import Load, fill, holds_nothing, is_released, messages_in, spread
from tests.sim.scenarios.members import settle
from tests.sim.steps import client_of, publish, run_until, started, step, wait, with_messages


def whole_groups(cluster: SimCluster, follower: Follower, node: int = 1) -> list[int]:
    """Apply a round. Returns the groups of which it had all rows."""
    data = answer(cluster, follower, node)
    assert not follower.feed(data).is_full
    return [
        each.group for each in take_records(bytearray(data)) if isinstance(each, GroupStart) and each.is_whole
    ]


def checkpoints(cluster: SimCluster) -> list[int]:
    return [group.compactor.checkpoint.index for group in groups_of(cluster.cores[1]).values()]


def round_bytes(entries: int, queues: int) -> int:
    """In both directions, for ten new messages beside a backlog and idle queues."""
    cluster, (follower, copy) = started(1), standby()
    client = client_of(cluster, 1)
    for name in ["q", *map(str, range(queues))]:
        client.amqp.declare(1, name, durable=True)
        step(cluster, client, 10)
    for _ in range(entries):
        publish(cluster, client, "q", ms=5)
    assert follow(cluster, follower).instant and sum(map(len, copy.entries.values())) > entries // 2
    publish(cluster, client, "q", 10)
    size_bytes = len(json.dumps(follower.begin().as_json())) + follow(cluster, follower).size_bytes
    check_equal(cluster, copy)
    return size_bytes


@pytest.mark.long
def test_bytes_follow_the_changes_and_not_the_backlog_or_idle_queues() -> None:
    small, large = round_bytes(300, 1), round_bytes(2_348, 200)
    assert large < 1.1 * small < 4_000


def test_idle_rounds_advance_the_instant_without_a_freeze_or_a_write(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ConsistencyCheck, "tick", lambda _: None)  # its entries move the logs
    cluster, (follower, _) = with_messages(3), standby()
    first = follow(cluster, follower).instant
    pauses = []
    wait(cluster, 2_000)
    written = [sim.disk.mark for sim in cluster.world.nodes.values()]
    for _ in range(4):
        asked_ms = cluster.world.now_ms
        data = answer(cluster, follower)
        outcome = follower.feed(data)
        assert next(take_records(bytearray(data))).pause_ms == 0
        assert [each.index for each in outcome.instant.groups] == [each.index for each in first.groups]
        assert outcome.instant.time_ms >= asked_ms - 500 > first.time_ms and not outcome.has_metadata_changed
        pauses.append(follower.pause_ms)
        wait(cluster, 1_000)
    assert [sim.disk.mark for sim in cluster.world.nodes.values()] == written
    assert pauses == [2_000, 4_000, 6_000, 6_000]


def test_node_that_is_cut_off_gives_no_newer_instant() -> None:
    cluster, (follower, _) = with_messages(1), standby()
    follow(cluster, follower)
    cut(cluster, (1, 2), (1, 3))
    with pytest.raises(BackupFailed, match="reaches no leader"):
        follow(cluster, follower)


def test_rounds_under_load_have_all_that_was_confirmed_and_force_no_checkpoint() -> None:
    cluster, (follower, copy) = started(), standby()
    load = Load(cluster, 2)
    follow(cluster, follower)
    wait(cluster, 100)
    shard = cluster.cores[1].metadata.topology.queue("/", "load2").group
    before = checkpoints(cluster)[shard]
    for _ in range(4):
        assert whole_groups(cluster, follower) == []
        confirmed = sum(ms < copy.instant.time_ms for ms in load.confirmed_ms)
        assert sum(entry.data.count(b"load2") for entry in copy.entries[shard].values()) >= confirmed > 0
        wait(cluster, 50)
    assert checkpoints(cluster)[shard] == before
    assert len(replica_at(cluster.cores[1], shard).compactor.cut_changes) == 2


def test_rounds_through_other_nodes_ask_the_replicas_that_know_the_cut_ids() -> None:
    (cluster, _), (follower, copy) = spread(), standby()
    follow(cluster, follower)
    for node in (2, 3, 4):
        assert publish(cluster, client_of(cluster, node), "q1") == [True]
        assert whole_groups(cluster, follower, node) == []
        check_equal(cluster, copy)
    cluster.crash(1)
    wait(cluster, 4_000)
    assert 0 in whole_groups(cluster, follower, 2)
    check_equal(cluster, copy)


def test_two_standbys_and_a_backup_share_a_node() -> None:
    (cluster, count), standbys = spread(), [standby(), standby()]
    for _ in range(2):
        rounds = [begin_round(cluster, follower.begin()) for follower, _ in standbys]
        backup = begin(cluster, 1)
        run_until(cluster, lambda: all(each.records for each in backups_of(cluster.cores[1]).running))
        for each, (follower, copy) in zip(rounds, standbys, strict=True):
            assert follower.feed(b"".join(frames(cluster, each)))
            check_equal(cluster, copy)
        assert messages_in(finish(cluster, 1, backup)) == count
    assert [whole_groups(cluster, follower) for follower, _ in standbys] == [[], []]
    wait(cluster, 100)
    assert is_released(cluster)


def test_stuck_standby_pins_no_checkpoint_and_is_dropped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(manager, "ROUND_STALLED_MS_MAX", 1_000)
    monkeypatch.setattr(cut_changes, "AGE_IDLE_CHECKS_MAX", 10)
    cluster, (follower, copy) = with_messages(1, nodes=1), standby()
    follow(cluster, follower)
    stuck = begin_round(cluster, follower.begin())
    run_until(cluster, lambda: stuck.records)
    compactors = [group.compactor for group in groups_of(cluster.cores[1]).values()]
    assert not any(each.checkpoint_pins for each in compactors)
    wait(cluster, 1_100)
    assert "read nothing" in stuck.failure and holds_nothing(cluster, 1)
    wait(cluster, 6_000)
    assert not any(each.cut_changes for each in compactors)
    assert whole_groups(cluster, follower) == [0, 1, 2, 3]
    check_equal(cluster, copy)


def test_cut_with_too_many_changes_is_forgotten(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cut_changes, "CHANGED_BYTES_MAX", 300)
    cluster, (follower, copy) = with_messages(1, nodes=1), standby()
    follow(cluster, follower)
    publish(cluster, client_of(cluster, 1), "q")
    assert cluster.cores[1].metadata.topology.queue("/", "q").group in whole_groups(cluster, follower)
    check_equal(cluster, copy)


def test_primary_hollows_between_rounds_and_the_copy_does_after_its_commit(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(hollower, "ROUND_INTERVAL_MS", 100)
    cluster, (early, copy), (late, other) = started(1, 1), standby(), standby()
    client = sparse_entries.fill(cluster)
    follow(cluster, early)
    sparse_entries.purge(cluster, client)
    seen = []
    copy.on_step = lambda _: seen.extend(map(hollow.hollowed_at_index, copy.entries[1].values()))
    assert follow(cluster, early).size_bytes < sparse_entries.WHOLE_BYTES // 10
    follow(cluster, late)
    check_equal(cluster, copy)
    assert copy.entries[1] == other.entries[1]
    assert (set(seen), all(map(hollow.hollowed_at_index, copy.entries[1].values()))) == ({0}, True)


def test_lost_entry_is_reported_once_and_holds_up_no_round() -> None:
    cluster, (follower, copy) = with_messages(1, nodes=1), standby()
    ((gid, index),) = finish(cluster, 1, begin(cluster, 1)).entries
    for _ in range(2):
        replica_at(cluster.cores[1], gid).compact_soon()
        wait(cluster, 200)
    cluster.world.nodes[1].disk.damage(gid, index)
    assert [follow(cluster, follower).lost for _ in range(2)] == [((gid, index),), ()]
    assert not copy.entries[gid]


@pytest.mark.long
def test_added_shards_are_sent_whole() -> None:
    cluster, (follower, copy) = started(3), standby()
    fill(cluster)
    before = len(follow(cluster, follower).instant.groups)
    for name in "abc":
        cluster.join(name)
    settle(cluster, "n1", "n2", "n3", *"abc")
    run_until(cluster, lambda: cluster.roster.added_shards)
    wait(cluster, 3_000)
    fill(cluster, "new")
    assert before in whole_groups(cluster, follower, 5)
    check_equal(cluster, copy)
