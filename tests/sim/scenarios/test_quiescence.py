"""Idle groups without ticks and heartbeats, with the product's own times: whatever happens, they wake in time."""

from collections import Counter
from collections.abc import Callable
from typing import Any

import pytest

from cluster.cluster_time import TICK_MS
from cluster.membership.leader_balancer import PEER_STABLE_MS
from cluster.membership.roster_changes import set_replicas
from cluster.multiraft.health_monitor import HealthMonitor
from cluster.multiraft.quiescence import Quiescence
from cluster.replication.envelope import Beat, Envelope, Health
from cluster.replication.group import Group
from cluster.timeouts import FAILOVER_MS_MAX
from node.broker.queues.machine import QueueMachine
from node.control.reconciler import Reconciler
from node.core import NodeCore
from node.session.pending_requests import Script, Task
from tests.amqp_client import Received
from tests.node.parts import groups_of, health_of, host_of, membership_of, replica_at, requests_of, roster_at
from tests.sim.cluster import SimCluster
from tests.sim.scenarios.clusters import formed
from tests.sim.steps import client_of, declare, leaders, publish, step, wait
from tests.sim.world import LinkRules, SimNode
from tests.sweeps import sweep

SHARDS = 6


def idle_cluster(nodes: int = 3, seed: int = 1) -> SimCluster:
    cluster = formed(nodes, SHARDS, seed=seed)
    wait(cluster, 8_500)  # until the leaderships are balanced
    until(cluster, lambda: not awake(cluster), 30_000)
    return cluster


def until(cluster: SimCluster, holds: Callable[[], object], ms_max: int) -> None:
    deadline_ms = cluster.world.now_ms + ms_max
    while not holds():
        assert cluster.world.now_ms < deadline_ms
        wait(cluster, 10)


def replicas(cluster: SimCluster, without: int = 0) -> list[Group]:
    running = [node for node, sim in cluster.world.nodes.items() if sim.process and node != without]
    return [group for node in running for group in groups_of(cluster.cores[node]).values()]


def awake(cluster: SimCluster) -> set[int]:
    return {group.id for group in replicas(cluster) if not group.is_quiescent}


def terms(cluster: SimCluster) -> list[int]:
    return [group.term for group in replicas(cluster)]


def count_sent(cluster: SimCluster) -> Counter[object]:
    """From now on: Raft messages by group, and envelopes."""
    sent: Counter[object] = Counter()
    cluster.world.on_send.append(lambda _, each: sent.update([Envelope, *(gid for gid, _ in each.messages)]))
    return sent


@pytest.mark.parametrize("nodes", sweep([1, 3, 5], sample=[3]))
def test_idle_nodes_send_each_other_two_envelopes_a_second_and_no_heartbeat(nodes: int) -> None:
    cluster = idle_cluster(nodes)
    wait(cluster, 2_000)
    before, sent = terms(cluster), count_sent(cluster)
    for _ in range(100):
        wait(cluster, 100)
        assert not awake(cluster)
    assert sent == Counter({Envelope: 20 * nodes * (nodes - 1)})
    assert terms(cluster) == before


def count_calls(monkeypatch: pytest.MonkeyPatch, *methods: tuple[type, str]) -> Counter[str]:
    calls: Counter[str] = Counter()

    def counting(method: Callable[..., Any]) -> Callable[..., Any]:
        return lambda *args, **flags: calls.update([method.__name__]) or method(*args, **flags)

    for owner, name in methods:
        monkeypatch.setattr(owner, name, counting(getattr(owner, name)))
    return calls


def fall_asleep(cluster: SimCluster, node: int) -> None:
    """Until just after a beat."""
    host = host_of(cluster.cores[node])
    until(cluster, lambda: host.idle_mode.ticks_to_sleep == host.quiescence.period_ticks - 1, 10_000)


