"""A queue moves with its messages. Its twin gets the same ones and stays, and no client can tell the two apart."""

import pytest

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.metadata.records import MoveReason
from node.broker.queues.moves.states import MoveStates
from node.control.queue_moves import copy_sender, transfers
from tests.amqp_client import Received
from tests.node.parts import known_leader, replica_at, snapshot_senders_of
from tests.sim.cluster import SimCluster
from tests.sim.cutovers import counts_of, cutover
from tests.sim.faults.scripted import cut
from tests.sim.scenarios.moving import arrive, begin, holders, with_queue
from tests.sim.scenarios.twin_queues import COUNT, DELAY_MS, KINDS, TWINS, filled
from tests.sim.steps import client_of, record_of, step, until, wait
from tests.sweeps import sweep


@pytest.fixture(autouse=True)
def small_commands(monkeypatch):
    monkeypatch.setattr(copy_sender, "COMMAND_BYTES_MAX", 2_000)
    monkeypatch.setattr(copy_sender, "WINDOW_BYTES", 4_000)


def consume(cluster: SimCluster, name: str, acks=lambda _number: True) -> list[tuple]:
    """What it does not ack goes back."""
    client, got = client_of(cluster, cluster.running()[-1]), []

    def on_event(event) -> None:
        if isinstance(event, Received):
            got.append(
                (event.method.routing_key, int(event.body), event.method.redelivered, event.properties)
            )
            if acks(int(event.body)):
                client.amqp.ack(1, event.method.delivery_tag)

    client.on_event = on_event
    client.amqp.qos(1, 20)
    is_stream = record_of(cluster, name).settings.is_stream
    client.amqp.consume(1, name, "c", arguments={"x-stream-offset": "first"} if is_stream else {})
    step(cluster, client, 700)
    client.amqp.close()
    step(cluster, client, 50)
    return sorted(got, key=lambda each: each[0]) if record_of(cluster, name).settings.order_by else got


def copied_bytes(cluster: SimCluster, target: int) -> int:
    incoming = cluster.cores[cluster.running()[0]].shards[target].state_of(MoveStates).incoming
    return sum(copy.head.size_bytes for copy in incoming.by_uid.values())


@pytest.mark.parametrize("kind", sweep(KINDS, sample=["priorities", "stream"]))
def test_moved_queue_delivers_what_its_twin_does(kind):
    cluster = filled(KINDS[kind], has_delays=True)
    acked = [
        {each[1] for each in consume(cluster, name, lambda number: number % 4) if each[1] % 4}
        for name in TWINS
    ]
    for _ in range(2):
        arrive(cluster, begin(cluster)[1])
    wait(cluster, DELAY_MS)
    moved, stayed = (consume(cluster, name) for name in TWINS)
    assert moved == stayed
    assert acked[0] | {each[1] for each in moved} == set(range(COUNT))


@pytest.mark.parametrize(("bytes_max", "at_once"), [(1, 1), (1 << 20, 2)])
def test_long_queues_switch_one_after_the_other(monkeypatch, bytes_max, at_once):
    monkeypatch.setattr(transfers, "SWITCHING_BYTES_MAX", bytes_max)
    cluster, counts, finish = filled({}), set(), copy_sender.CopySender.finish

    def finish_slowly(sender, move):
        yield from sender._job.sleep(400)
        yield from finish(sender, move)

    monkeypatch.setattr(copy_sender.CopySender, "finish", finish_slowly)
    source = record_of(cluster, "twin").group
    if record_of(cluster).group != source:
        arrive(cluster, begin(cluster)[1])
    core = cluster.cores[known_leader(cluster.cores[1], source)]
    snapshot_senders_of(core).limit.per_s = 1 << 30
    for name in TWINS:
        core.loops.moves.coordinator.begin(
            record_of(cluster, name).uid, source=source, target=3 - source, reason=MoveReason.OPERATOR
        )

    def have_moved() -> bool:
        counts.add([each.activity for each in core.loops.moves.transfers.running.values()].count("switching"))
        return all(record_of(cluster, name).group != source for name in TWINS)

    until(cluster, have_moved)
    assert max(counts) == at_once


def test_new_leader_copies_only_what_the_target_lacks():
    cluster = filled({})
    source, target = begin(cluster)
    until(cluster, lambda: copied_bytes(cluster, target) > 15_000)
    cluster.world.crash(known_leader(cluster.cores[1], source))
    before = copied_bytes(cluster, target)
    wait(cluster, 5_000)
    added = copied_bytes(cluster, target) - before
    sent = sum(cluster.cores[node].loops.moves.transfers.sent_bytes for node in cluster.running())
    assert added > 0 and sent < added + 2 * copy_sender.BLOCK_COST_BYTES
    assert holders(cluster) == {source}, "a cutover needs every node"


def test_cancelled_move_leaves_nothing_in_the_target():
    cluster = filled({})
    source, target = begin(cluster)
    live = dict(cluster.cores[1].shards[target].live())
    until(cluster, lambda: copied_bytes(cluster, target))
    ((uid, plan),) = cluster.cores[1].metadata.moves.plans.items()
    cluster.cores[1].submit(METADATA_GROUP, changes.cancel_move_plan(0, uid, plan.id))
    until(cluster, lambda: not copied_bytes(cluster, target))
    arrive(cluster, source)
    assert dict(cluster.cores[1].shards[target].live()) == live
    assert [each[1] for each in consume(cluster, "q")] == list(range(COUNT))


def test_copy_on_a_busy_node_leaves_most_of_each_cycle_to_the_clients(monkeypatch):
    monkeypatch.setattr(transfers, "BUSY_MESSAGES_PER_S", 0)
    cluster, phases_ms = filled({}), []
    source, target = begin(cluster)
    core = cluster.cores[known_leader(cluster.cores[1], source)]
    while (sent_bytes := core.loops.moves.transfers.sent_bytes) < 35_000:
        until(cluster, lambda: core.loops.moves.transfers.sent_bytes > sent_bytes)
        phases_ms.append(core.now_ms() % transfers.DUTY_CYCLE_MS)
    assert max(phases_ms) < transfers.DUTY_ON_MS
    arrive(cluster, target)


def test_urgent_compaction_waits_a_while_for_a_member_that_lags():
    cluster = filled({})
    gid = record_of(cluster).group
    leader = known_leader(cluster.cores[1], gid)
    group, client = replica_at(cluster.cores[leader], gid), client_of(cluster, leader)
    had = group.applied
    cut(cluster, (leader, leader % 3 + 1))
    client.amqp.publish(1, "", "q", b"1")
    for pause_ms in (100, 100, 100, 10_000):
        step(cluster, client, pause_ms)
        assert group.raft.log.first_index <= had + 1
        group.compact_soon()
    wait(cluster, 200)
    assert group.raft.log.first_index > had + 1


def test_time_that_a_node_has_missed_makes_no_claim_overdue():
    cluster, client = with_queue()
    uid = record_of(cluster).uid
    client.amqp.consume(1, "q", "c")
    step(cluster, client, 100)
    with cutover(cluster, uid, "before the claim"):
        wait(cluster, 50)
        cluster.world.machines[3].clock_ms += 3_600_000
        wait(cluster, 300)
    assert counts_of(cluster, uid) == (0, 0, 1)
