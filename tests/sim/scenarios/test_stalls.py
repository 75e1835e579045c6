"""Nodes that answer their peers but make little or no progress, with the product's own times."""

from functools import partial

import pytest

from cluster.membership.roster_changes import set_replicas
from cluster.replication.envelope import Health
from tests.amqp_client import Received
from tests.management.advice import command_in
from tests.node.parts import groups_of, handles_of, health_of, host_of, membership_of
from tests.sim.cluster import SimCluster
from tests.sim.scenarios.starving import starve, unwatched, watch, with_queue
from tests.sim.steps import client_of, close_reason, declare, leaders, publish, step, until, wait
from tests.sim.world import LinkRules

QUICK = (0, 5)
LONG = pytest.mark.long


def terms(cluster: SimCluster) -> list[int]:
    return [handle.term for handle in handles_of(cluster.cores[1]).values()]


def share_processor(cluster: SimCluster, *percents: int) -> None:
    """From now on, n1 uses the processor and waits for it for these shares of the time."""
    world = cluster.world
    begun_ms = world.now_ms
    health_of(cluster.cores[1]).stalls._processor_ms = lambda: tuple(
        (world.now_ms - begun_ms) * each // 100 for each in percents
    )


def test_leader_with_stalled_disk_stands_aside_and_comes_back() -> None:
    watched = watch(4)
    cluster = watched.cluster
    clients, sick = with_queue(cluster)
    others = [node for node in clients if node != sick]
    cluster.world.stall_disk(sick)
    assert publish(cluster, clients[others[0]], "q", ms=3_500) == [True]
    assert sick not in leaders(cluster)
    assert clients[sick].is_open, "a short stall costs no connection"

    with watched.advice_of("slow_disk", sick) as own, watched.advice_of("peer_slow_disk", others[0]) as text:
        assert f"the disk of n{sick} is slow or stalled" in text
        assert "repair the disk" in own
        watched.run(10_000)
        assert [code for code, _ in close_reason(clients[sick])] == [320]
        assert watched.status(sick).unready_reason() == "has a stalled disk"
        assert sick not in leaders(cluster)
        for node in others:
            assert publish(cluster, clients[node], "q") == [True]
            assert list(watched.alarms(node)) == ["peer_slow_disk"]
            assert watched.status(node).status().failures_tolerated == 0
        cluster.world.stall_disk(sick, is_stalled=False)

    watched.run_until(lambda: sick in leaders(cluster) and watched.status(sick).unready_reason() is None)
    assert publish(cluster, client_of(cluster, sick), "q") == [True]
    assert watched.first.status().failures_tolerated == 1
    assert watched.seen_alarms == {"slow_disk", "peer_slow_disk"}


def test_leader_that_cannot_transfer_steps_down() -> None:
    """It has a change of members in its log, which it never applies."""
    cluster = unwatched(4)
    clients, sick = with_queue(cluster)
    cluster.world.stall_disk(sick)
    for group in groups_of(cluster.cores[sick]).values():
        if group.raft.leadership is not None:
            group.raft.leadership.pending_change_index = group.raft.last_index + 1
    assert publish(cluster, clients[sick % 4 + 1], "q", ms=6_000) == [True]


def test_follower_with_stalled_disk_gives_up_its_messages_and_piles_up_nothing() -> None:
    watched = watch(3)
    cluster = watched.cluster
    clients, leader = with_queue(cluster)
    sick = leader % 3 + 1
    clients[sick].amqp.consume(1, "q")
    step(cluster, clients[sick])
    cluster.world.stall_disk(sick)
    for _ in range(10):  # more turns than its stream may have in flight
        publish(cluster, clients[sick], "q", ms=20)
    assert publish(cluster, clients[leader], "q") == [True]
    clients[leader].amqp.consume(1, "q")
    step(cluster, clients[leader], 7_000)
    assert any(isinstance(event, Received) for event in clients[leader].events)
    assert "warren drain" not in watched.alarms(leader)["peer_slow_disk"], "no node could take its replicas"
    waiting = len(host_of(cluster.cores[sick]).open.waiting)
    watched.run(5_000)
    assert len(host_of(cluster.cores[sick]).open.waiting) == waiting


