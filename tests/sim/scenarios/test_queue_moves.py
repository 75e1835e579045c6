"""Queues move between shards under traffic, and whichever node crashes at whichever step."""

from itertools import product

import pytest

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.metadata.records import MovePhase
from node.broker.queues.moves.states import MoveStates, Stage
from node.control.queue_moves.coordinator import CLAIM_MS_MAX, FOLLOWER_TAKEOVER_MS
from node.control.queue_moves.transfers import Transfer
from node.protocols.amqp091.wire import methods
from node.session.topology.moving_queues import MovingQueues
from tests.amqp_client import ChannelGone, Received
from tests.node.parts import known_leader, replica_at
from tests.sim import workloads
from tests.sim.scenarios.clusters import formed
from tests.sim.scenarios.moving import Stream, begin, holders, is_at_rest, with_queue
from tests.sim.steps import client_of, declare, record_of, step, until, wait
from tests.sweeps import sweep


@pytest.mark.parametrize(
    ("nodes", "consuming"),
    [pytest.param(3, 1, marks=pytest.mark.long), pytest.param(3, 2, marks=pytest.mark.long), (5, 5)],
    ids=["one channel", "two nodes", "relayed"],
)
def test_queue_moves_under_traffic_and_nobody_notices(nodes, consuming):
    cluster, client = with_queue(nodes)
    stream = Stream(client, client if consuming == 1 else client_of(cluster, consuming))
    for _ in range(3):
        wait(cluster, 100)
        until(cluster, lambda: not cluster.cores[1].metadata.moves.unsettled)  # the next cutover waits for it
        _, target = begin(cluster)
        wait(cluster, 500)
        assert is_at_rest(cluster) and holders(cluster) == {target} == {record_of(cluster).group}
    stream.check()
    assert sum(core.loops.moves.coordinator.moved for core in cluster.cores.values()) == 3


def test_cutover_waits_for_no_heartbeat_to_a_node_without_clients():
    cluster, _ = with_queue()
    moves = cluster.cores[1].frontend.moves
    for _ in range(3):
        begin(cluster)
        until(cluster, lambda: moves.has_work)
        until(cluster, lambda: not moves.has_work, limit_ms=150)
        wait(cluster, 500)


STEPS = ["begin", "stop", "seal", "import", "switch", "claim"]
VICTIMS = ["source", "target", "metadata"]


@pytest.mark.parametrize(
    ("after", "victim"),
    sweep(
        product(STEPS, VICTIMS),
        sample=[("begin", "metadata"), ("import", "target")],
    ),
)
def test_move_ends_by_itself_when_a_leader_crashes(after, victim):
    cluster, _ = with_queue()
    uid, source = record_of(cluster).uid, record_of(cluster).group
    gid = {"source": source, "target": source % 2 + 1, "metadata": 0}[victim]
    leader = known_leader(cluster.cores[1], gid)
    publishing, consuming = [node for node in (1, 2, 3) if node != leader]
    stream = Stream(client_of(cluster, publishing), client_of(cluster, consuming), period_ms=20)
    wait(cluster, 100)
    _, target = begin(cluster)
    reached = {
        "begin": lambda core: core.metadata.moves.active,
        "stop": lambda core: core.shards[source].state_of(MoveStates).get(uid).stage is Stage.STOPPING,
        "seal": lambda core: core.shards[source].state_of(MoveStates).get(uid).stage is Stage.SEALED,
        "import": lambda core: core.shards[target].has_queue(uid),
        "switch": lambda core: core.metadata.moves.last(uid).phase is MovePhase.SWITCHED,
        "claim": lambda core: (
            core.shards[target].has_queue(uid) and not core.shards[target].state_of(MoveStates).get(uid).nodes
        ),
    }[after]
    until(cluster, lambda: any(map(reached, cluster.cores.values())))
    cluster.crash(leader)
    wait(cluster, 1_000)
    until(
        cluster,
        lambda: not any(cluster.cores[node].frontend.moves.is_moving(uid) for node in cluster.running()),
    )
    wait(cluster, 1_500)
    stream.check()
    assert holders(cluster) == {record_of(cluster).group}
    assert after in ("begin", "stop") or record_of(cluster).group == target


