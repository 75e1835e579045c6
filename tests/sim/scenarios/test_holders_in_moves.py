"""What consumers and getters hold stays theirs while their queue moves."""

import itertools

import pytest

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.queues import commands
from node.control.queue_moves import coordinator
from node.control.queue_moves.copy_sender import CopySender
from node.protocols.amqp091.wire import methods
from node.session.delivery.consumer import ClientConsumer
from node.session.delivery.fanouts import Fanouts
from node.session.flow_control.output_budget import OutputBudget
from node.session.topology.moving_queues import MovingQueues
from tests.amqp_client import ChannelGone, ConnectionGone, Received, Replied
from tests.node.parts import consumers_of, known_leader
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.cutovers import EACH_HALT, counts_of, cutover
from tests.sim.scenarios.moving import arrive, begin, filled
from tests.sim.steps import client_of, declare, record_of, step, until, wait
from tests.sweeps import sweep


def received(client: SimClient) -> list[tuple[int, bool]]:
    return [(int(each.body), each.method.redelivered) for each in client.events if isinstance(each, Received)]


def rest_of(cluster: SimCluster) -> list[tuple[int, bool]]:
    client = client_of(cluster, 1)
    client.amqp.consume(1, "q", "c", no_ack=True)
    step(cluster, client, 200)
    return received(client)


def holding_three(cluster: SimCluster, holder: str = "consumer") -> SimClient:
    client = client_of(cluster, 2)
    client.amqp.qos(1, 3)
    if holder == "getter":
        for _ in range(3):
            client.amqp.get(1, "q")
    else:
        client.amqp.consume(1, "q", "c")
    if holder == "cancelled":
        client.amqp.cancel(1, "c")
    step(cluster, client, 100)
    assert len(received(client)) == 3
    return client


@pytest.mark.each_choice
@EACH_HALT
@pytest.mark.parametrize("holder", ["consumer", "cancelled", "getter"])
def test_close_in_a_cutover_overtakes_no_ack(holder, halt):
    cluster, uid = filled(5)
    client = holding_three(cluster, holder)
    with cutover(cluster, uid, "before the claim"):
        pass
    with cutover(cluster, uid, halt):
        client.amqp.ack(1, 1)
        client.amqp.reject(1, 3, requeue=False)
        client.amqp.close()
        step(cluster, client, 100)
        assert client.is_open
    assert not client.is_open and rest_of(cluster) == [(1, True), (3, False), (4, False)]


@pytest.mark.rotates("halt", 1)
@EACH_HALT
def test_requeue_and_cancel_in_a_cutover_take_effect_after_it(halt):
    cluster, uid = filled(3)
    client = holding_three(cluster)
    with cutover(cluster, uid, halt):
        client.amqp.cancel(1, "c")
        client.amqp.nack(1, 2)
        step(cluster, client, 100)
    assert isinstance(client.events[-1].method, methods.BasicCancelOk)
    assert (counts_of(cluster, uid), rest_of(cluster)) == ((1, 2, 0), [(1, True)])


@pytest.mark.parametrize("is_restarted", [False, True])
def test_messages_of_a_node_that_dies_before_its_claim_are_redelivered(is_restarted):
    cluster, uid = filled(4)
    holding_three(cluster)
    with cutover(cluster, uid, "before the claim"):
        cluster.crash(2)
        if is_restarted:
            cluster.world.start(2)
    assert rest_of(cluster) == [(0, True), (1, True), (2, True), (3, False)]


@pytest.mark.rotates("halt", 2)
@EACH_HALT
def test_queue_that_is_deleted_in_its_cutover_cancels_its_consumers(halt):
    cluster, uid = filled(6)
    staying, leaving = holding_three(cluster), holding_three(cluster)
    with cutover(cluster, uid, halt):
        leaving.amqp.close()
        step(cluster, leaving, 50)
        cluster.cores[2].submit(METADATA_GROUP, changes.delete_queue(0, uid))
        wait(cluster, 200)
    staying.amqp.ack(1, 3, multiple=True)
    step(cluster, staying, 200)
    assert isinstance(staying.events[-1].method, methods.BasicCancel) and not leaving.is_open


def restarted_before_import(monkeypatch, *, is_in_target: bool) -> tuple[SimCluster, int, int, SimClient]:
    """The target has an unclaimed consumer of node 2, whose next process is about to consume from "other"."""
    cluster, uid = filled(3)
    cluster.cores[2].next_id = itertools.count(10_000).__next__
    holding_three(cluster)
    (session,) = cluster.cores[2].frontend.moves.diversions.sessions
    source = record_of(cluster).group
    group = 3 - source if is_in_target else source
    flags = {"durable": True, "exclusive": False, "auto_delete": False}
    cluster.cores[1].submit(
        0, changes.declare_queue(0, "/", "other", arguments={}, group=group, session=0, **flags)
    )
    monkeypatch.setattr(MovingQueues, "_claim", lambda *_: None)
    with monkeypatch.context() as halting:
        halting.setattr(CopySender, "finish", lambda *_: iter([None]))
        _, target = begin(cluster)
        until(cluster, lambda: cluster.cores[1].shards[source].is_sealed(uid))
        cluster.crash(2)
        cluster.world.start(2)
        wait(cluster, 2_000)
        client = client_of(cluster, 2)
        client.amqp.publish(1, "", "other", b"7")
        step(cluster, client, 100)
    for core in cluster.cores.values():
        core.loops.moves.transfers._jobs.step({})  # the halted job begins anew
    until(cluster, lambda: cluster.cores[2].shards[target].has_queue(uid))
    wait(cluster, 100)
    cluster.cores[2].next_id = itertools.count(session + 1).__next__  # as before the first consumer
    return cluster, uid, target, client