def test_node_with_stalled_disk_is_drained_as_its_alarm_says() -> None:
    watched = watch(4)
    cluster = watched.cluster
    clients, sick = with_queue(cluster)
    healthy = sick % 4 + 1
    cluster.world.stall_disk(sick)
    publish(cluster, clients[healthy], "q")
    with watched.advice_of("peer_slow_disk", healthy) as text:
        membership = membership_of(cluster.cores[healthy])
        cluster.request(healthy, partial(membership.drain, names=command_in(text, "drain")))
    assert cluster.roster.has_removed(sick)
    assert publish(cluster, clients[healthy], "q") == [True]


def test_node_with_stalled_disk_gets_no_new_replica() -> None:
    cluster = unwatched(4)
    before = [placement.voters for placement in cluster.roster.placements]
    sick = next(node for node in cluster.cores if node not in before[1])
    healthy = sick % 4 + 1
    cluster.world.stall_disk(sick)
    declare(cluster, client_of(cluster, healthy), "q", durable=True)
    wait(cluster, 4_000)
    cluster.request(healthy, partial(set_replicas, replicas=4))
    wait(cluster, 3_000)
    assert cluster.roster.replicas == 4
    assert sick not in cluster.roster.placements[1].voters


def test_slow_disk_costs_its_leaderships_but_no_client() -> None:
    cluster = unwatched(3)
    clients, sick = with_queue(cluster)
    cluster.world.nodes[sick].sync_ms = (700, 700)
    assert publish(cluster, clients[sick], "q", ms=5_000) == [True]
    assert sick not in leaders(cluster)
    settled = terms(cluster)
    wait(cluster, 12_000)
    assert terms(cluster) == settled, "an idle disk is not taken for a quick one"
    assert publish(cluster, clients[sick], "q", ms=2_000) == [True]
    cluster.world.nodes[sick].sync_ms = QUICK
    until(cluster, lambda: sick in leaders(cluster))


