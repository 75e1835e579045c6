"""Delivery rates in true time: on an otherwise idle cluster, and after its clocks were set."""

import pytest

from cluster.cluster_time import SKEW_TOLERANCE_MS
from tests.amqp_client import Received
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.scenarios.clusters import formed
from tests.sim.scenarios.moving import begin, holders
from tests.sim.steps import client_of, declare, publish, record_of, step, wait
from tests.sweeps import sweep

HOUR = 3_600_000


def filled(cluster: SimCluster, rate: str, **flags: bool) -> SimClient:
    client = client_of(cluster, 1)
    declare(cluster, client, "q", {"x-delivery-rate": rate}, **flags)
    assert publish(cluster, client, "q", 700) == [True] * 700
    return client


def received_in(cluster: SimCluster, client: SimClient, ms: int) -> int:
    client.events.clear()
    step(cluster, client, ms)
    return sum(isinstance(event, Received) for event in client.events)


def steadily_received_in(cluster: SimCluster, client: SimClient, ms: int) -> int:
    """After the first burst. The client sends nothing, so only timers make entries."""
    client.amqp.consume(1, "q", "c")
    step(cluster, client, 1_200)
    return received_in(cluster, client, ms)


@pytest.mark.each_choice
@pytest.mark.parametrize("flag", ["durable", "exclusive"])
@pytest.mark.parametrize(("rate", "ms", "count"), [("100/s", 3_000, 300), ("6/m", 49_000, 5)])
def test_timers_keep_the_rate_of_an_idle_cluster(flag: str, rate: str, ms: int, count: int) -> None:
    cluster = formed(shards=1)
    client = filled(cluster, rate, **{flag: True})
    assert steadily_received_in(cluster, client, ms) == pytest.approx(count, rel=0.02)


@pytest.mark.each_choice
@pytest.mark.parametrize(("nodes", "flag"), [(1, "durable"), (3, "durable"), (3, "exclusive")])
@pytest.mark.parametrize("jump_ms", [HOUR, -HOUR])
def test_rate_holds_while_all_nodes_follow_clocks_that_were_set(nodes: int, flag: str, jump_ms: int) -> None:
    cluster = formed(nodes, shards=1)
    client = filled(cluster, "100/s", **{flag: True})
    for sim in cluster.world.nodes.values():
        sim.wall_ms = jump_ms
    assert 385 <= steadily_received_in(cluster, client, 4_000) <= 415


@pytest.mark.parametrize("jump_ms", [HOUR, pytest.param(-HOUR, marks=pytest.mark.long)])
def test_rate_holds_after_all_nodes_restart_with_other_clocks(jump_ms: int) -> None:
    cluster = formed(shards=1)
    filled(cluster, "100/s", durable=True)
    for sim in cluster.world.nodes.values():
        cluster.crash(sim.id)
        sim.wall_ms = jump_ms
    for node in cluster.world.nodes:
        cluster.world.start(node)
    wait(cluster, 2_000)
    assert 385 <= steadily_received_in(cluster, client_of(cluster, 1), 4_000) <= 405


@pytest.mark.parametrize("error_ms", sweep([HOUR, -HOUR, SKEW_TOLERANCE_MS], sample=[HOUR]))
def test_rate_holds_under_a_leader_with_a_wrong_clock(error_ms: int) -> None:
    (leader,) = [node for node, each in formed(shards=1).replicas(1).items() if each.leads]
    cluster = formed(shards=1, walls_ms={1: 0, 2: 0, 3: 0} | {leader: error_ms})
    assert cluster.replicas(1)[leader].leads
    assert 390 <= steadily_received_in(cluster, filled(cluster, "100/s", durable=True), 4_000) <= 410


@pytest.mark.parametrize("is_source_ahead", [True, pytest.param(False, marks=pytest.mark.long)])
def test_rate_holds_through_a_move_between_shards_whose_times_differ(is_source_ahead: bool) -> None:
    cluster = formed(shards=2)
    client, source = filled(cluster, "100/s", durable=True), record_of(cluster).group
    for each in cluster.replicas(source if is_source_ahead else 3 - source).values():
        each.raft.time.last_ts += HOUR
    steadily_received_in(cluster, client, 100)
    _, target = begin(cluster)
    assert 280 <= received_in(cluster, client, 3_000) <= 300 + 26
    assert holders(cluster) == {target}
