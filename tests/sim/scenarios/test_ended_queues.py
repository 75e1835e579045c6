"""What is in the outbox of a queue arrives once, whatever ends the queue and whoever leads. Then nothing is left."""

from collections.abc import Callable
from typing import Any

import pytest

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.queues import commands
from node.broker.queues.browse import START_POSITION, MessageState, cursor_after
from node.broker.queues.commands import MessageAction, MessageRange
from node.control import ended_queues
from node.control.reconciler import Reconciler
from node.protocols.amqp091.wire import methods as m
from node.session.forwarding.dead_lettering import DeadLetterForwarder
from tests.amqp_client import Received
from tests.node.parts import known_leader
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.limits import Limits
from tests.sim.scenarios.clusters import formed
from tests.sim.steps import client_of, record_of, step, until, wait

BODIES = [b"1", b"2", b"3"]
TO_DEAD = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
ENDS: dict[str, tuple[dict[str, Any], dict[str, bool], Callable[[Any], None]]] = {
    "delete": ({}, {}, lambda amqp: amqp.delete(1, "q")),
    "cancel": ({}, {"auto_delete": True}, lambda amqp: amqp.cancel(1, "c")),
    "channel": ({}, {"auto_delete": True}, lambda amqp: amqp.close_channel(1)),
    "expires": ({"x-expires": 300}, {}, lambda amqp: amqp.cancel(1, "c")),
    "exclusive": ({}, {"exclusive": True}, lambda amqp: amqp.close()),
}
"""The arguments and the flags of a queue, and what its client does to end it."""


def with_rejected(
    arguments: dict[str, Any], target: dict[str, Any], **flags: bool
) -> tuple[SimCluster, SimClient]:
    """The client has yet to send its reject of all `BODIES`."""
    cluster = formed(3, 2)
    client = client_of(cluster, 1)
    client.amqp.declare(1, "dead", target, durable=True)
    client.amqp.declare(1, "q", TO_DEAD | arguments, durable=True, **flags)
    client.amqp.consume(1, "q", "c")
    for body in BODIES:
        client.amqp.publish(1, "", "q", body)
    step(cluster, client)
    until(cluster, lambda: len(bodies_of(client)) == len(BODIES))
    client.amqp.nack(1, len(BODIES), multiple=True, requeue=False)
    return cluster, client


def bodies_of(client: SimClient) -> list[bytes]:
    return [event.body for event in client.events if isinstance(event, Received)]


def read_dead(cluster: SimCluster) -> SimClient:
    reader = client_of(cluster, cluster.running()[0])
    reader.amqp.consume(1, "dead", "r", no_ack=True)
    step(cluster, reader)
    return reader


def is_gone(cluster: SimCluster) -> bool:
    return not any(cluster.cores[node].metadata.topology.queue("/", "q") for node in cluster.running())


def is_clean(cluster: SimCluster) -> bool:
    cores = [cluster.cores[node] for node in cluster.running()]
    machines = [machine for core in cores for machine in core.queues.values()]
    return not any(core.metadata.tombstones.groups for core in cores) and not any(
        machine.ended_uids() or machine.live() for machine in machines
    )


@pytest.mark.parametrize("end", ENDS)
def test_dead_letters_arrive_when_their_queue_ends_before_they_leave(end: str) -> None:
    arguments, flags, finish = ENDS[end]
    cluster, client = with_rejected(arguments, {}, **flags)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(DeadLetterForwarder, "forward", lambda *_: None)
        finish(client.amqp)
        client.flush()
        until(cluster, lambda: is_gone(cluster))
        wait(cluster, 3_000)
    reader = read_dead(cluster)
    until(cluster, lambda: is_clean(cluster))
    assert bodies_of(reader) == BODIES


