"""The host under faults: a toy machine that lists what it was told must list it once, in order, everywhere."""

import itertools
import random
from dataclasses import replace
from typing import Any

import pytest

from cluster.raft.lazy_followers import COMMIT_MS_MAX, LAZY_BYTES_MAX
from cluster.raft.membership import MembershipChange, Operation, encode_change
from cluster.raft.ready import Ready
from cluster.raft.rpc import AppendEntries, HeartbeatReply
from cluster.replication.envelope import Envelope
from cluster.replication.group import Group
from cluster.replication.turn import GroupOutput
from cluster.types import Entry, EntryKind
from tests.cluster.multiraft.hosts import GROUPS, Cluster, ListMachine
from tests.sim.world import LinkRules, SimNode
from tests.sweeps import sweep


def test_all_nodes_reach_all_groups() -> None:
    """Without faults every command of every node is applied on every node."""
    cluster = Cluster(1)
    cluster.world.run(until_ms=cluster.world.now_ms + 5000)
    for _ in range(50):
        for node in cluster.world.nodes:
            for group in GROUPS:
                cluster.submit(node, group)
        cluster.world.run(steps=20)
    cluster.world.run(until_ms=cluster.world.now_ms + 3000)
    cluster.check()
    for node in cluster.world.nodes:
        for group in GROUPS:
            wanted = [number for _, number in cluster.submitted[(node, group)]]
            assert cluster.done[(node, group)] == wanted


def test_clocks_count_from_the_next_turn_on_in_the_same_millisecond() -> None:
    """A node whose clock is an hour ahead may lead a moment after it has heard others: its log must not be ahead."""
    cluster = Cluster(1)
    host, now_ms = cluster.hosts[1], cluster.world.now_ms
    true_ms = now_ms - 3_600_000
    host.receive(Envelope(2, cluster.world.nodes[2].boot, 0, clock_ms=true_ms))
    host.flush(now_ms)
    assert host.directory.log_time(1) == true_ms


def test_an_envelope_from_a_slow_lane_does_not_age_the_echo() -> None:
    """The peer would lose contact, although its control messages arrive at once."""
    cluster = Cluster(1)
    host, boot = cluster.hosts[1], cluster.world.nodes[2].boot
    newest_ms = host.peers[2].clock_ms + 10_000
    for clock_ms in (newest_ms, newest_ms - 3000):
        host.receive(Envelope(2, boot, 0, clock_ms=clock_ms))
    assert host.peers[2].clock_ms == newest_ms


def test_idle_groups_have_no_share_of_a_turn(monkeypatch: pytest.MonkeyPatch) -> None:
    """A quiet cluster costs heartbeats and their answers only: one envelope each way and beat for all groups."""
    cluster = Cluster(1)
    world = cluster.world
    world.run(until_ms=world.now_ms + 10_000)
    shares: list[int] = []
    envelopes: dict[tuple[int, int], int] = {}
    collect = Group.collect

    def counted(group: Group, turn: int, now_ms: int, outcome: GroupOutput) -> None:
        shares.append(group.id)
        collect(group, turn, now_ms, outcome)

    def count(sim: SimNode, turn: Any) -> None:
        for node in turn.envelopes:
            envelopes[sim.id, node] = envelopes.get((sim.id, node), 0) + 1

    monkeypatch.setattr(Group, "collect", counted)
    world.on_turn.append(count)
    terms = [[group.raft.term for group in host.groups.values()] for host in cluster.hosts.values()]
    world.run(until_ms=world.now_ms + 10_000)
    assert shares == []
    assert len(envelopes) == 6
    assert max(envelopes.values()) <= 101  # a beat is two ticks of 50 ms
    assert terms == [[group.raft.term for group in host.groups.values()] for host in cluster.hosts.values()]
    for group in GROUPS:  # the silence cost nobody its leader
        assert sum(host.groups[group].leads for host in cluster.hosts.values()) == 1


