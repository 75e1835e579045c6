"""Whole nodes that are alive but do not all reach each other, with the product's own times."""

from functools import partial

import pytest

from cluster.membership import leader_balancer
from cluster.membership.availability import Readiness
from cluster.replication.envelope import Health, HealthReport
from node.session.frontend import CUT_OFF_TEXT
from tests.amqp_client import ConnectionReady
from tests.management.simulated_status import status_of
from tests.node.parts import handles_of, health_of, host_of, replica_at, transients_of
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.faults.scripted import cut
from tests.sim.steps import (
    FULL,
    client_of,
    close_reason,
    declare,
    flags,
    leaders,
    publish,
    started,
    step,
    until,
    wait,
)
from tests.sweeps import sweep


def alarms(cluster: SimCluster, node: int) -> list[str]:
    return [alarm.name for alarm in status_of(cluster, node, {}).alarms()]


@pytest.mark.parametrize("way", sweep(["both", "in", "out"], sample=["in", "out"]))
def test_node_that_is_cut_off_sends_its_clients_away_and_comes_back(way):
    cluster = started()
    client = client_of(cluster, 1)
    declare(cluster, client, "q", durable=True)
    for other in (2, 3):
        if way != "in":
            cluster.world.cut(1, other)
        if way != "out":
            cluster.world.cut(other, 1)
    assert publish(cluster, client, "q", ms=3_500) == []
    assert close_reason(client) == [], "a short break costs no connection"
    wait(cluster, 2_000)
    assert close_reason(client) == [(320, f"CONNECTION_FORCED - {CUT_OFF_TEXT}")]
    assert status_of(cluster, 1, {}).unready_reason() == "has no majority: it does not reach n2, n3"
    assert alarms(cluster, 1) == ["no_majority"]
    assert [status_of(cluster, node, {}).unready_reason() for node in (2, 3)] == [None, None]
    late = SimClient(cluster, 1)
    wait(cluster, 20)
    assert (late.is_open, late.events) == (False, [])

    cluster.world.heal()
    wait(cluster, 3_000)
    assert status_of(cluster, 1, {}).unready_reason() is None
    assert publish(cluster, client_of(cluster, 1), "q") == [True]


def test_cold_start_works_however_long_the_first_node_is_alone():
    cluster = SimCluster(1)
    cluster.crash(2)
    cluster.crash(3)
    wait(cluster, 8_000)
    assert health_of(cluster.cores[1]).availability.readiness is Readiness.NO_MAJORITY
    cluster.world.start(3)
    wait(cluster, 2_000)
    client = SimClient(cluster, 1)
    wait(cluster, 100)
    assert isinstance(client.events[-1], ConnectionReady)


def test_pause_of_all_nodes_costs_no_connection():
    cluster = started()
    client = client_of(cluster, 1)
    declare(cluster, client, "q", durable=True)
    client.amqp.consume(1, "q")
    step(cluster, client)
    for node in cluster.cores:
        cluster.world.pause(node)
    wait(cluster, 20_000)
    for node in cluster.cores:
        cluster.world.resume(node)
    wait(cluster, 2_000)
    assert publish(cluster, client, "q") == [True]
    assert flags(client) == [False]


@pytest.mark.parametrize("way", sweep(["both", "one", "refused"], sample=["one", "refused"]))
def test_single_broken_link_is_an_alarm_everywhere_and_stalls_no_queue(way, monkeypatch):
    monkeypatch.setattr(leader_balancer, "TRANSFER_BACKOFF_MS", 2_000)
    cluster = started()
    clients = [client_of(cluster, node) for node in cluster.cores]
    for number, client in enumerate(clients):
        declare(cluster, client, f"q{number}", durable=True)
        client.amqp.consume(1, f"q{(number + 1) % 3}" if number == 2 else f"q{number}")
        step(cluster, client, 50)
    assert leaders(cluster) == {1, 2, 3}
    cluster.world.cut(1, 2)
    if way != "one":
        cluster.world.cut(2, 1)
    if way == "refused":
        cluster.world.break_link(1, 2)
        wait(cluster, 10)
        cluster.cores[1].peer_down(2, refused=True)
        cluster.cores[2].peer_down(1, refused=True)
    wait(cluster, 6_000)
    assert [publish(cluster, client, f"q{n}") for client in clients for n in range(3)] == [[True]] * 9
    wait(cluster, 3_000)
    assert leaders(cluster) == {3}, "no group is handed back"
    assert [alarms(cluster, node) for node in cluster.cores] == [["partition"]] * 3
    assert "n1 and n2" in status_of(cluster, 3, {}).alarms()[0].text
    assert [client.is_open for client in clients] == [True] * 3
    assert status_of(cluster, 3, {}).status().failures_tolerated == 0

    cluster.world.heal()
    until(cluster, lambda: leaders(cluster) == {1, 2, 3}, 10_000)
    assert [alarms(cluster, node) for node in cluster.cores] == [[]] * 3


