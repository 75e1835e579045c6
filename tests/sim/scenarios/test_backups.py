"""Backups of whole nodes, in the situations that a seed seldom meets."""

import pytest

from cluster.backup import pin_set
from cluster.backup.cut import SEARCH_MS_MAX
from cluster.backup.export import Pause
from cluster.backup.stream import BackupFailed
from cluster.replication.envelope import Health
from tests.amqp_client import Received
from tests.node.parts import backups_of, groups_of, health_of, replica_at
from tests.sim.backups import RestoredCluster, Taken, begin, finish
from tests.sim.faults.scripted import cut
from tests.sim.scenarios.backed_up import Load, holds_nothing
from tests.sim.scenarios.members import settle
from tests.sim.steps import client_of, declare, publish, run_until, started, step, wait, with_messages


@pytest.mark.parametrize("is_degraded", [False, True], ids=["all up", "one down"])
def test_backups_under_load_have_all_that_was_confirmed_and_pause_briefly(is_degraded: bool) -> None:
    cluster = started()
    if is_degraded:
        cluster.crash(3)
        wait(cluster, 4_000)  # until its lease has ended, no queue can be declared
    loads = [Load(cluster, node) for node in (1, 2)]
    wait(cluster, 100)
    confirmed = sum(len(load.confirmed_ms) for load in loads)
    running = {node: begin(cluster, node) for node in (1, 2)}
    for node, backup in running.items():
        header = finish(cluster, node, backup).header
        assert sum(position.messages for position in header.groups) >= confirmed > 0
        assert 0 < header.pause_ms < 100
    wait(cluster, 100)
    assert max(load.gap_ms_max for load in loads) < 100


def test_freeze_ends_by_itself_when_its_requester_is_cut_off() -> None:
    cluster = started()
    load = Load(cluster, 1)
    record = cluster.cores[1].metadata.topology.queue("/", "load1")
    group = replica_at(cluster.cores[1], record.group)
    assert group.leads
    while group.intake.frozen is None:  # a cut may succeed without a freeze
        backup = begin(cluster, 2)
        run_until(cluster, lambda backup=backup: backup.records or group.intake.frozen is not None)
        if backup.records:
            backups_of(cluster.cores[2]).end(backup)
    cut(cluster, (2, 1), (2, 3))
    wait(cluster, 600)
    assert 200 <= load.gap_ms_max < 300


@pytest.mark.long
def test_freezes_grow_until_slow_links_come_to_rest() -> None:
    cluster = started()
    for node in (1, 2, 3):
        Load(cluster, node)
    for rules in cluster.world.rules.values():
        rules.delay_ms = (40, 70)
    wait(cluster, 300)
    assert finish(cluster, 2, begin(cluster, 2)).header.pause_ms > 200


def test_node_without_a_majority_freezes_nobody_and_says_why() -> None:
    cluster = started()
    cluster.crash(2)
    cluster.crash(3)
    backup = begin(cluster, 1)
    wait(cluster, SEARCH_MS_MAX - 100)
    assert all(group.intake.frozen is None for group in groups_of(cluster.cores[1]).values())
    with pytest.raises(BackupFailed, match="reaches no leader of, or lags behind in, groups 0, 1, 2, 3"):
        finish(cluster, 1, backup)
    assert not backups_of(cluster.cores[1]).running


@pytest.mark.parametrize("reason", ["read nothing", "low on disk", "logs grew"])
def test_backup_that_would_hold_the_disk_is_ended(reason: str, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = with_messages(1, nodes=1)
    backup = begin(cluster, 1)
    run_until(cluster, lambda: backup.records)
    assert not holds_nothing(cluster, 1)
    if reason == "low on disk":
        health_of(cluster.cores[1]).set_shortage(Health.LOW_ON_DISK)
    elif reason == "logs grew":
        monkeypatch.setattr(pin_set, "PINNED_BYTES_MAX", 100)
        publish(cluster, client_of(cluster, 1), "q", 20)
    else:
        monkeypatch.setattr("cluster.backup.manager.STALLED_MS_MAX", 10_000)
        wait(cluster, 10_000)
    wait(cluster, 100)
    assert holds_nothing(cluster, 1)
    with pytest.raises(BackupFailed, match=reason):
        finish(cluster, 1, backup)


def test_damaged_entry_comes_from_another_node_or_is_reported_as_lost() -> None:
    cluster = with_messages(1)
    whole = finish(cluster, 1, begin(cluster, 1))
    (key,) = whole.entries
    cluster.world.nodes[1].disk.damage(*key)
    assert finish(cluster, 1, begin(cluster, 1)).entries == whole.entries
    for _ in range(2):  # out of Raft's log, which could not do without the entry
        for core in cluster.cores.values():
            replica_at(core, key[0]).compact_soon()
        wait(cluster, 200)
    for sim in cluster.world.nodes.values():
        sim.disk.damage(*key)
    assert finish(cluster, 1, begin(cluster, 1)).lost == {key}


def test_cluster_that_has_changed_is_restored_into_one_that_grows() -> None:
    cluster = with_messages(5)
    cluster.join("a")
    settle(cluster, "n1", "n2", "n3", "a")
    holder = client_of(cluster, 4)
    declare(cluster, holder, "mine", exclusive=True)
    declare(cluster, holder, "used", {"x-expires": 20_000}, durable=True)
    holder.amqp.consume(1, "used")
    holder.amqp.consume(1, "q")
    step(cluster, holder, 200)
    restored = RestoredCluster(finish(cluster, 4, begin(cluster, 4)))
    for name in "bcde":
        restored.join(name)
    settle(restored, "n1", *"bcde")
    assert list(restored.roster.members) == [1, 2, 3, 4, 5]
    restored.crash(1)
    wait(restored, 2_000)
    assert sorted(record.name for record in restored.cores[4].metadata.topology.queues()) == ["q", "used"]
    client = client_of(restored, 4)
    client.amqp.consume(1, "q")
    step(restored, client, 300)
    assert [each.method.redelivered for each in client.events if isinstance(each, Received)] == [True] * 5


def test_entries_that_are_consumed_during_a_backup_go_once_it_ends() -> None:
    cluster = with_messages(1, nodes=1)
    client = client_of(cluster, 1)
    backup = begin(cluster, 1)
    manager_, taken = backups_of(cluster.cores[1]), Taken()
    while not (taken.live and len(taken.rows) == cluster.shards + 1):
        record = manager_.read(backup)
        wait(cluster, 1)
        if record is not None and not isinstance(record, Pause):
            taken.add(record)
    ((gid, (index,)),) = taken.live.items()
    group, image = replica_at(cluster.cores[1], gid), cluster.world.nodes[1].disk.images[gid]
    client.amqp.consume(1, "q", no_ack=True)
    step(cluster, client, 200)
    for _ in range(3):
        group.compact_soon()
        wait(cluster, 200)
    assert image.compacted > index in image.log and index not in group.machine.live()
    assert list(finish(cluster, 1, backup).entries) == [(gid, index)]
    wait(cluster, 100)
    assert index not in image.log
