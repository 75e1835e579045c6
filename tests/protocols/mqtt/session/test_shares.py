"""Shared subscriptions."""

import pytest

from node.broker.metadata import changes
from node.broker.queues.state.books import EXITS_FROM_QUEUE
from node.broker.topics.subscriptions import share_queue_name
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Device, Fleet, kinds
from tests.sim.cutovers import EACH_HALT, counts_of, cutover

SHARE = "$share/g/t/+"


def test_each_group_gets_each_message_once_and_no_retained_one(fleet: Fleet) -> None:
    publisher = fleet.connect()
    publisher.publish("t/old", retain=True)
    members, other = [fleet.subscriber(SHARE, node=node) for node in (2, 3)], fleet.subscriber("$share/h/t/+")
    for number in range(4):
        publisher.publish(f"t/{number}")
    got = [each.messages() for each in members]
    assert list(map(len, got)) == [2, 2]
    assert sorted(got[0] + got[1]) == other.messages()


def test_unacknowledged_message_goes_to_another_member(fleet: Fleet) -> None:
    first = fleet.connect(node=2)
    first.subscribe((SHARE, 1))
    fleet.connect().publish("t/1", qos=2)
    second = fleet.subscriber(SHARE, 1)
    assert (len(first.take()), second.take()) == (1, [])
    fleet.kill(2)
    assert second.messages() == [("t/1", b"x")]


@pytest.mark.parametrize("is_persistent", [False, True])
def test_delivery_at_qos_2_stays_with_its_member(fleet: Fleet, is_persistent: bool) -> None:
    first = fleet.persistent("a", node=2) if is_persistent else fleet.connect(node=2)
    assert first.subscribe((SHARE, 2), subscription_id=3) == [2]
    fleet.connect().publish("t/1.2", qos=2)
    second, (begun,) = fleet.subscriber(SHARE, 2), first.take()
    assert (begun.topic, begun.qos, begun.properties) == ("t/1.2", 2, [("subscription_id", 3)])
    fleet.kill(2)
    assert [each.packet_id for each in fleet.persistent("a", node=3).take()] == [
        begun.packet_id
    ] * is_persistent
    assert second.take() == []


@pytest.mark.parametrize("is_persistent", [False, True])
def test_busy_member_leaves_qos_2_to_the_others(fleet: Fleet, is_persistent: bool) -> None:
    busy = (fleet.persistent if is_persistent else fleet.connect)("a", properties={"receive_maximum": 1})
    busy.subscribe((SHARE, 2))
    other, publisher = fleet.subscriber(SHARE, 2, node=2), fleet.connect()
    for number in range(1, 11):
        publisher.publish("t/1", qos=2, packet_id=number)
    busy.drop()
    assert (len(busy.take()), len(other.take())) == (1, 9)


def test_it_ends_with_its_last_member(fleet: Fleet) -> None:
    fleet.subscriber(SHARE).send(wire.unsubscribe(2, SHARE))
    fleet.subscriber("$share/h/t").drop()
    fleet.wait()
    assert fleet.queue_names() == []
    fleet.subscriber(SHARE, node=2)
    fleet.kill(2)
    fleet.wait(3_000)
    assert fleet.queue_names() == []


@pytest.mark.each_choice
@pytest.mark.parametrize("lag_ms", [300, 1_200])
@pytest.mark.parametrize("node", [2, 3])
def test_member_at_a_node_that_has_missed_the_end_gets_a_new_queue(
    fleet: Fleet, node: int, lag_ms: int
) -> None:
    """With the longer lag, the leader deletes the orphan while the member still waits."""
    last, late, publisher = fleet.subscriber(SHARE), fleet.connect(node=node), fleet.connect()
    fleet.withhold_metadata(node, lag_ms)
    last.drop()
    assert fleet.queue_names() == []
    late.socket.send(wire.subscribe(1, (SHARE, 0)))
    fleet.wait(lag_ms + 3_000)
    assert kinds(late.take()) == [("SUBACK", 0)]
    publisher.publish("t/1")
    assert late.messages() == [("t/1", b"x")]


def test_absent_kept_member_keeps_its_messages(fleet: Fleet) -> None:
    device = fleet.persistent("a")
    device.subscribe((SHARE, 1))
    device.drop()
    fleet.wait(4_000)
    fleet.connect().publish("t/1", qos=1)
    assert fleet.persistent("a", node=2).messages() == [("t/1", b"x")]


def uid_of_share(fleet: Fleet) -> int:
    return fleet.cluster.cores[1].metadata.topology.queue("/", share_queue_name(SHARE)).uid