def test_node_that_relapses_stays_aside_for_longer() -> None:
    cluster = unwatched(3)
    clients, sick = with_queue(cluster)
    world, stalls, recoveries_ms = cluster.world, health_of(cluster.cores[sick]).stalls, []
    for _ in range(2):
        world.stall_disk(sick)
        publish(cluster, clients[sick], "q", ms=3_000)
        assert Health.DEGRADED in stalls.health
        world.stall_disk(sick, is_stalled=False)
        begun_ms = world.now_ms
        until(cluster, lambda: not stalls.health)
        recoveries_ms.append(world.now_ms - begun_ms)
    assert [ms // 5_000 for ms in recoveries_ms] == [1, 2]


@pytest.mark.long
def test_load_that_starves_one_node_after_the_other_leaves_one_in_service() -> None:
    """The clients take their load to the next node. Those that they have left are quick, but stay aside ever longer."""
    cluster = unwatched(3)
    stalls = {node: health_of(core).stalls for node, core in cluster.cores.items()}
    most_stalled = 0
    for node in [1, 2, 3] * 3:
        is_on = starve(cluster, [node], stop_ms=1_500)
        wait(cluster, 10_000)
        is_on.clear()
        most_stalled = max(most_stalled, sum([Health.STALLED in each.health for each in stalls.values()]))
    assert most_stalled == 2


def test_sessions_of_a_stalled_node_end_once_in_each_group() -> None:
    """Its gateway needs no disk, and begins a new epoch at once."""
    cluster = unwatched(4)
    ended = []
    sick = cluster.gateways(1)[0]
    cluster.world.on_turn.append(lambda _, turn: ended.extend(turn.expired_sessions))
    cluster.world.stall_disk(sick)
    declare(cluster, client_of(cluster, sick % 4 + 1), "q", durable=True)
    wait(cluster, 10_000)
    assert ended.count((1, sick, "it is stalled")) == 1


@pytest.mark.each_choice
@pytest.mark.parametrize(
    ("nodes", "slow"),
    [pytest.param(1, 1, marks=pytest.mark.long), (3, 2), (3, 3), pytest.param(5, 5, marks=LONG)],
)
@pytest.mark.parametrize("sync_ms", [(400, 1_500), None])
def test_nothing_flaps_if_no_majority_is_quicker(
    nodes: int, slow: int, sync_ms: tuple[int, int] | None
) -> None:
    """The disks are slow or stalled, and do not come back at quite the same time."""
    watched = watch(nodes)
    cluster = watched.cluster
    clients, _ = with_queue(cluster)
    world, before = cluster.world, terms(cluster)
    for node in range(1, slow + 1):
        world.nodes[node].sync_ms = sync_ms or QUICK
        world.stall_disk(node, is_stalled=sync_ms is None)
    publish(cluster, clients[1], "q")
    with watched.advice_of("slow_disk", 1) as text:
        assert "it stays in service" in text
        watched.run(2_000)
        assert watched.status(1).unready_reason() == (None if sync_ms else "has a stalled disk")
        for node in range(1, slow + 1):
            world.nodes[node].sync_ms = QUICK
            world.stall_disk(node, is_stalled=False)
            watched.run(700)
    assert terms(cluster) == before
    assert [publish(cluster, client, "q") for client in clients.values()] == [[True]] * nodes


@pytest.mark.long
@pytest.mark.parametrize("stop_ms", [1_500, 6_000])
def test_starved_leader_is_named_and_holds_up_nobody(stop_ms: int) -> None:
    watched = watch(4)
    cluster = watched.cluster
    clients, sick = with_queue(cluster)
    healthy = sick % 4 + 1
    is_on = starve(cluster, [sick], stop_ms=stop_ms)
    with watched.advice_of("starved", sick) as own, watched.advice_of("peer_starved", healthy) as text:
        assert f"n{sick} is starved of processor time" in text
        assert "raise its limit of CPU" in own
        watched.run(4_000)
        assert not clients[sick].is_open
        assert watched.status(sick).unready_reason() == "is starved of processor time"
        for _ in range(8):
            assert publish(cluster, clients[healthy], "q") == [True]
            watched.run(2_000)
        is_on.clear()
    watched.run_until(lambda: sick in leaders(cluster) and watched.status(sick).unready_reason() is None)
    assert watched.seen_alarms == {"starved", "peer_starved"}


@pytest.mark.parametrize(
    ("growth_percent", "stop_ms"), [(30, 100), pytest.param(90, 200, marks=pytest.mark.long), (90, 400)]
)
def test_starved_leader_steps_down_although_its_ticks_are_rare_and_its_envelopes_old(
    growth_percent: int, stop_ms: int
) -> None:
    """Its heartbeats are just frequent enough to keep the others from an election. Its backlog grows with the time."""
    cluster = unwatched(3)
    host = host_of(cluster.cores[1])
    assert 1 in leaders(cluster)
    share_processor(cluster, 1, 99)
    starve(cluster, [1], stop_ms=stop_ms, run_ms=10)
    degraded_ms = 0
    for passed_ms in range(0, 30_000, 100):
        delay_ms = passed_ms * growth_percent // (100 - growth_percent)
        cluster.world.rules[2, 1] = cluster.world.rules[3, 1] = LinkRules((delay_ms, delay_ms))
        wait(cluster, 100)
        degraded_ms += 100 * (Health.DEGRADED in host.health.stalls.health)
        if not any(group.raft.is_leader for group in host.groups.values()):
            break
    assert 0 < degraded_ms <= 2_000


def test_nodes_that_all_starve_keep_their_clients() -> None:
    watched = watch(3)
    clients, _ = with_queue(watched.cluster)
    is_on = starve(watched.cluster, [1, 2, 3], stop_ms=2_000, run_ms=300)
    with watched.advice_of("starved", 1) as text:
        assert "it stays in service" in text
        is_on.clear()
    assert all(client.is_open for client in clients.values())
    assert watched.seen_alarms == {"starved", "peer_starved"}


@pytest.mark.parametrize(("used_percent", "is_stalled"), [(10, True), (95, False)])
def test_backlog_for_lack_of_processor_time_is_no_partition(used_percent: int, is_stalled: bool) -> None:
    """The node never pauses, but reads the envelopes of one peer late. It yields only if it is kept from running."""
    watched = watch(3)
    world, stalls = watched.cluster.world, health_of(watched.cluster.cores[1]).stalls
    share_processor(watched.cluster, used_percent, 100 - used_percent)
    for delay_ms in range(500, 4_001, 500):
        world.rules[2, 1] = LinkRules((delay_ms, delay_ms))
        watched.run(1_500)
    watched.run(4_000)
    assert (Health.STALLED in stalls.health) is is_stalled
    assert "n1 is starved" in watched.alarms(3)["peer_starved"]
    assert ("limit of CPU" in watched.alarms(1)["starved"]) is is_stalled, "beyond one core, that cannot help"
    assert watched.seen_alarms == {"starved", "peer_starved"}


def test_node_that_is_busy_is_not_starved() -> None:
    cluster = unwatched(3)
    stalls = health_of(cluster.cores[1]).stalls
    share_processor(cluster, 50, 0)
    starve(cluster, [1], stop_ms=700)
    wait(cluster, 6_000)
    assert stalls.health == Health(0)
