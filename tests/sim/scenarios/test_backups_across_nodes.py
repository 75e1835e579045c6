"""Backups of clusters in which no node has every shard."""

from functools import partial

import pytest

from cluster.backup import export
from cluster.backup.manager import Backup
from cluster.backup.remote import SILENT_MS_MAX
from cluster.backup.stream import BackupFailed
from cluster.membership.roster_changes import set_replicas
from cluster.replication.envelope import BackupReply, BackupRequest, Envelope, Health
from tests.node.parts import backups_of, groups_of, health_of, replica_set_of
from tests.sim.backups import RestoredCluster, Taken, begin, finish
from tests.sim.cluster import SimCluster
from tests.sim.faults.scripted import cut
from tests.sim.recovery import depths
from tests.sim.scenarios.backed_up import Load, fill, is_released, messages_in, spread
from tests.sim.scenarios.clusters import formed
from tests.sim.scenarios.members import settle
from tests.sim.steps import run_until, wait
from tests.sim.world import SimNode


def holders(cluster: SimCluster) -> list[int]:
    return [node for node, core in cluster.cores.items() if backups_of(core).served]


def cut_at(cluster: SimCluster, node: int) -> tuple[Backup, int]:
    """A backup that has its cut, and another node that holds a part of it."""
    backup = begin(cluster, node)
    run_until(cluster, lambda: backup.records)
    return backup, holders(cluster)[0]


def test_all_nodes_serve_whole_backups_at_once() -> None:
    cluster, count = spread()
    running = {node: begin(cluster, node) for node in cluster.running()}
    run_until(cluster, lambda: all(backup.records for backup in running.values()))
    taken = [finish(cluster, node, backup) for node, backup in running.items()]
    assert [messages_in(each) for each in taken] == [count] * 5
    assert all(each.entries == taken[0].entries for each in taken)
    wait(cluster, 100)
    assert is_released(cluster)


@pytest.mark.long
def test_backup_under_load_has_all_that_was_confirmed_and_pauses_briefly() -> None:
    cluster, count = spread()
    loads = [Load(cluster, node) for node in (2, 3, 4)]
    wait(cluster, 100)
    confirmed = sum(len(load.confirmed_ms) for load in loads)
    backup = begin(cluster, 1)
    run_until(cluster, lambda: backup.records)
    wait(cluster, 100)
    assert max(load.gap_ms_max for load in loads) < 100
    assert messages_in(finish(cluster, 1, backup)) >= count + confirmed > count


@pytest.mark.long
def test_lost_requests_and_replies_lose_and_repeat_no_record(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, _ = spread()
    monkeypatch.setattr(export, "RECORD_ENTRIES_MAX", 1)
    whole = finish(cluster, 1, begin(cluster, 1))

    def disturb(_sim: SimNode, envelope: Envelope) -> None:
        for message in [
            each for each in envelope.peer_messages if isinstance(each, BackupRequest | BackupReply)
        ]:
            chance = cluster.world.random.random()
            if chance < 0.25:
                envelope.peer_messages.remove(message)
            elif chance < 0.5:
                envelope.peer_messages.append(message)

    cluster.world.on_send.append(disturb)
    taken = finish(cluster, 1, begin(cluster, 1))
    assert (taken.live, taken.entries, taken.sent) == (whole.live, whole.entries, whole.sent)


@pytest.mark.long
def test_increment_follows_moves_and_added_shards_and_is_restored_into_a_larger_cluster() -> None:
    cluster = formed(3)
    count = fill(cluster)
    first = finish(cluster, 1, begin(cluster, 1))
    for name in "abc":
        cluster.join(name)
    settle(cluster, "n1", "n2", "n3", *"abc")
    run_until(cluster, lambda: cluster.roster.added_shards)
    wait(cluster, 3_000)
    count += fill(cluster, "new")
    backup = backups_of(cluster.cores[5]).begin(cluster_id="c", cluster_name="c", base=first.as_base())
    second = finish(cluster, 5, backup, Taken(dict(first.entries)))
    assert second.header.is_incremental
    assert len(second.header.groups) == cluster.roster.shard_count + 1 > len(first.header.groups)
    assert messages_in(second) == count
    assert not set(second.sent) & set(first.sent)

    restored = RestoredCluster(second)
    wait(restored, 1_500)
    assert sum(depths(restored).values()) == count
    for name in "bcde":
        restored.join(name)
    settle(restored, "n1", *"bcde")
    wait(restored, 3_000)
    for gid, placement in enumerate(restored.roster.placements[1:], start=1):
        assert (
            tuple(node for node, core in restored.cores.items() if gid in groups_of(core)) == placement.voters
        )
    restored.crash(1)
    wait(restored, 3_000)
    assert sum(depths(restored).values()) == count


def test_search_goes_on_without_a_holder_that_dies() -> None:
    cluster, count = spread()
    backup = begin(cluster, 1)
    run_until(cluster, lambda: holders(cluster))
    assert backup.search
    cluster.crash(holders(cluster)[0])
    assert messages_in(finish(cluster, 1, backup)) == count


def test_node_that_is_low_on_disk_holds_nothing_for_another() -> None:
    cluster, count = spread()
    backup, holder = cut_at(cluster, 1)
    health_of(cluster.cores[holder]).set_shortage(Health.LOW_ON_DISK)
    wait(cluster, 1_000)
    assert is_released(cluster)
    with pytest.raises(BackupFailed, match=f"node n{holder} is low on disk"):
        finish(cluster, 1, backup)
    assert messages_in(finish(cluster, 1, begin(cluster, 1))) == count


@pytest.mark.parametrize("fate", [pytest.param("has stopped", marks=pytest.mark.long), "does not answer"])
def test_holder_that_goes_away_ends_the_backup_with_one_line(fate: str) -> None:
    cluster, _ = spread()
    backup, holder = cut_at(cluster, 1)
    if fate == "has stopped":
        cluster.crash(holder)
        wait(cluster, 10)
        cluster.world.start(holder)
    else:
        cut(cluster, *[(holder, other) for other in cluster.running() if other != holder])
    wait(cluster, 1_000 if fate == "has stopped" else SILENT_MS_MAX + 200)
    assert is_released(cluster)
    with pytest.raises(BackupFailed, match=f"^node n{holder} {fate}, .*: try again$"):
        finish(cluster, 1, backup)


def test_replica_that_is_deleted_ends_the_backup_and_stays_deleted() -> None:
    cluster, count = spread()
    running = {node: begin(cluster, node) for node in cluster.running()}
    run_until(cluster, lambda: all(backup.records for backup in running.values()))
    cluster.request(1, partial(set_replicas, replicas=1))
    wait(cluster, 5_000)
    failures = [backup.failure for backup in running.values() if backup.failure]
    assert failures
    assert all("has moved away from" in failure for failure in failures)
    for node, backup in running.items():
        backups_of(cluster.cores[node]).end(backup)
    assert messages_in(finish(cluster, 2, begin(cluster, 2))) == count
    assert sum(len(core.shards) for core in cluster.cores.values()) == cluster.roster.shard_count


@pytest.mark.long
def test_shard_without_a_majority_fails_the_backup() -> None:
    cluster, _ = spread()
    gid = next(iter(replica_set_of(cluster.cores[1]).gateways))
    for node in cluster.roster.placements[gid].voters[:2]:
        cluster.crash(node)
    with pytest.raises(BackupFailed, match=f"reaches no leader of, or lags behind in, groups.* {gid}[,;]"):
        finish(cluster, 1, begin(cluster, 1))