@pytest.mark.parametrize("is_restarted", [False, True])
def test_consumer_whose_node_dies_during_the_move_gets_no_messages(is_restarted):
    cluster, _ = with_queue()
    uid, source = record_of(cluster).uid, record_of(cluster).group
    leader = known_leader(cluster.cores[1], source)
    doomed = client_of(cluster, leader % 3 + 1)
    doomed.amqp.consume(1, "q", "c", arguments={"x-priority": 9})
    step(cluster, doomed, 100)
    client = client_of(cluster, leader)
    _, target = begin(cluster)
    until(
        cluster,
        lambda: cluster.cores[leader].shards[source].state_of(MoveStates).get(uid).stage is Stage.SEALED,
    )
    cluster.crash(doomed.node)
    if is_restarted:
        cluster.world.start(doomed.node)
    stream = Stream(client, client, period_ms=50)
    until(cluster, lambda: is_at_rest(cluster))
    stream.check()
    assert cluster.cores[leader].shards[target].counts(uid) == (0, 0, 1)


def test_queue_goes_on_although_a_living_node_never_claims_its_consumer(monkeypatch):
    cluster, client = with_queue()
    consumer = client_of(cluster, 2)
    consumer.amqp.consume(1, "q", "c")
    consumer.amqp.publish(1, "", "q", b"held")
    step(cluster, consumer, 100)
    stalled, claim = cluster.cores[2].frontend.moves, MovingQueues._claim
    monkeypatch.setattr(MovingQueues, "_claim", lambda node, *rest: node is stalled or claim(node, *rest))
    _, target = begin(cluster)
    wait(cluster, 300)
    client.amqp.publish(1, "", "q", b"x")
    step(cluster, client, CLAIM_MS_MAX + 500)
    assert [event.ok for event in client.events] == [True] and holders(cluster) == {target}
    monkeypatch.undo()
    wait(cluster, 300)
    assert isinstance(consumer.events[-1].method, methods.BasicCancel)
    client.amqp.get(1, "q")
    step(cluster, client, 100)
    assert (client.events[-1].body, client.events[-1].method.redelivered) == (b"held", True)


@pytest.mark.parametrize("cut_ms", [300, 1_500], ids=["delayed", "aborted"])
def test_consumer_stays_although_its_node_has_no_epoch_in_the_target_yet(cut_ms):
    cluster, _ = with_queue()
    source = record_of(cluster).group
    target = source % 2 + 1
    node, leader = (known_leader(cluster.cores[1], gid) for gid in (METADATA_GROUP, target))
    origins = replica_at(cluster.cores[leader], target).origins
    cluster.crash(node)
    until(cluster, lambda: node not in dict(origins.alive()))
    cluster.world.start(node)
    cluster.world.cut(node, leader)
    wait(cluster, 300)
    client = client_of(cluster, node)
    stream = Stream(client, client, period_ms=20)
    wait(cluster, 100)
    assert stream.received and node not in dict(origins.alive())
    begin(cluster)
    wait(cluster, cut_ms)
    cluster.world.heal()
    until(cluster, lambda: is_at_rest(cluster))
    wait(cluster, 1_500)
    stream.check()
    assert holders(cluster) == {record_of(cluster).group}


def test_followers_end_a_move_whose_leader_takes_no_step(monkeypatch):
    cluster, client = with_queue()
    leader = known_leader(cluster.cores[1], record_of(cluster).group)
    monkeypatch.setattr(cluster.cores[leader].loops.moves.coordinator, "_advance", lambda *_: None)
    monkeypatch.setattr(Transfer, "_have_all_stopped", lambda *_: False)  # so it sends no seal
    stream = Stream(client, client, period_ms=50)
    begin(cluster)
    wait(cluster, FOLLOWER_TAKEOVER_MS + 1_000)
    assert (
        is_at_rest(cluster)
        and sum(core.loops.moves.coordinator.aborted for core in cluster.cores.values()) == 1
    )
    stream.check()