@pytest.mark.parametrize("nodes", sweep([1, 3, 5], sample=[3]))
def test_an_idle_node_has_two_ticks_a_second_and_a_pass_in_five_seconds(
    nodes: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = idle_cluster(nodes)
    client = client_of(cluster, 1)
    until(cluster, lambda: all(host_of(core).idle_mode.is_deep for core in cluster.cores.values()), 30_000)
    calls = count_calls(monkeypatch, (NodeCore, "tick"), (Reconciler, "start_pass"), (Quiescence, "_sweep"))
    ticks = cluster.cores[1].clock.ticks
    wait(cluster, 10_000)
    assert calls.pop("tick") - 20 * nodes in (0, 1), "the client's timer may have one"
    assert calls == {"start_pass": 2 * nodes, "_sweep": 2 * nodes}
    assert cluster.cores[1].clock.ticks - ticks == 10_000 // TICK_MS
    assert client.is_open and not any(health_of(core).detector.pause_ms for core in cluster.cores.values())


def test_a_tick_of_a_busy_node_asks_only_the_machines_that_have_changed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = idle_cluster(1)
    client = client_of(cluster, 1)
    declare(cluster, client, "q", durable=True)
    wait(cluster, 1_000)
    calls = count_calls(monkeypatch, (QueueMachine, "take_flows"), (HealthMonitor, "update"))
    for _ in range(20):
        assert publish(cluster, client, "q", ms=TICK_MS) == [True]
    assert calls["take_flows"] <= 20 and calls["update"] == 2


@pytest.mark.parametrize("time_ms", sweep([0, 130, 1_270], sample=[130]))
def test_a_timer_that_is_set_during_a_sleep_fires_on_time(time_ms: int) -> None:
    cluster, woke_ms = idle_cluster(), []
    core, world = cluster.cores[1], cluster.world

    def sleep(task: Task) -> Script:
        yield from task.sleep(time_ms)
        woke_ms.append(world.now_ms)

    def begin() -> None:
        world.rouse(world.nodes[1])
        requests_of(core).run(sleep)

    fall_asleep(cluster, 1)
    due_ms = world.now_ms + 210 + time_ms
    world.after(210, begin)
    wait(cluster, 2_000)
    assert 0 <= woke_ms[0] - due_ms <= 2 * TICK_MS


def test_a_sleeping_node_measures_each_pause_after_the_first_and_reports_a_shortage_at_once() -> None:
    cluster = idle_cluster()
    hosts = [host_of(core) for core in cluster.cores.values()]
    fall_asleep(cluster, 1)
    for pause_ms in (600, 300):
        cluster.world.pause(1)
        wait(cluster, pause_ms)
        cluster.world.resume(1)
        wait(cluster, 2 * TICK_MS)
    assert 250 <= hosts[0].health.detector.pause_ms <= 350
    fall_asleep(cluster, 1)
    hosts[0].health.set_shortage(Health.LOW_ON_MEMORY)
    until(
        cluster,
        lambda: hosts[1].health.detector.shortages() and not hosts[1].idle_mode.is_on,
        2 * TICK_MS + 20,
    )


def test_a_node_in_deep_rest_replaces_a_silent_leader_in_time() -> None:
    cluster = idle_cluster()
    until(
        cluster,
        lambda: all(host_of(core).idle_mode.skips_group_passes for core in cluster.cores.values()),
        30_000,
    )
    cluster.world.isolate(1)
    wait(cluster, FAILOVER_MS_MAX)
    assert all(group.leader != 1 for group in replicas(cluster, without=1))
    assert len(health_of(cluster.cores[1]).leases.lapsed) == SHARDS + 1
    assert not cluster.cores[1].lease.is_valid


def test_a_lease_lapses_with_the_next_tick_although_all_nodes_are_well() -> None:
    cluster = idle_cluster()
    host = host_of(cluster.cores[1])
    fall_asleep(cluster, 1)
    group = next(group for group in host.groups.values() if not group.leads)
    group.wake()
    group.raft.campaign()
    assert host.health.are_all_healthy()
    host.tick(host.clock.now_ms + TICK_MS)
    assert list(host.health.leases.lapsed) == [group.id]


@pytest.mark.parametrize("delay_ms", sweep([1, 120, 330], sample=[120]))
def test_late_answers_to_its_last_heartbeats_do_not_wake_a_leader(delay_ms: int) -> None:
    cluster = idle_cluster()
    cluster.world.rules[2, 1].delay_ms = cluster.world.rules[3, 1].delay_ms = (delay_ms, delay_ms)
    for group in replicas(cluster):
        group.wake()
    wait(cluster, 2_000)
    assert not awake(cluster)


def test_a_busy_shard_wakes_no_other_group() -> None:
    cluster = idle_cluster()
    client = client_of(cluster, 2)
    declare(cluster, client, "q", durable=True)
    until(cluster, lambda: not awake(cluster), 5_000)
    record = cluster.cores[2].metadata.topology.queue("/", "q")
    assert record is not None
    sent = count_sent(cluster)
    for _ in range(100):
        assert publish(cluster, client, "q", ms=40) == [True]
    assert set(sent) == {Envelope, record.group}


@pytest.mark.parametrize("seed", sweep([1, 2], sample=[1]))
@pytest.mark.parametrize(
    "fault",
    [
        lambda world, node: world.isolate(node),
        lambda world, node: world.isolate(node, is_deaf=False),
        lambda world, node: world.pause(node),
    ],
    ids=["isolated", "mute", "paused"],
)
def test_a_silent_leader_is_replaced_within_the_bound_of_a_failover(fault: Callable, seed: int) -> None:
    cluster = idle_cluster(seed=seed)
    wait(cluster, 130 * seed)
    fault(cluster.world, 1)
    until(cluster, lambda: all(group.leader != 1 for group in replicas(cluster, without=1)), FAILOVER_MS_MAX)
    until(cluster, lambda: sum(group.leads for group in replicas(cluster, without=1)) == SHARDS + 1, 500)


def test_a_leader_that_hears_nobody_steps_down() -> None:
    cluster = idle_cluster()
    assert 1 in leaders(cluster)
    cluster.world.isolate(1, is_mute=False)
    until(cluster, lambda: 1 not in leaders(cluster), FAILOVER_MS_MAX)


def test_a_crashed_leader_is_replaced_at_once() -> None:
    cluster = idle_cluster()
    cluster.world.crash(1)
    until(cluster, lambda: sum(group.leads for group in replicas(cluster)) == SHARDS + 1, 300)


def test_a_restarted_node_learns_the_leaders_and_commit_indexes_without_any_client() -> None:
    cluster = idle_cluster()
    cluster.world.crash(3)
    cluster.world.start(3)
    until(cluster, lambda: not health_of(cluster.cores[3]).leases.lapsed, 1_000)
    until(cluster, lambda: not awake(cluster), 10_000)
    assert len({(group.id, group.applied) for group in replicas(cluster)}) == SHARDS + 1


def test_a_node_that_returns_gets_its_leaderships_back_from_resting_nodes() -> None:
    cluster = idle_cluster()
    before = [group.leader for group in replicas(cluster)]
    cluster.world.crash(3)
    wait(cluster, 3_000)
    cluster.world.start(3)
    until(cluster, lambda: [group.leader for group in replicas(cluster)] == before, PEER_STABLE_MS + 2_000)


def test_a_follower_that_missed_the_last_entry_keeps_its_group_awake() -> None:
    cluster = idle_cluster()
    client = client_of(cluster, 1)
    declare(cluster, client, "q", durable=True)
    record = cluster.cores[1].metadata.topology.queue("/", "q")
    assert record is not None
    leader = replica_at(cluster.cores[1], record.group)
    late = next(node for node in (2, 3) if node != leader.leader)
    until(cluster, lambda: not awake(cluster), 5_000)
    cluster.world.cut(leader.leader, late)
    assert publish(cluster, client, "q", ms=700) == [True]
    assert record.group in awake(cluster)
    cluster.world.heal()
    until(cluster, lambda: replica_at(cluster.cores[late], record.group).applied == leader.applied, 500)


def test_lost_late_and_doubled_beats_depose_no_leader() -> None:
    cluster = idle_cluster()
    before = terms(cluster)
    for pair in cluster.world.rules:
        cluster.world.rules[pair] = LinkRules(delay_ms=(0, 200), loss=15, double=20, is_ordered=False)
    wait(cluster, 60_000)
    assert terms(cluster) == before


def test_groups_with_a_node_of_an_older_release_keep_their_heartbeats() -> None:
    def drop_beats(sim: SimNode, envelope: Envelope) -> None:
        if 3 in (sim.id, envelope.sender):
            envelope.peer_messages = [each for each in envelope.peer_messages if type(each) is not Beat]

    cluster = idle_cluster()
    before = terms(cluster)
    cluster.world.on_receive.append(drop_beats)
    wait(cluster, 10_000)
    assert terms(cluster) == before
    assert not any(group.is_quiescent for group in replicas(cluster))


@pytest.mark.each_choice
@pytest.mark.parametrize("flags", [{"durable": True}, {"exclusive": True}], ids=["replicated", "exclusive"])
@pytest.mark.parametrize("ttl_ms", [6_120, 6_370])
def test_a_message_expires_on_time_in_an_idle_cluster(flags: dict[str, bool], ttl_ms: int) -> None:
    cluster = idle_cluster()
    client = client_of(cluster, 2)
    declare(cluster, client, "dead", durable=True)
    arguments = {"x-message-ttl": ttl_ms, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
    declare(cluster, client, "q", arguments, **flags)
    client.amqp.consume(1, "dead")
    step(cluster, client, 200)
    assert publish(cluster, client, "q", ms=ttl_ms - 2_500) == [True]
    assert not awake(cluster)
    step(cluster, client, 2_490)
    assert not any(isinstance(event, Received) for event in client.events)
    step(cluster, client, 3 * TICK_MS)
    assert any(isinstance(event, Received) for event in client.events)


def test_quiescent_groups_change_their_members() -> None:
    cluster = idle_cluster()
    membership_of(cluster.cores[2]).requests.submit(lambda roster: set_replicas(roster, 1), lambda _: None)
    until(cluster, lambda: roster_at(cluster.cores[2]).voter_count == 1, 300)
    until(cluster, lambda: cluster.is_placed() and not awake(cluster), 30_000)
