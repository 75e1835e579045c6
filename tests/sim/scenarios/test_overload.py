"""Busy is not cut off: nodes that are all slow keep their clients, with the product's own times."""

import random

import pytest

from cluster.cluster_time import TICK_MS
from cluster.membership.overload import EXTRA_GRACE_PERIODS_MAX
from cluster.membership.stall_detector import StallDetector
from cluster.replication.envelope import Health
from cluster.timeouts import SESSION_GRACE_MS
from node.session.interfaces import Write
from tests.amqp_client import Confirmed
from tests.node.parts import health_of, host_of
from tests.sim.faults.slowness import Slowness
from tests.sim.scenarios.starving import starve, unwatched, watch, with_queue
from tests.sim.steps import close_reason, flags, publish, step, wait


@pytest.mark.parametrize(
    ("pause_ms", "has_lost_one"),
    [
        pytest.param(900, False, marks=pytest.mark.long),
        pytest.param(2_500, False, marks=pytest.mark.long),
        (2_500, True),
        (7_000, False),
    ],
)
def test_equally_slow_nodes_close_nobody(pause_ms: int, has_lost_one: bool) -> None:
    cluster = watch(3).cluster
    clients, leader = with_queue(cluster)
    for client in clients.values():
        client.amqp.consume(1, "q")
        step(cluster, client)
    slowness = Slowness(cluster.world, random.Random(pause_ms), clients, pause_ms)
    if has_lost_one:
        cluster.crash(leader)
        del clients[leader]
    for number in range(8):
        for node, client in clients.items():
            client.amqp.publish(1, "", "q", b"x")
            client.amqp.declare(1, f"q{node}.{number}", durable=True)
            client.flush()
        cluster.world.run(until_ms=cluster.world.now_ms + 5_000)
    slowness.stop()
    wait(cluster, 6_000)
    assert [close_reason(client) for client in clients.values()] == [[]] * len(clients)
    confirms = [e for client in clients.values() for e in client.events if isinstance(e, Confirmed) and e.ok]
    delivered = [flag for client in clients.values() for flag in flags(client)]
    assert sum(len(each.seqs) for each in confirms) == len(delivered) == 8 * len(clients)
    assert has_lost_one or not any(delivered)


def test_nodes_on_equally_slow_disks_close_nobody_when_others_join() -> None:
    """While the metadata changes, its lease waits for several writes in a row."""
    cluster = unwatched(3)
    clients, _ = with_queue(cluster)
    for name in ("n4", "n5", "n6"):
        cluster.join(name)
    for number in range(15):
        for sim in cluster.world.nodes.values():
            sim.sync_ms = (2_000, 4_000)
        for node, client in clients.items():
            client.amqp.publish(1, "", "q", b"x")
            client.amqp.declare(1, f"q{node}.{number}", durable=True)
            client.flush()
        cluster.world.run(until_ms=cluster.world.now_ms + 2_000)
        assert [close_reason(client) for client in clients.values()] == [[]] * 3


@pytest.mark.parametrize(("quick_s", "is_stalled"), [(1, False), (5, True)])
def test_quick_moments_of_slow_peers_do_not_add_up_to_a_stall(quick_s: int, is_stalled: bool) -> None:
    """The node has a tenth of a core and lags by 2 s. So do its peers, but for `quick_s` in every 10 s."""
    now_ms = 0
    stalls = StallDetector(
        SESSION_GRACE_MS,
        usual_ms=lambda: 400 if now_ms % 10_000 < quick_s * 1_000 else 2_000,
        processor_ms=lambda: (now_ms // 10, now_ms * 9 // 10),
    )
    for now_ms in range(0, 60_000, TICK_MS):
        stalls.tick(now_ms, written=0, durable=0, backlog_ms=2_000, is_behind=False)
    assert (Health.STALLED in stalls.health) is is_stalled


def test_node_that_is_cut_off_from_slow_nodes_still_sends_its_clients_away() -> None:
    cluster = unwatched(3)
    world, (clients, _) = cluster.world, with_queue(cluster)
    Slowness(world, random.Random(1), clients, 900)
    wait(cluster, 3_000)
    world.isolate(3)
    wait(cluster, 3 * SESSION_GRACE_MS)
    assert [client.is_open for client in clients.values()] == [True, True, False]


def test_only_a_slow_majority_gains_time_and_only_while_it_is_slow() -> None:
    cluster = unwatched(3)
    overloads = [health_of(core).overload for core in cluster.cores.values()]
    one = starve(cluster, [1], stop_ms=700)
    wait(cluster, 3_000)
    assert not any(each.extra_grace_ms or each.is_busy for each in overloads)
    two = starve(cluster, [2], stop_ms=700)
    wait(cluster, 3_000)
    assert all(0 < each.extra_grace_ms <= EXTRA_GRACE_PERIODS_MAX * SESSION_GRACE_MS for each in overloads)
    one.clear()
    two.clear()
    wait(cluster, 12_000)
    assert not any(each.extra_grace_ms or each.is_busy for each in overloads)


@pytest.mark.each_choice
@pytest.mark.parametrize("way", ["pauses", "applies late"])
@pytest.mark.parametrize(("peers_percent", "is_stalled"), [(10, False), (90, True)])
def test_starved_node_yields_only_to_nodes_that_get_more(
    way: str, peers_percent: int, is_stalled: bool
) -> None:
    """The peers are punctual either way."""
    cluster = unwatched(3)
    world, begun_ms = cluster.world, cluster.world.now_ms
    stalls = {node: health_of(core).stalls for node, core in cluster.cores.items()}
    for node, percent in {1: 10, 2: peers_percent, 3: peers_percent}.items():
        stalls[node]._processor_ms = lambda used=percent: tuple(
            (world.now_ms - begun_ms) * each // 100 for each in (used, 100 - used)
        )
    wait(cluster, 2_000)
    if way == "pauses":
        starve(cluster, [1], stop_ms=1_500)
    else:
        world.on_step.append(lambda: setattr(host_of(cluster.cores[1]).budget, "is_behind", True))
    wait(cluster, 8_000)
    assert (Health.STALLED in stalls[1].health) is is_stalled


@pytest.mark.parametrize(("paused", "is_kept"), [([1, 2, 3], True), ([3], False)])
def test_delivery_that_a_long_pause_has_overtaken_waits_for_the_lease(
    paused: list[int], is_kept: bool
) -> None:
    cluster = unwatched(3)
    clients, _ = with_queue(cluster)
    world, consumer, unsent = cluster.world, clients[3], []
    consumer.amqp.consume(1, "q")
    step(cluster, consumer)

    def keep_unsent(sim, turn) -> None:
        if sim.id == 3:
            unsent.extend(turn.outputs)
            turn.outputs = []

    world.on_flush.append(keep_unsent)
    publish(cluster, clients[1], "q")
    world.on_flush.pop()
    assert [type(each) for each in unsent] == [Write]
    starve(cluster, paused, stop_ms=7_000).clear()
    world.run(until_ms=world.now_ms + 6_999)
    assert cluster.cores[3].revoke_stale(unsent, world.now_ms) == []
    wait(cluster, 3_000)
    assert flags(consumer) == ([False] if is_kept else [])
    assert [code for code, _ in close_reason(consumer)] == ([] if is_kept else [320])
