"""Damaged rows of entries come back from other members."""

import pytest

from cluster.interfaces import LostEntry, RepairPending
from cluster.repair.entry_repair import RETRY_MS
from cluster.replication.envelope import RepairReply, RepairRequest
from tests.cluster.multiraft.hosts import Cluster, ListMachine
from tests.cluster.repair.scenes import GROUP, NUMBERS, Damaged, KeepingMachine


def test_node_applies_a_damaged_entry_when_another_member_has_given_it_back(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """It does not give up its store for one row."""
    cluster = Damaged(monkeypatch)
    cluster.damage(3)
    cluster.world.start(3)
    cluster.run(3_000)
    assert cluster.machines[3][GROUP].reports == cluster.machines[1][GROUP].reports
    assert not cluster.world.nodes[3].disk.has_damage


def test_reader_of_a_damaged_entry_gets_it_when_it_is_back(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Damaged(monkeypatch)
    whole = cluster.hosts[1].directory.entry_data(GROUP, cluster.index)
    cluster.damage(1)
    with pytest.raises(RepairPending):
        cluster.hosts[1].directory.entry_data(GROUP, cluster.index)
    cluster.run(1_500)
    assert cluster.hosts[1].directory.entry_data(GROUP, cluster.index) == whole


def test_entry_that_no_member_can_give_back_is_overdue_for_those_that_are_away(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The one that is away may have an undamaged copy: as soon as it is there, the entry is back."""
    cluster = Damaged(monkeypatch)
    cluster.damage(1, 2)
    for _ in range(5):
        with pytest.raises(RepairPending):
            cluster.hosts[1].directory.entry_data(GROUP, cluster.index)
        cluster.run(1_000)
    (overdue,) = cluster.hosts[1].repair.overdue()
    assert (overdue.group, overdue.index, overdue.away) == (GROUP, cluster.index, (3,))
    cluster.world.start(3)
    cluster.run(3_000)
    assert cluster.hosts[1].directory.entry_data(GROUP, cluster.index)
    assert list(cluster.hosts[1].repair.overdue()) == []


def test_store_is_given_up_when_raft_needs_an_entry_that_no_member_has(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The others have forgotten it, because its effect is in their snapshot: that is what can help."""
    cluster = Damaged(monkeypatch)
    given_up: list[int] = []
    cluster.world.on_damage = lambda sim: given_up.append(sim.id)
    cluster.damage(1, 2, 3)
    cluster.world.start(3)
    cluster.run(3_000)
    assert given_up == [3]


def test_damaged_entry_that_nobody_needs_any_more_is_as_good_as_deleted(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The other members have deleted it: a sender of a snapshot would wait for it for ever."""
    cluster = Damaged(monkeypatch, ListMachine)
    cluster.damage(1)
    with pytest.raises(KeyError):
        cluster.hosts[1].directory.entry_data(GROUP, cluster.index)


def test_reader_gives_up_an_entry_that_nobody_needs_any_more(monkeypatch: pytest.MonkeyPatch) -> None:
    """The queue with the message may be deleted while the reader waits: no fault of this node."""
    cluster = Damaged(monkeypatch)
    cluster.damage(1)
    with pytest.raises(RepairPending):
        cluster.hosts[1].directory.entry_data(GROUP, cluster.index)
    monkeypatch.setattr(KeepingMachine, "live", ListMachine.live)
    with pytest.raises(LostEntry):
        cluster.hosts[1].directory.entry_data(GROUP, cluster.index)


@pytest.mark.parametrize("is_away", [True, False])
def test_entry_is_given_up_when_no_member_has_it(monkeypatch: pytest.MonkeyPatch, *, is_away: bool) -> None:
    """Not while a member is away, which may have it."""
    cluster = Damaged(monkeypatch)
    if not is_away:
        cluster.world.start(3)
        cluster.run(3_000)
    cluster.damage(1, 2, 3)
    message: list[type] = []
    for _ in range(15):
        with pytest.raises((RepairPending, LostEntry)) as caught:
            cluster.hosts[1].directory.entry_data(GROUP, cluster.index)
        message.append(caught.type)
        cluster.run(1_000)
    assert message[:10] == [RepairPending] * 10
    assert message[-1] is (RepairPending if is_away else LostEntry)


def test_a_leader_steps_down_when_a_snapshot_needs_an_entry_out_of_its_reach(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The leader reaches only a member that lags, and the third member, which has the entry, reaches both others."""
    monkeypatch.setattr("tests.cluster.multiraft.hosts.ListMachine", KeepingMachine)
    monkeypatch.setattr("cluster.replication.compactor.CHECKPOINT_ENTRIES", 20)
    cluster = Cluster(seed=1)
    world, machines = cluster.world, cluster.machines
    world.run(until_ms=world.now_ms + 2_000)
    (leader,) = [node for node, host in cluster.hosts.items() if host.groups[GROUP].leads]
    late, whole = [node for node in world.nodes if node != leader]
    world.crash(late)
    for _ in range(100):
        cluster.submit(whole, GROUP)
        world.run(until_ms=world.now_ms + 100)
    entry = machines[leader][GROUP].reports[NUMBERS][0]
    assert entry < world.nodes[leader].disk.view(GROUP).first_index(), "only a saved state can help who lags"
    world.nodes[leader].disk.damage(GROUP, entry)
    world.cut(leader, whole)
    world.cut(whole, leader)
    world.start(late)
    number = cluster.submit(whole, GROUP)
    world.run(until_ms=world.now_ms + 20_000)
    assert number in [reports for _, _, reports in machines[late][GROUP].reports]


def test_the_member_that_had_the_last_copy_is_asked_first(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise each entry waits for the members that cannot help, one after the other."""
    cluster = Damaged(monkeypatch)
    cluster.world.start(3)
    cluster.run(3_000)
    waited_ms = []
    for _ in range(2):
        cluster.index += 1
        cluster.damage(1, 3)
        begun_ms = cluster.world.now_ms
        with pytest.raises(RepairPending):
            cluster.hosts[1].directory.entry_data(GROUP, cluster.index)
        while cluster.world.nodes[1].disk.has_damage:
            cluster.run(10)
        waited_ms.append(cluster.world.now_ms - begun_ms)
    assert waited_ms[1] < RETRY_MS <= waited_ms[0]


def test_a_follower_gives_a_copy_that_it_has_not_applied(monkeypatch: pytest.MonkeyPatch) -> None:
    """The leader that asks may be the only one who could tell it of the commit."""
    cluster = Damaged(monkeypatch)
    cluster.run(3_000)
    leader = cluster.hosts[1].groups[GROUP].leader
    follower, index = cluster.hosts[3 - leader], cluster.hosts[leader].groups[GROUP].raft.last_index + 1
    cluster.submit(leader, GROUP)
    while cluster.world.nodes[3 - leader].disk.view(GROUP).last_index() < index:
        cluster.world.run(steps=1)
    follower.messenger.receive(leader, RepairRequest(GROUP, index))
    sent = follower.flush(cluster.world.now_ms).envelopes[leader].peer_messages
    (reply,) = [each for each in sent if isinstance(each, RepairReply)]
    assert ([entry.index for entry in reply.entries], reply.is_applied) == ([index], False)


def lagging_behind_damage() -> tuple[Cluster, int, int, int, int]:
    """A leader that cannot read an entry, the member that has missed it, the third member, and its index."""
    cluster = Cluster(seed=1)
    world = cluster.world
    world.run(until_ms=world.now_ms + 2_000)
    (leader,) = [node for node, host in cluster.hosts.items() if host.groups[GROUP].leads]
    late, whole = [node for node in world.nodes if node != leader]
    world.crash(late)
    for _ in range(NUMBERS):
        cluster.submit(whole, GROUP)
        world.run(until_ms=world.now_ms + 100)
    index = cluster.machines[leader][GROUP].reports[NUMBERS // 2][0]
    world.nodes[leader].disk.damage(GROUP, index)
    return cluster, leader, late, whole, index


def test_a_member_that_lags_gets_a_snapshot_in_place_of_an_entry_that_nobody_has() -> None:
    cluster, leader, late, whole, index = lagging_behind_damage()
    cluster.world.nodes[whole].disk.damage(GROUP, index)
    cluster.world.start(late)
    cluster.world.run(until_ms=cluster.world.now_ms + 10_000)
    assert cluster.machines[late][GROUP].reports == cluster.machines[leader][GROUP].reports


def test_a_leader_steps_down_when_its_log_needs_an_entry_out_of_its_reach() -> None:
    """It reaches only the member that lags. The third member, which has the entry, reaches that one too."""
    cluster, leader, late, whole, _ = lagging_behind_damage()
    cluster.world.cut(leader, whole)
    cluster.world.cut(whole, leader)
    cluster.world.start(late)
    number = cluster.submit(late, GROUP)
    cluster.world.run(until_ms=cluster.world.now_ms + 20_000)
    assert number in cluster.done.get((late, GROUP), [])


def test_entry_that_only_the_scrubber_misses_is_never_given_up(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Damaged(monkeypatch)
    cluster.world.start(3)
    cluster.run(3_000)
    cluster.damage(1, 2, 3)
    repair = cluster.hosts[1].repair
    for _ in range(30):
        assert repair.rewrite(GROUP, cluster.index)
        cluster.run(500)
        assert not repair.lost and not list(repair.overdue())


def test_scrubber_gets_an_entry_from_the_last_member_that_has_it(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Damaged(monkeypatch)
    cluster.world.start(3)
    cluster.run(3_000)
    cluster.damage(1, 2)
    cluster.hosts[1].repair.rewrite(GROUP, cluster.index)
    cluster.run(2_000)
    assert not cluster.world.nodes[1].disk.has_damage