def test_end_of_a_broken_link_that_leads_for_a_moment_ends_no_session_of_the_other_end():
    cluster = started()
    clients = [client_of(cluster, node) for node in (1, 2)]
    for client in clients:
        declare(cluster, client, "q", durable=True)
        client.amqp.consume(1, "q")
        step(cluster, client, 50)
    cut(cluster, (1, 2))
    wait(cluster, 8_000)
    host_of(cluster.cores[3]).balancer.transfer_leadership()
    wait(cluster, 6_000)
    assert leaders(cluster) == {3}
    assert [close_reason(client) for client in clients] == [[], []]


def test_node_that_dies_in_silence_is_no_partition():
    cluster = started()
    cluster.world.pause(2)
    for _ in range(60):
        wait(cluster, 100)
        assert not health_of(cluster.cores[1]).detector.broken
        assert not health_of(cluster.cores[3]).detector.broken


def test_node_that_reaches_a_majority_but_no_voter_of_a_shard_sends_its_clients_away():
    cluster = started(nodes=7, shards=1)
    until(cluster, lambda: cluster.roster.added_shards and cluster.is_placed())
    metadata, *shards = (handle.configuration.voters for handle in handles_of(cluster.cores[1]).values())
    # Node 1 keeps a majority of the metadata's voters.
    shard = next(each for each in shards if 1 not in each and len(set(metadata) - set(each)) >= 3)
    client = client_of(cluster, 1)
    cut(cluster, *[(1, voter) for voter in shard])
    until(cluster, lambda: close_reason(client), 12_000)
    assert [code for code, _ in close_reason(client)] == [320]
    cut_off = [n for n, core in cluster.cores.items() if health_of(core).availability.readiness.is_cut_off]
    assert cut_off == [1]


def test_five_nodes_with_three_replicas_survive_one_failure_and_serve_the_rest_after_two():
    cluster = started(nodes=5, shards=5)
    availability = health_of(cluster.cores[1]).availability
    assert availability.failures_tolerated() == 1
    cluster.crash(4)
    wait(cluster, 1_000)
    assert availability.failures_tolerated() == 0
    cluster.crash(5)
    wait(cluster, 15_000)
    assert [health_of(cluster.cores[n]).availability.readiness for n in (1, 2, 3)] == [Readiness.SERVING] * 3


def test_node_may_stop_only_while_the_others_have_a_majority_without_it():
    cluster = started()
    status = status_of(cluster, 1, {})
    assert status.unstoppable_reason() is None
    cluster.crash(2)
    wait(cluster, 100)
    assert status.unstoppable_reason() == "4 of 4 groups would have no majority without this node: n2 is away"
    cluster.resync(cluster.world.nodes[2])
    cluster.world.nodes[2].sync_ms = (2_000, 2_000)
    cluster.world.start(2)
    wait(cluster, 500)
    assert status.unstoppable_reason().endswith("n2 recovers its data")
    cluster.world.nodes[2].sync_ms = (0, 5)
    wait(cluster, 5_000)
    assert status.unstoppable_reason() is None
    cluster.crash(2)
    cluster.crash(3)
    wait(cluster, 100)
    assert status.unstoppable_reason() is None, "to wait would help nobody"


def test_node_that_is_too_full_to_catch_up_counts_for_no_majority():
    cluster = started()
    client = client_of(cluster, 1)
    declare(cluster, client, "q", durable=True)
    cluster.crash(3)
    for _ in range(3):
        client.amqp.publish(1, "", "q", bytes(100_000))
    step(cluster, client, 2_000)
    cluster.world.nodes[3].disk.is_full = True
    cluster.world.start(3)
    wait(cluster, 7_000)
    assert status_of(cluster, 2, {}).unstoppable_reason().endswith("n3 recovers its data")
    assert health_of(cluster.cores[3]).availability.readiness.is_cut_off
    cluster.world.nodes[3].disk.is_full = False
    wait(cluster, 3_000)
    assert status_of(cluster, 2, {}).unstoppable_reason() is None