def test_new_leader_sends_the_outbox_of_a_deleted_queue_again_and_nothing_comes_twice(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The target keeps the numbers for as long as there is an outbox, and then forgets them."""
    monkeypatch.setattr(ended_queues, "SOURCE_LINGER_MS", 0)
    cluster, client = with_rejected({}, {})
    group, target = record_of(cluster).group, record_of(cluster, "dead")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(commands, "dead_letters_done", lambda *_: commands.tick())
        client.amqp.delete(1, "q")
        client.flush()
        until(cluster, lambda: is_gone(cluster))
        wait(cluster, 3_000)
        assert cluster.cores[1].shards[target.group].counts(target.uid)[0] == len(BODIES)
        cluster.crash(known_leader(cluster.cores[1], group))
    shard = cluster.cores[cluster.running()[0]].shards[target.group]
    until(cluster, lambda: not shard.source_uids())
    reader = read_dead(cluster)
    until(cluster, lambda: is_clean(cluster))
    wait(cluster, 100)
    assert bodies_of(reader) == BODIES


def with_full_target() -> tuple[SimCluster, SimClient]:
    """The queue is deleted, and its target has taken only the first dead letter."""
    full = {"x-max-length": 1, "x-overflow": "reject-publish"}
    cluster, client = with_rejected({"x-dead-letter-strategy": "at-least-once"}, full)
    client.amqp.delete(1, "q")
    client.flush()
    wait(cluster, 3_000)
    assert is_gone(cluster)
    return cluster, client


def test_at_least_once_waits_for_a_full_target_across_a_restart_of_all_nodes() -> None:
    cluster, _ = with_full_target()
    for node in cluster.running():
        cluster.crash(node)
    for node in cluster.world.nodes:
        cluster.world.start(node)
    wait(cluster, 5_000)
    reader = read_dead(cluster)
    until(cluster, lambda: is_clean(cluster))
    assert bodies_of(reader) == BODIES


@pytest.mark.parametrize("deleted", ["target", "vhost"])
def test_waiting_dead_letters_are_given_up_with_their_target(deleted: str) -> None:
    cluster, client = with_full_target()
    if deleted == "target":
        client.amqp.delete(1, "dead")
    else:
        cluster.cores[1].submit(METADATA_GROUP, changes.delete_vhost(0, "/"))
    step(cluster, client)
    until(cluster, lambda: is_clean(cluster))


def test_messages_that_are_moved_just_before_a_delete_arrive() -> None:
    cluster = formed(3, 2)
    client = client_of(cluster, 1)
    for name in ("q", "dead"):
        client.amqp.declare(1, name, durable=True)
    client.amqp.publish(1, "", "q", b"moved")
    step(cluster, client)
    wait(cluster, 200)
    core, record = cluster.cores[1], record_of(cluster)
    (seen,) = [
        seen
        for part in core.shards[record.group].browse(record.uid, MessageState.READY, START_POSITION)
        for seen in part
    ]
    selection = [MessageRange(*cursor_after(seen, 0)[3:], 1, 0)]
    move = commands.message_op(0, record.uid, MessageAction.MOVE, record_of(cluster, "dead").uid, selection)
    core.submit(record.group, move + commands.delete_queue(0, record.uid, if_unused=False, if_empty=True))
    core.submit(METADATA_GROUP, changes.delete_queue(0, record.uid))
    reader = read_dead(cluster)
    until(cluster, lambda: is_gone(cluster) and is_clean(cluster))
    assert bodies_of(reader) == [b"moved"]


def test_queue_whose_deletion_was_interrupted_goes_on_with_its_numbers() -> None:
    """Its leader creates it again. If it began with number 1, the target would take new dead letters for repeats."""
    cluster, client = with_rejected({}, {})
    reader, record = read_dead(cluster), record_of(cluster)
    step(cluster, client)
    until(cluster, lambda: bodies_of(reader) == BODIES)
    cluster.cores[1].submit(
        record.group, commands.delete_queue(0, record.uid, if_unused=False, if_empty=False)
    )
    wait(cluster, 3_000)
    client.amqp.publish(1, "", "q", b"later")
    client.amqp.send(1, m.BasicConsume(queue="q", consumer_tag="again"))
    step(cluster, client)
    until(cluster, lambda: b"later" in bodies_of(client))
    client.amqp.reject(1, len(BODIES) + 1, requeue=False)
    step(cluster, client)
    until(cluster, lambda: bodies_of(reader) == [*BODIES, b"later"])


def test_message_that_was_due_before_its_queue_expired_is_a_dead_letter_after_an_outage() -> None:
    """Clients delay messages by a queue whose x-expires is a little longer than its x-message-ttl."""
    cluster = formed(3, 2)
    client = client_of(cluster, 1)
    client.amqp.declare(1, "dead", durable=True)
    client.amqp.declare(1, "q", TO_DEAD | {"x-message-ttl": 1_000, "x-expires": 1_500}, durable=True)
    client.amqp.publish(1, "", "q", b"delayed")
    step(cluster, client)
    wait(cluster, 200)
    for node in cluster.running():
        cluster.crash(node)
    wait(cluster, 5_000)
    for node in cluster.world.nodes:
        cluster.world.start(node)
    wait(cluster, 5_000)
    reader = read_dead(cluster)
    until(cluster, lambda: is_gone(cluster) and is_clean(cluster))
    assert bodies_of(reader) == [b"delayed"]


@pytest.mark.each_choice
@pytest.mark.parametrize("node", [1, 2])
@pytest.mark.parametrize("is_exclusive", [False, True])
@pytest.mark.parametrize("leave", ["cancel", "channel", "connection", "socket"])
def test_mandatory_message_is_returned_once_a_client_knows_that_its_queue_has_ended(
    monkeypatch: pytest.MonkeyPatch, leave: str, node: int, *, is_exclusive: bool
) -> None:
    """The shard's leader is slow to delete the name. Of a lost socket, the publisher learns by a passive declare."""
    monkeypatch.setattr(Reconciler, "delete_expired", lambda *_: None)
    cluster = formed(3, 2)
    client, publisher = client_of(cluster, 1), client_of(cluster, node)
    client.amqp.declare(1, "q", auto_delete=True, exclusive=is_exclusive)
    client.amqp.consume(1, "q", "c")
    step(cluster, client, 200)
    publisher.amqp.open_channel(2)
    publisher.amqp.publish(1, "", "q", b"routed", mandatory=True)
    step(cluster, publisher, 200)
    assert bodies_of(client) == [b"routed"]
    informed = publisher if leave == "socket" else client
    informed.events.clear()
    if leave == "socket":
        client.drop()
        wait(cluster, 200)
        publisher.amqp.declare(2, "q", passive=True)
    else:
        (ENDS["exclusive" if leave == "connection" else leave][2])(client.amqp)
    informed.flush()
    until(cluster, lambda: informed.events)
    publisher.amqp.publish(1, "", "q", b"late", mandatory=True)
    step(cluster, publisher, 200)
    assert bodies_of(publisher) == [b"late"]


def test_no_tombstone_stays_of_the_exclusive_queues_of_a_removed_node() -> None:
    cluster = SimCluster(1, 4, shards=1, limits=Limits(silent_ms_max=1_000, dead_node_ms=2_000))
    wait(cluster, 1_500)
    client = client_of(cluster, 4)
    client.amqp.declare(1, "q", exclusive=True)
    step(cluster, client, 200)
    cluster.crash(4)
    until(cluster, lambda: 4 not in cluster.roster.members)
    until(cluster, lambda: is_gone(cluster) and is_clean(cluster))