@pytest.mark.parametrize("is_get", [False, True])
def test_restarted_node_consumes_beside_an_arriving_consumer(monkeypatch, is_get):
    cluster, _, _, client = restarted_before_import(monkeypatch, is_in_target=True)
    (client.amqp.get if is_get else client.amqp.consume)(1, "other")
    step(cluster, client, 100)
    assert received(client) == [(7, False)]
    monkeypatch.undo()
    wait(cluster, 500)
    assert (received(client), rest_of(cluster)) == ([(7, False)], [(0, True), (1, True), (2, True)])


def pause_and_delete(monkeypatch, client: SimClient, uid: int, group: int) -> tuple[bool, bool]:
    """Returns whether the client's consumer was recalled, and whether it was cancelled."""
    cluster, recalls = client.cluster, []
    monkeypatch.setattr(
        ClientConsumer, "return_read_ahead", lambda _, **how: recalls.append(how.get("is_all"))
    )
    cluster.cores[1].submit(group, commands.pause_queue(0, uid, is_paused=True, by="ann"))
    cluster.cores[1].submit(group, commands.delete_queue(0, uid, if_unused=False, if_empty=False))
    step(cluster, client, 200)
    return any(recalls), isinstance(client.events[-1].method, methods.BasicCancel)


def test_effects_for_a_consumer_of_an_earlier_process_reach_no_other(monkeypatch):
    cluster, uid, target, client = restarted_before_import(monkeypatch, is_in_target=False)
    client.amqp.consume(1, "other")
    step(cluster, client, 100)
    assert cluster.cores[2].shards[target].counts(uid) == (0, 3, 1)
    assert pause_and_delete(monkeypatch, client, uid, target) == (False, False)


def test_effects_reach_a_consumer_before_its_claim(monkeypatch):
    cluster, uid = filled(3)
    client = holding_three(cluster)
    with cutover(cluster, uid, "before the claim"):
        assert pause_and_delete(monkeypatch, client, uid, record_of(cluster).group) == (True, True)


@pytest.mark.each_choice
@EACH_HALT
@pytest.mark.parametrize("is_get", [False, True])
def test_messages_that_cannot_be_sent_yet_follow_their_queue(monkeypatch, is_get, halt):
    cluster, uid = filled(3)
    client = client_of(cluster, 2)
    monkeypatch.setattr(OutputBudget, "may_send", lambda *_, **_options: False)
    monkeypatch.setattr(OutputBudget, "portion", lambda *_, **__: 0)
    for _ in range(3 if is_get else 1):
        (client.amqp.get if is_get else client.amqp.consume)(1, "q", no_ack=True)
    step(cluster, client, 100)
    with cutover(cluster, uid, halt):
        assert received(client) == []
        monkeypatch.undo()
    assert (received(client), counts_of(cluster, uid)[:2]) == ([(0, False), (1, False), (2, False)], (0, 0))


def test_message_of_a_fanout_that_waits_for_its_turn_follows_its_queue(monkeypatch):
    cluster, uid = filled(0)
    client, names = client_of(cluster, 2), [f"q{number}" for number in range(40)]
    flags = {"durable": True, "exclusive": False, "auto_delete": False, "group": record_of(cluster).group}
    for name in names:
        cluster.cores[2].submit(0, changes.declare_queue(0, "/", name, arguments={}, session=0, **flags))
    for name in ("q", *names):
        client.amqp.bind(1, name, "amq.fanout", "")
        client.amqp.consume(1, name, name)
    consumers = consumers_of(cluster.cores[2])
    monkeypatch.setattr(Fanouts, "step", lambda _: consumers.due.clear())
    client.amqp.publish(1, "amq.fanout", "", b"7")
    client.flush()
    until(
        cluster, lambda: any(each.uid == uid and each.read_ahead.shared for each in consumers.by_id.values())
    )
    arrive(cluster, begin(cluster)[1])
    assert received(client) == [(7, False)]


def test_late_ack_of_a_getter_that_was_given_up_settles_no_other_message(monkeypatch):
    monkeypatch.setattr(coordinator, "CLAIM_MS_MAX", 200)
    cluster, uid = filled(3)
    client = holding_three(cluster, "getter")
    with cutover(cluster, uid, "before the claim"):
        until(cluster, lambda: not cluster.cores[1].metadata.moves.active)
    client.amqp.get(1, "q")
    client.amqp.ack(1, 1)
    step(cluster, client, 200)
    assert counts_of(cluster, uid) == (2, 1, 0)