@pytest.mark.parametrize(("bytes_min", "is_saved"), [(100, True), (10_000, False)])
def test_group_that_has_come_to_rest_is_saved_if_it_is_worth_it(
    monkeypatch: pytest.MonkeyPatch, bytes_min: int, *, is_saved: bool
) -> None:
    monkeypatch.setattr("cluster.replication.compactor.IDLE_CHECKPOINT_BYTES_MIN", bytes_min)
    hosts = Cluster(1)
    world = hosts.world
    world.run(until_ms=world.now_ms + 5000)
    group = GROUPS[1]
    for _ in range(30):
        hosts.submit(1, group)
        world.run(until_ms=world.now_ms + 100)
    found = [host.groups[group] for host in hosts.hosts.values()]
    assert all(each.compactor.checkpoint.index == 0 for each in found), "it was not calm"
    world.run(until_ms=world.now_ms + 2000)
    for each in found:
        assert each.compactor.checkpoint.index == (each.applied if is_saved else 0)
    assert hosts.hosts[1].groups[GROUPS[2]].compactor.checkpoint.index == 0, "nothing was applied in this one"


def test_quiet_log_is_compacted_by_time_until_it_is_short(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cluster.replication.compactor.CHECKPOINT_TICKS", 100)
    monkeypatch.setattr("cluster.replication.compactor.QUIET_ENTRIES_MIN", 10)
    hosts = Cluster(1)
    world = hosts.world
    world.run(until_ms=world.now_ms + 5000)
    group = GROUPS[1]
    views = [node.disk.view(group) for node in world.nodes.values()]
    for number in range(1, 151):  # 25 in each period of 5 s
        hosts.submit(1, group)
        world.run(until_ms=world.now_ms + 200)
        for view in views:
            assert min(number, 20) - 2 <= view.last_index() - view.first_index() <= 60
    world.run(until_ms=world.now_ms + 12_000)
    assert all(view.last_index() - view.first_index() < 10 for view in views)
    assert world.nodes[1].disk.view(GROUPS[2]).first_index() == 1, "it was short from the start"

    turns: list[Any] = []
    world.on_turn.append(lambda _, turn: turns.append(turn))
    world.run(until_ms=world.now_ms + 12_000)
    assert turns
    assert not any(turn.writes for turn in turns)


def test_log_of_a_group_that_rests_often_stays_for_members_that_were_away(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """What it was saved for a rest does not shorten it; what followed does, once it is enough."""
    monkeypatch.setattr("cluster.replication.compactor.IDLE_CHECKPOINT_BYTES_MIN", 1)
    monkeypatch.setattr("cluster.replication.compactor.CHECKPOINT_ENTRIES", 40)
    monkeypatch.setattr(
        "cluster.repair.consistency_check.COMPARE_MS", 1 << 40
    )  # each is an entry that makes it look back again
    hosts = Cluster(1)
    world = hosts.world
    world.run(until_ms=world.now_ms + 5000)
    group = hosts.hosts[1].groups[GROUPS[1]]
    view = world.nodes[1].disk.view(group.id)
    saved: set[int] = set()
    firsts: list[int] = []
    for _ in range(60):
        for _ in range(3):
            hosts.submit(1, group.id)
            world.run(until_ms=world.now_ms + 100)
        world.run(until_ms=world.now_ms + 1500)
        saved.add(group.compactor.checkpoint.index)
        firsts.append(view.first_index())
        assert group.compactor.checkpoint.index == group.applied
        assert group.applied - view.first_index() < 2 * 40 + 10, "it does not grow for ever"
    assert len(saved) == 60
    assert len(set(firsts)) <= 5
    moved = [index for index, (a, b) in enumerate(itertools.pairwise(firsts)) if a != b]
    assert moved and all(b - a >= 10 for a, b in itertools.pairwise(moved))


def test_follower_stores_what_came_before_it_applies_what_is_committed(monkeypatch) -> None:
    """The leader waits for the one and not for the other."""
    monkeypatch.setattr(ListMachine, "serves", lambda _: True)
    cluster = Cluster(5)
    cluster.settle()
    leader = next(node for node, host in cluster.hosts.items() if host.groups[1].leads)
    world = cluster.world
    turns: dict[int, list[tuple[bool, int]]] = {node: [] for node in world.nodes if node != leader}

    def look(sim: SimNode, turn: Any) -> None:
        if sim.id != leader:
            stores = any(write.group == 1 and write.entries for write in turn.writes)
            turns[sim.id].append((stores and turn.more, len(cluster.machines[sim.id][1].reports)))

    world.on_turn.append(look)
    for _ in range(200):
        cluster.submit(leader, 1)
        world.run(until_ms=world.now_ms + 5)
    put_off = 0
    for reports in turns.values():
        for (_, before), (is_put_off, now), (_, after) in zip(
            reports, reports[1:], reports[2:], strict=False
        ):
            if is_put_off:
                put_off += 1
                assert now == before
                assert after > now
    assert put_off > 20


def follower_with_unapplied_batch() -> tuple[Cluster, Group]:
    cluster = Cluster(5)
    cluster.settle()
    groups = [host.groups[1] for host in cluster.hosts.values()]
    for _ in range(100):
        cluster.submit(groups[0].leader, 1)
        cluster.world.run(until_ms=cluster.world.now_ms + 5)
        for group in groups:
            if group.applied + 1 < group.raft.log.applying_index:
                return cluster, group
    raise AssertionError("each entry was applied by itself")


@pytest.mark.parametrize("cause", ["nothing", "tick", "barrier", "consumer", "full window"])
def test_lazy_follower_gathers_committed_batches_until(cause: str) -> None:
    cluster, follower = follower_with_unapplied_batch()
    host, committed = cluster.hosts[follower.node], follower.raft.log.applying_index
    if cause == "tick":
        host.tick(host.clock.now_ms)
    elif cause == "barrier":
        follower.barrier(1)
    elif cause == "full window":
        follower.raft.options = replace(follower.raft.options, applying_bytes_max=1)
        follower.touch()
    else:
        follower.machine.serves = lambda: cause == "consumer"
        follower.touch()
    host.flush(host.clock.now_ms)
    assert (follower.applied >= committed) == (cause != "nothing")


@pytest.mark.parametrize("cause", ["own batch", "large batch"])
def test_lazy_follower_applies_without_a_tick(cause: str, monkeypatch) -> None:
    cluster, follower = follower_with_unapplied_batch()
    monkeypatch.setattr(Group, "tick", lambda _: [])
    committed = follower.raft.log.applying_index
    if cause == "large batch":
        cluster.hosts[follower.leader].submit(1, (bytes(LAZY_BYTES_MAX + 8),))
    for _ in range(2):
        cluster.submit(follower.node if cause == "own batch" else follower.leader, 1)
        cluster.world.run(until_ms=cluster.world.now_ms + 100)
    assert follower.applied > committed


def test_lazy_follower_gets_all_that_it_lacks_in_one_append() -> None:
    cluster, follower = follower_with_unapplied_batch()
    appends: list[list[int]] = []
    cluster.world.on_send.append(
        lambda _, envelope: appends.append(
            [
                len(each.entries)
                for gid, each in envelope.messages
                if gid == 1 and getattr(each, "entries", ())
            ]
        )
    )
    for _ in range(200):
        cluster.submit(follower.leader, 1)
        cluster.world.run(until_ms=cluster.world.now_ms + 5)
    assert max(map(len, appends)) == 1 < max(map(sum, appends))


def test_change_of_members_is_not_put_off() -> None:
    """What Raft is told next it must judge by it."""
    cluster = Cluster(5)
    cluster.settle()
    follower = next(host for host in cluster.hosts.values() if not host.groups[1].leads).groups[1]
    index = follower.applied + 1
    change = encode_change(MembershipChange(((Operation.ADD_LEARNER, 9),)))
    for kind, data, is_put_off in ((EntryKind.MEMBERSHIP, change, False), (EntryKind.NOOP, b"", True)):
        committed = Entry(index, follower.raft.term, kind, follower.last_ts, data)
        outcome = GroupOutput()
        follower._handle_ready(
            Ready(1, entries=[committed._replace(index=99)], committed=[committed]), outcome
        )
        assert (outcome.goes_on, follower.applied == index) == (is_put_off, not is_put_off)
        index += 1
    assert 9 in follower.raft.configuration.learners


def test_late_commit_is_asked_of_the_member_that_was_lazyd() -> None:
    cluster = Cluster(1)
    world = cluster.world
    world.run(until_ms=world.now_ms + 5000)
    group = GROUPS[1]
    host = next(host for host in cluster.hosts.values() if host.groups[group].leads)
    for _ in range(2):  # the first tells the leader that nobody waits elsewhere
        cluster.submit(host.node, group)
        world.run(until_ms=world.now_ms + 1000)
    host.submit(group, (bytes(8),))
    now_ms = host.clock.now_ms
    turn = host.flush(now_ms)
    (asked,) = turn.envelopes
    assert turn.awaits_commit
    assert host.broadcast_if_stalled(now_ms + COMMIT_MS_MAX)
    assert host.flush(now_ms + COMMIT_MS_MAX).envelopes == {}
    assert host.broadcast_if_stalled(now_ms + COMMIT_MS_MAX + 1)
    envelopes = host.flush(now_ms + COMMIT_MS_MAX + 1).envelopes
    (lazy,) = envelopes
    assert lazy not in (asked, host.node)
    # The answer to a heartbeat may ride along.
    (message,) = [
        reports for _, reports in envelopes[lazy].messages if not isinstance(reports, HeartbeatReply)
    ]
    assert isinstance(message, AppendEntries) and len(message.entries) == 1


def test_barrier_passes_where_answers_take_longer_than_the_patience(monkeypatch: pytest.MonkeyPatch) -> None:
    """A read that was asked again is answered by what the first question brings, however late."""
    monkeypatch.setattr("cluster.replication.read_barriers.BARRIER_RETRY_MS", 0)
    hosts = Cluster(1)
    hosts.world.run(until_ms=hosts.world.now_ms + 5000)
    passed: set[tuple[int, int]] = set()
    hosts.world.on_turn.append(
        lambda sim, turn: passed.update((sim.id, request_id) for request_id in turn.passed)
    )
    for node, sim in hosts.world.nodes.items():
        hosts.hosts[node].handles[GROUPS[0]].barrier(7)
        hosts.world.wake(sim)
    hosts.world.run(until_ms=hosts.world.now_ms + 3000)
    assert passed == {(node, 7) for node in hosts.world.nodes}


def test_barrier_behind_a_command_passes_with_it() -> None:
    """All that was committed before stands before the command in the log: nobody need ask how far that goes."""
    hosts = Cluster(1)
    hosts.world.run(until_ms=hosts.world.now_ms + 5000)
    turns: dict[int, list[tuple[int, list[int]]]] = {node: [] for node in hosts.world.nodes}

    def note(sim: SimNode, turn: Any) -> None:
        pipeline = hosts.hosts[sim.id].directory[GROUPS[0]].pipeline
        turns[sim.id].append((pipeline.submitted - pipeline.applied, list(turn.passed)))

    hosts.world.on_turn.append(note)
    for node in hosts.world.nodes:
        hosts.submit(node, GROUPS[0])
        hosts.hosts[node].handles[GROUPS[0]].barrier(7)
    hosts.world.run(until_ms=hosts.world.now_ms + 3000)
    for reports in turns.values():
        assert next(passed for left, passed in reports if not left) == [7]
        assert all(not passed for left, passed in reports if left)


@pytest.mark.parametrize("seed", sweep(range(10, 16), sample=[12]))
def test_faults(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Crashes, pauses, cuts, losses and small checkpoints: never twice, never out of order, never different."""
    import cluster.replication.compactor

    monkeypatch.setattr(cluster.replication.compactor, "CHECKPOINT_ENTRIES", 15)
    cluster_ = Cluster(seed)
    world, rng = cluster_.world, random.Random(seed)
    world.run(until_ms=world.now_ms + 3000)
    for _ in range(150):
        action = rng.randrange(30)
        node = rng.choice(list(world.nodes))
        if action < 20:
            alive = cluster_.alive()
            for _ in range(rng.randint(1, 5)):
                if alive:
                    cluster_.submit(rng.choice(alive), rng.choice(GROUPS))
        elif action == 20:
            world.crash(node)
        elif action in (21, 22, 23) and world.nodes[node].process is None:
            world.start(node)
        elif action == 24:
            world.pause(node)
        elif action in (25, 26):
            world.resume(node)
        elif action == 27:
            a, b = rng.sample(list(world.nodes), 2)
            world.rules[(a, b)] = LinkRules(
                (0, rng.choice((1, 5, 300))), rng.choice((0, 20)), rng.choice((0, 20)), is_ordered=False
            )
        elif action == 28:
            a, b = rng.sample(list(world.nodes), 2)
            world.cut(a, b)
        else:
            world.heal()
        world.run(until_ms=world.now_ms + rng.choice((1, 10, 100, 1500)))
    cluster_.settle()
    cluster_.check()
    number = [cluster_.submit(node, group) for node in world.nodes for group in GROUPS]
    world.run(until_ms=world.now_ms + 5000)
    cluster_.check()
    reports = {n for group in GROUPS for _, _, n in cluster_.machines[1][group].reports}
    assert all(n in reports for n in number), "no progress after healing"