@EACH_HALT
def test_member_that_has_left_acknowledges_while_the_queue_moves(fleet: Fleet, halt: str) -> None:
    first, publisher = fleet.subscriber(SHARE, 1, node=2), fleet.connect()
    for topic in ("t/1", "t/2"):
        publisher.publish(topic, qos=1)
    second, (acked, _) = fleet.subscriber(SHARE, 1), first.take()
    first.send(wire.unsubscribe(2, SHARE))
    with cutover(fleet.cluster, uid_of_share(fleet), halt):
        first.send(wire.ack("PUBACK", acked.packet_id))
        first.drop()
    assert second.messages() == [("t/2", b"x")]


@pytest.mark.parametrize("is_persistent", [False, True])
def test_qos_2_arrives_once_while_the_queue_moves(fleet: Fleet, is_persistent: bool) -> None:
    member = (fleet.persistent if is_persistent else fleet.connect)("a", properties={"receive_maximum": 1})
    member.subscribe((SHARE, 2))
    publisher, uid = fleet.connect(), uid_of_share(fleet)
    for number in range(1, 4):
        publisher.publish(f"t/{number}", qos=2, packet_id=number)
    early = []
    for number in range(1, 4):
        (packet,) = early + member.take()
        assert packet.topic == f"t/{number}"
        with cutover(fleet.cluster, uid, "before the claim"):
            member.send(wire.ack("PUBREC", packet.packet_id))
            early = member.send(wire.ack("PUBCOMP", packet.packet_id))
    assert (early, member.take(), counts_of(fleet.cluster, uid)) == ([], [], (0, 0, 1))


def exits_of_share(fleet: Fleet) -> dict[str, int]:
    core = fleet.cluster.cores[1]
    queue = core.metadata.topology.queue("/", share_queue_name(SHARE))
    return core.shards[queue.group].books(queue.uid).by_reason(EXITS_FROM_QUEUE)


def collect_dead_letters(fleet: Fleet) -> Device:
    """A subscriber of the shared subscriptions' dead letters."""
    definition = {"dead-letter-exchange": "amq.topic", "dead-letter-routing-key": "dead"}
    fleet.change(changes.set_policy(0, "/", "dead", pattern="^mqtt-share-", definition=definition))
    return fleet.subscriber("dead", 1)


@pytest.mark.parametrize("ending", ["disconnect", "break", "dead node", "move"])
def test_qos_2_that_a_clean_member_has_not_completed_is_a_dead_letter(fleet: Fleet, ending: str) -> None:
    dead, member, publisher = collect_dead_letters(fleet), fleet.subscriber(SHARE, 2, node=2), fleet.connect()
    sent = [(b"completed", 2), (b"received", 2), (b"at qos 1", 1), (b"unanswered", 2)]
    for number, (payload, qos) in enumerate(sent, 1):
        publisher.publish("t/1", payload, qos=qos, packet_id=number)
    other, (completed, received, _, _) = fleet.subscriber(SHARE, 2), member.take()
    member.send(wire.ack("PUBREC", completed.packet_id), wire.ack("PUBREC", received.packet_id))
    member.send(wire.ack("PUBCOMP", completed.packet_id))
    fleet.wait(500)
    if ending == "disconnect":
        member.send(wire.disconnect())
    elif ending == "dead node":
        fleet.kill(2)
    else:
        if ending == "move":
            with cutover(fleet.cluster, uid_of_share(fleet), "before the claim"):
                pass
        member.drop()
    fleet.wait(500)
    assert other.messages() == [("t/1", b"at qos 1")]
    assert dead.messages() == [("dead", b"received"), ("dead", b"unanswered")]
    assert exits_of_share(fleet) == {"acked": 1, "delivery_limit": 2}


def test_qos_2_of_the_last_member_is_a_dead_letter_although_the_queue_ends(fleet: Fleet) -> None:
    dead, member = collect_dead_letters(fleet), fleet.subscriber(SHARE, 2, node=2)
    fleet.connect().publish("t/1", qos=2)
    member.drop()
    fleet.wait(3_000)
    assert (dead.messages(), fleet.queue_names()) == ([("dead", b"x")], [])


def test_qos_2_that_ends_with_its_member_counts_as_lost() -> None:
    fleet = Fleet()
    member = fleet.subscriber(SHARE, 2, node=2)
    fleet.connect().publish("t/1", qos=2)
    other = fleet.subscriber(SHARE, 2)
    member.drop()
    assert (len(member.take()), other.take()) == (1, [])
    assert exits_of_share(fleet) == {"delivery_limit": 1}