@pytest.mark.each_choice
@pytest.mark.parametrize("is_link_broken", [False, True])
@pytest.mark.parametrize(
    ("shortage", "reason", "alarm"),
    [
        (Health.LOW_ON_DISK, "low on disk", "peer_disk"),
        (Health.LOW_ON_MEMORY, "low on memory", "peer_memory"),
    ],
)
def test_shortage_of_one_node_blocks_the_publishers_of_all(shortage, reason, alarm, is_link_broken):
    cluster = started()
    client = client_of(cluster, 1)
    declare(cluster, client, "q", durable=True)
    if is_link_broken:
        cut(cluster, (1, 2))
        wait(cluster, 6_000)
    health_of(cluster.cores[2]).set_shortage(shortage)
    wait(cluster, 200)
    publish(cluster, client, "q")
    assert cluster.cores[1].frontend._context.pressure.shortage == f"{reason} on node n2"
    assert alarm in alarms(cluster, 1)
    assert publish(cluster, client, "q") == []
    health_of(cluster.cores[2]).set_shortage(Health(0))
    assert publish(cluster, client, "q") == [True, True]


def test_late_report_does_not_end_a_shortage():
    cluster, received = started(), []
    cluster.world.on_receive.append(lambda sim, envelope: received.append((sim.id, envelope)))
    wait(cluster, 1_000)
    late = next(
        envelope
        for node, envelope in received
        if (envelope.sender, node) == (2, 1) and HealthReport in map(type, envelope.peer_messages)
    )
    health_of(cluster.cores[2]).set_shortage(Health.LOW_ON_DISK)
    wait(cluster, 1_000)
    cluster.cores[1].receive(late)
    assert health_of(cluster.cores[1]).detector.shortages() == {2: Health.LOW_ON_DISK}


def test_shortage_ends_with_its_node():
    cluster = started()
    health_of(cluster.cores[2]).set_shortage(Health.LOW_ON_DISK)
    wait(cluster, 200)
    cluster.crash(2)
    wait(cluster, 200)
    assert health_of(cluster.cores[1]).detector.shortages() == {}


@pytest.mark.parametrize("way", ["direct", "lossy", "relayed"])
def test_full_exclusive_queue_refuses_a_publisher_on_another_node(way):
    cluster = started()
    owner, other = client_of(cluster, 1), client_of(cluster, 2)
    declare(cluster, owner, "own", FULL, exclusive=True)
    if way == "relayed":
        cut(cluster, (1, 2))
        wait(cluster, 6_000)
    if way == "lossy":
        cluster.world.cut(1, 2)
        cluster.world.after(500, cluster.world.heal)
    assert publish(cluster, other, "own", 3, ms=2_000) == [True, False, False]
    assert publish(cluster, other, "own") == [False]
    owner.amqp.purge(1, "own")
    step(cluster, owner)
    assert publish(cluster, other, "own") == [True]


def test_message_for_an_exclusive_queue_of_a_dead_node_is_confirmed_once_the_queue_is_gone():
    cluster = started()
    owner, other = client_of(cluster, 1), client_of(cluster, 2)
    declare(cluster, owner, "own", exclusive=True)
    cluster.world.pause(1)
    assert publish(cluster, other, "own", ms=7_000) == [True]
    assert cluster.cores[2].metadata.topology.queue("/", "own") is None


@pytest.mark.parametrize("is_leader", [pytest.param(False, marks=pytest.mark.long), True])
def test_message_for_an_exclusive_queue_of_a_deaf_node_is_confirmed_once_the_queue_is_gone(is_leader):
    cluster = started()
    deaf, node = sorted(cluster.cores, key=lambda each: cluster.replicas(0)[each].leads != is_leader)[:2]
    owner, other = client_of(cluster, deaf), client_of(cluster, node)
    declare(cluster, owner, "own", exclusive=True)
    cluster.world.isolate(deaf, is_mute=False)
    assert publish(cluster, other, "own", ms=18_000) == [True]
    assert (owner.is_open, cluster.cores[node].metadata.topology.queue("/", "own")) == (False, None)


