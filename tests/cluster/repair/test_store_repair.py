"""Running nodes repair their damage by the least step, and give up nothing that their group needs."""

from functools import partial

import pytest

from cluster.raft import catch_up_throttle
from cluster.repair.decision import Copy, Step
from cluster.replication.envelope import ResyncVote
from tests.cluster.multiraft.hosts import ListMachine
from tests.cluster.repair import scenes
from tests.cluster.repair.scenes import GROUP, LATE, Damaged, small_limits  # noqa: F401


def test_leader_that_cannot_read_its_snapshot_writes_it_again() -> None:
    copy = scenes.Copy({}, entries=20)
    disk = copy.world.nodes[copy.leader()].disk
    keys = set(disk.durable[GROUP].rows)
    for node in (1, 2):
        copy.world.nodes[node].disk.damage_checkpoint(GROUP)
    copy.world.start(LATE)
    copy.finish()
    assert not disk.has_damage and keys <= set(disk.durable[GROUP].rows)


def test_store_goes_only_when_no_damaged_peer_leads(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Damaged(monkeypatch)
    cluster.world.start(3)
    cluster.run(3_000)
    repair, scrubbed = cluster.hosts[1].store_repair, {2: Copy.DAMAGED, 3: Copy.INTACT}
    assert not repair.request_rebuild("damage", scrubbed)
    for node in (1, 2):
        cluster.hosts[node].health.set_damaged(is_damaged=True)
    cluster.run(8_000)
    assert all(group.leads for group in cluster.hosts[3].groups.values())
    assert not repair.request_rebuild("damage", {2: Copy.DAMAGED})
    assert repair.request_rebuild("damage", scrubbed)


def test_member_whose_last_entry_is_damaged_can_be_elected(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Damaged(monkeypatch)
    cluster.run(3_000)
    for node in (1, 2):
        cluster.hosts[node].groups[GROUP].compactor.request_checkpoint()
    cluster.run(1_000)
    for node in (1, 2):
        cluster.world.crash(node)
        disk = cluster.world.nodes[node].disk
        disk.damage(GROUP, disk.durable[GROUP].last)
        cluster.world.start(node)
    cluster.run(3_000)
    assert cluster.hosts[1].groups[GROUP].leader


def stuck_at_an_entry(monkeypatch: pytest.MonkeyPatch, *nodes: int) -> tuple[Damaged, list[int]]:
    """These nodes must apply an entry that is damaged on all. The list gets those that give up their replicas."""
    cluster, given_up = Damaged(monkeypatch, ListMachine), list[int]()
    cluster.world.on_damage = lambda sim: given_up.append(sim.id)
    cluster.damage(1, 2, 3)
    for node in nodes:
        cluster.world.crash(node)
        cluster.world.start(node)
    return cluster, given_up


def test_one_of_two_stuck_replicas_goes_when_the_third_has_saved_its_state(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster, given_up = stuck_at_an_entry(monkeypatch, 2, 3)
    cluster.run(5_000)
    assert given_up == [2]
    assert cluster.world.nodes[1].disk.durable[GROUP].snapshot.index >= cluster.index


def test_stuck_replica_stays_while_a_peer_may_rebuild_its_store(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, given_up = stuck_at_an_entry(monkeypatch, 3)
    cluster.run(400)
    cluster.hosts[3].messenger.receive(2, ResyncVote(is_consent=False))
    cluster.run(5_000)
    assert not given_up and [each.awaits_rebuild for each in cluster.hosts[3].repair.overdue()] == [True]


@pytest.mark.parametrize("has_second_damage", [False, True])
def test_stuck_replica_hands_its_longer_log_over(
    monkeypatch: pytest.MonkeyPatch, *, has_second_damage: bool
) -> None:
    cluster = Damaged(monkeypatch, ListMachine)
    cluster.world.on_damage = lambda _sim: None
    cluster.world.start(3)
    cluster.run(500)
    cluster.hosts[3].groups[GROUP].compactor.request_checkpoint()
    cluster.run(200)
    cluster.world.crash(3)
    cluster.submit(1, GROUP)
    cluster.run(300)
    committed = cluster.hosts[1].groups[GROUP].applied
    assert cluster.world.nodes[3].disk.durable[GROUP].last < committed
    for node in (1, 2):
        cluster.world.crash(node)
    cluster.damage(2, 3)
    for node in (2, 3):
        if has_second_damage:
            cluster.world.nodes[node].disk.damage(GROUP, cluster.index + 2)
        cluster.world.start(node)
    cluster.run(6_000)
    group = cluster.hosts[3].groups[GROUP]
    assert cluster.hosts[2].groups[GROUP].applied < cluster.index
    assert group.leads and group.applied > committed


def test_replica_counts_as_recovered_only_when_that_is_durable(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, seen = Damaged(monkeypatch), set[tuple[bool, bool, bool]]()
    disk = cluster.world.nodes[3].disk
    disk.empty(GROUP, cluster.hosts[1].groups[GROUP].configuration)
    cluster.world.start(3)
    replicas = cluster.hosts[3].replicas
    cluster.world.on_turn.append(
        lambda _sim, _turn: seen.add(
            (disk.lacks(GROUP), replicas.is_recovering, replicas.count_unrecovered() > 0)
        )
    )
    cluster.run(3_000)
    assert seen == {(True, True, True), (False, False, False)}


def test_stuck_replica_stays_until_its_disk_has_room_for_a_rebuild(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, given_up = stuck_at_an_entry(monkeypatch, 3)
    cluster.hosts[3].store_repair.has_room = lambda: False
    cluster.run(5_000)
    assert not given_up and [each.awaits_room for each in cluster.hosts[3].repair.overdue()] == [True]
    cluster.hosts[3].store_repair.has_room = lambda: True
    cluster.run(2_000)
    assert given_up == [3]


def test_copy_without_room_waits_until_the_peers_are_known_to_have_everything(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(catch_up_throttle, "FULL_DISK_APPEND_BYTES_MAX", scenes.ENTRY_BYTES // 2)
    monkeypatch.setattr(catch_up_throttle, "FULL_DISK_SNAPSHOT_BYTES_MAX", scenes.ENTRY_BYTES)
    copy, intact = scenes.Copy({}, entries=20), dict.fromkeys((1, 2), Copy.INTACT)
    disk = copy.world.nodes[LATE].disk
    disk.empty(GROUP, copy.hosts[1].groups[GROUP].configuration)
    copy.world.start(LATE)
    host = copy.hosts[LATE]
    review = partial(host.store_repair.review_quarantine, host.roster, may_be_last_copy=False)
    assert review(intact, has_room=False) is Step.AWAIT_ROOM, "no leader is known yet"
    copy.run(5_000)
    assert host.store_repair.awaits_room and disk.lacks(GROUP) and not disk.durable[GROUP].live
    assert review({1: Copy.INTACT}, has_room=False) is Step.AWAIT_ROOM
    assert review(intact | {copy.leader(): Copy.DAMAGED}, has_room=False) is Step.AWAIT_ROOM
    assert review(intact, has_room=False, may_be_last_copy=True) is Step.AWAIT_ROOM
    assert review(intact, has_room=False) is Step.DISCARD
    assert review({}, has_room=True) is Step.REBUILD_STORE
    copy.finish()