@pytest.mark.parametrize("has_seen_seal", [False, True])
def test_queue_goes_on_although_its_former_shard_answers_no_more(monkeypatch, has_seen_seal):
    monkeypatch.setattr(coordinator, "CLAIM_MS_MAX", 500)
    cluster, uid = filled(3)
    client, core = holding_three(cluster), cluster.cores[2]
    source, target = begin(cluster)
    until(cluster, lambda: core.shards[source].is_sealed(uid))
    submit = core.submit
    monkeypatch.setattr(
        core, "submit", lambda group, *rest, **more: group == source or submit(group, *rest, **more)
    )
    if not has_seen_seal:
        monkeypatch.setattr(core, "has_sealed", lambda *_: False)
    client.amqp.publish(1, "", "q", b"3")
    step(cluster, client, 1_000)
    assert core.shards[target].counts(uid) == ((1, 3, 1) if has_seen_seal else (4, 0, 0))
    assert core.frontend.consumer_count == has_seen_seal


def test_time_for_claims_begins_anew_with_a_leader_of_the_target(monkeypatch):
    monkeypatch.setattr(coordinator, "CLAIM_MS_MAX", 2_000)
    cluster, uid = filled(3)
    holding_three(cluster)
    with cutover(cluster, uid, "before the claim"):
        wait(cluster, 1_500)
        leader = known_leader(cluster.cores[1], record_of(cluster).group)
        assert leader == 3
        cluster.crash(leader)
        wait(cluster, 1_500)
    assert counts_of(cluster, uid) == (0, 3, 1)


def work(client: SimClient, style: str, got: list[int]) -> None:
    """It needs a millisecond for each message."""
    world, amqp, free_ms = client.cluster.world, client.amqp, 0

    def finish(tag: int) -> None:
        amqp.ack(1, tag)
        if style == "get":
            amqp.get(1, "q")
        client.flush()

    def on_event(event) -> None:
        nonlocal free_ms
        assert not isinstance(event, ChannelGone | ConnectionGone)
        if isinstance(event, Received):
            assert not event.method.redelivered
            got.append(int(event.body))
            free_ms = max(free_ms, world.now_ms) + 1
            world.after(free_ms - world.now_ms, lambda: finish(event.method.delivery_tag))

    client.on_event = on_event
    amqp.qos(1, 5, is_global=style == "shared prefetch")
    if style == "get":
        amqp.get(1, "q")
    else:
        amqp.consume(1, "q", "a", arguments={"x-stream-offset": "first"} if style == "stream" else {})
    if style == "shared prefetch":
        amqp.consume(1, "q", "b")
    client.flush()


STYLES = {
    "read-ahead": {},
    "get": {},
    "shared prefetch": {},
    "single active": {"x-single-active-consumer": True},
    "ordered": {"x-order-by": "routing-key"},
    "stream": {"x-queue-type": "stream"},
}


@pytest.mark.parametrize("nodes", [3, pytest.param(5, marks=pytest.mark.long)])
@pytest.mark.parametrize("style", sweep(STYLES, sample=["read-ahead", "get", "stream"]))
def test_busy_workers_get_each_message_once(style, nodes):
    count, got, moves = 400, [], 0
    cluster, uid = filled(count, STYLES[style], nodes)
    for client in [client_of(cluster, node) for node in ((nodes,) if style == "stream" else (1, nodes))]:
        work(client, style, got)
    while len(got) < count and moves < 3:
        wait(cluster, 30)
        arrive(cluster, begin(cluster)[1])
        moves += 1
    until(cluster, lambda: len(got) >= count)
    wait(cluster, 300)
    assert (got if style in ("single active", "stream") else sorted(got)) == list(range(count))
    assert moves > 1 and counts_of(cluster, uid)[1] == 0
    assert style != "ordered" or sorted(got, key=lambda n: n % 7) == sorted(range(count), key=lambda n: n % 7)


def test_worker_that_always_has_a_transaction_open_aborts_no_cutover():
    cluster, uid = filled(60)
    client = client_of(cluster, 2)
    declare(cluster, client, "out", durable=True)

    def forward(event) -> None:
        assert isinstance(event, Received | Replied)
        if isinstance(event, Received):
            client.amqp.ack(2, event.method.delivery_tag)
            client.amqp.publish(2, "", "out", event.body)
            client.amqp.send(2, methods.TxCommit())

    client.on_event = forward
    client.amqp.open_channel(2)
    client.amqp.send(2, methods.TxSelect())
    client.amqp.qos(2, 3)
    client.amqp.consume(2, "q", "c")
    for _ in range(3):
        step(cluster, client, 20)
        assert counts_of(cluster, uid)[0]
        arrive(cluster, begin(cluster)[1])
    until(cluster, lambda: counts_of(cluster, uid) == (0, 0, 1))
    assert counts_of(cluster, record_of(cluster, "out").uid)[0] == 60
    assert not any(core.loops.moves.coordinator.aborted for core in cluster.cores.values())
