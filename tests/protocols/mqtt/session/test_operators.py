"""What an operator does to the permissions of a user, or to the queue of a session."""

import pytest

from node.broker.metadata import changes
from node.broker.queues.state.books import EXITS_FROM_QUEUE
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Fleet, kinds

QUEUE = "mqtt-subscription-aqos1"


@pytest.fixture
def fleet() -> Fleet:
    return Fleet(1)


def test_resumed_session_loses_the_filters_that_are_forbidden_now(fleet: Fleet) -> None:
    fleet.persistent("a").subscribe(("secret", 1), ("$share/g/secret", 1), ("open", 1))
    fleet.change(changes.set_topic_permission(0, "guest", "/", "amq.topic", ".*", "^open$"))
    device = fleet.persistent("a")
    fleet.connect().send(wire.publish("secret"), wire.publish("open"))
    assert (device.connack.is_present, device.messages()) == (True, [("open", b"")])


def test_what_a_session_drops_is_not_booked_as_acknowledged(fleet: Fleet) -> None:
    fleet.change(changes.set_topic_permission(0, "guest", "/", "amq.topic", ".*", r"^(open|\*)$"))
    device, publisher = fleet.persistent("a", properties={"receive_maximum": 1}), fleet.connect()
    assert device.subscribe(("+", 1)) == [1]
    publisher.publish("open", qos=1)
    publisher.publish("open", qos=1, properties={"message_expiry": 1})
    publisher.publish("secret", qos=1)
    fleet.wait(2_100)
    assert device.send(*[wire.ack("PUBACK", each.packet_id) for each in device.take()]) == []
    fleet.wait()
    core = fleet.cluster.cores[1]
    queue = core.metadata.topology.queue("/", QUEUE)
    books = core.shards[queue.group].books(queue.uid)
    assert books.by_reason(EXITS_FROM_QUEUE) == {"acked": 1, "expired": 1, "rejected": 1}


def test_purge_leaves_the_deliveries_that_have_begun(fleet: Fleet) -> None:
    device, publisher, operator = fleet.persistent("a"), fleet.connect(), fleet.amqp()
    device.subscribe(("t", 2))
    publisher.publish("t", b"begun", qos=2)
    device.drop()
    publisher.publish("t", b"waiting", qos=1)
    operator.amqp.purge(1, QUEUE)
    fleet.finish(operator)
    device = fleet.persistent("a")
    assert device.messages() == [("t", b"begun")]
    assert kinds(device.send(wire.ack("PUBREC", 1))) == [("PUBREL", 0)]


def test_exclusive_consumer_keeps_the_client_out_for_its_time(fleet: Fleet) -> None:
    device, operator = fleet.persistent("a"), fleet.amqp()
    device.subscribe(("t", 1))
    device.drop()
    operator.amqp.consume(1, QUEUE, "tag", exclusive=True)
    fleet.finish(operator)
    assert fleet.persistent("a").connack is None
    operator.drop()
    fleet.wait()
    assert fleet.persistent("a").connack.is_present