def test_message_for_an_exclusive_queue_of_a_dead_node_waits_for_a_metadata_that_is_late():
    cluster = started()
    owner, other = client_of(cluster, 1), client_of(cluster, 2)
    declare(cluster, owner, "own", exclusive=True)
    assert publish(cluster, other, "own") == [True]
    for node in (2, 3):
        cluster.world.stall_disk(node)
        cluster.world.after(11_000, partial(cluster.world.stall_disk, node, is_stalled=False))
    cluster.world.pause(1)
    assert publish(cluster, other, "own", ms=15_000) == [True]


def test_exclusive_queue_of_a_node_that_restarts_behind_a_broken_link_gets_its_messages():
    cluster = started()
    owner, other = client_of(cluster, 1), client_of(cluster, 2)
    declare(cluster, owner, "old", exclusive=True)
    assert publish(cluster, other, "old") == [True]
    cut(cluster, (1, 2))
    cluster.crash(1)
    cluster.world.start(1)
    wait(cluster, 7_000)
    owner = client_of(cluster, 1)
    declare(cluster, owner, "new", exclusive=True)
    owner.amqp.consume(1, "new")
    step(cluster, owner)
    assert publish(cluster, other, "new", 3) == [True] * 3
    assert len(flags(owner)) == 3


def test_message_for_an_exclusive_queue_out_of_reach_is_refused():
    """The owner lives, and no node can relay: its release does not know how."""
    cluster = started()
    owner, other = client_of(cluster, 1), client_of(cluster, 2)
    declare(cluster, owner, "own", exclusive=True)
    transients_of(cluster.cores[3]).receive_batch = lambda node, batch: None
    cut(cluster, (1, 2))
    assert publish(cluster, other, "own", ms=12_000) == [False]
    assert owner.is_open


@pytest.mark.each_choice
@pytest.mark.parametrize("away", ["paused", "cut off"])
@pytest.mark.parametrize("takes", ["consume", "get"])
def test_returning_node_does_not_deliver_what_others_have_delivered(away, takes):
    cluster = started()
    world = cluster.world
    one, slow = client_of(cluster, 1), client_of(cluster, 3)
    declare(cluster, one, "q", durable=True)
    assert publish(cluster, one, "q") == [True]
    slow.amqp.consume(1, "q") if takes == "consume" else slow.amqp.get(1, "q")
    slow.flush()
    record = cluster.cores[1].metadata.topology.queue("/", "q")
    raft = replica_at(cluster.cores[1], record.group).raft
    before = raft.last_index
    while raft.last_index == before:
        world.run(steps=1)
    world.pause(3) if away == "paused" else cut(cluster, (1, 3), (2, 3))
    while not cluster.cores[1].queues[record.group].counts(record.uid)[1]:
        world.run(steps=1)
    assert flags(slow) == []
    one.amqp.consume(1, "q")
    step(cluster, one, 7_000)
    assert flags(one) == [True]
    world.heal()
    world.resume(3)
    wait(cluster, 3_000)
    assert flags(slow) == []
    assert [code for code, _ in close_reason(slow)] == [320]


def test_ack_that_is_read_first_after_a_pause_lets_no_message_ahead_go_out():
    cluster = started()
    world = cluster.world
    one, slow = client_of(cluster, 1), client_of(cluster, 3)
    declare(cluster, one, "q", durable=True)
    publish(cluster, one, "q", 100)
    slow.amqp.qos(1, 1)
    slow.amqp.consume(1, "q")
    step(cluster, slow, 50)
    (consumer,) = cluster.cores[3].frontend._context.consumers.by_id.values()
    while not consumer.read_ahead.count:
        slow.amqp.ack(1, len(flags(slow)))
        step(cluster, slow, 30)
    world.pause(3)
    count = len(flags(slow))
    slow.amqp.ack(1, count)
    slow.flush()
    wait(cluster, 7_000)
    world.nodes[3].inbox[:] = [each for each in world.nodes[3].inbox if "SimSocket" in each.__qualname__]
    world.resume(3)
    wait(cluster, 3_000)
    assert len(flags(slow)) == count
    assert [code for code, _ in close_reason(slow)] == [320]