def test_requests_wait_for_the_move():
    cluster, client = with_queue()
    uid = record_of(cluster).uid
    source, _ = begin(cluster)
    until(
        cluster, lambda: cluster.cores[1].shards[source].state_of(MoveStates).get(uid).stage is Stage.SEALED
    )
    for channel in (2, 3, 4):
        client.amqp.open_channel(channel)
    client.amqp.declare(2, "q", durable=True)
    client.amqp.declare(3, "q", passive=True)
    client.amqp.purge(4, "q")
    client.amqp.get(1, "q")
    client.amqp.publish(1, "", "q", b"x")
    client.amqp.get(1, "q")
    step(cluster, client, 500)
    assert not [event for event in client.events if isinstance(event, ChannelGone)]
    assert record_of(cluster).uid == uid
    assert [event.body for event in client.events if isinstance(event, Received)] == [b"x"]


@pytest.mark.long
def test_nothing_is_violated_while_queues_move():
    report = workloads.moves(1).execute()
    assert not report.failure, f"{report.failure}\n{report.where}"
    assert report.changes["queues moved"]


@pytest.mark.parametrize("is_grown", [False, True])
def test_only_a_grown_cluster_spreads_its_queues_and_then_rests(is_grown):
    cluster = formed(3, 2)
    client = client_of(cluster, 1)
    for number in range(6):
        declare(cluster, client, f"q{number}", durable=True)
    client.amqp.publish(1, "", "q0", bytes(300_000))
    step(cluster, client, 100)
    home = record_of(cluster, "q0").group
    if is_grown:
        for name in "abc":
            cluster.join(name)
        until(cluster, lambda: len(cluster.cores) == 6)
    for core in cluster.cores.values():
        core.loops.moves.policy.is_enabled = True

    def counts() -> list[int]:
        topology = cluster.cores[1].metadata.topology
        return [len(topology.uids_in(gid)) for gid in range(1, cluster.roster.shard_count + 1)]

    before = counts()
    if is_grown:
        until(cluster, lambda: max(counts()) == 1, limit_ms=60_000)
    wait(cluster, 13_000)
    moved = sum(core.loops.moves.coordinator.moved for core in cluster.cores.values())
    assert moved == (sum(max(count - 1, 0) for count in before) if is_grown else 0)
    assert record_of(cluster, "q0").group == home and not any(
        core.loops.moves.coordinator.aborted for core in cluster.cores.values()
    )


@pytest.mark.parametrize("nodes", sweep([1, 3], sample=[3]))
def test_small_cluster_packs_spread_queues_under_traffic_and_then_rests(nodes):
    cluster = formed(nodes, 2 * nodes)
    core, flags = cluster.cores[1], {"durable": True, "exclusive": False, "auto_delete": False}
    for shard, letter in product(core.shards, "ab"):
        declaration = changes.declare_queue(
            0, "/", f"{letter}{shard}", arguments={}, group=shard, session=0, **flags
        )
        core.submit(METADATA_GROUP, declaration)
    client = client_of(cluster, 1)
    client.events.clear()
    stream = Stream(client, client, f"a{cluster.shards}", period_ms=100)
    for each in cluster.cores.values():
        each.loops.moves.policy.is_enabled = True

    def homes() -> list[int]:
        return sorted({record.group for record in core.metadata.topology.queues()})

    until(cluster, lambda: len(homes()) == nodes, limit_ms=60_000)
    stream.check()
    wait(cluster, 13_000)
    assert {cluster.roster.placements[shard].leader for shard in homes()} == set(cluster.cores)
    assert record_of(cluster, stream.queue).group != cluster.shards
    assert (
        sum(
            each.loops.moves.coordinator.moved + each.loops.moves.coordinator.aborted
            for each in cluster.cores.values()
        )
        == 2 * nodes
    )
