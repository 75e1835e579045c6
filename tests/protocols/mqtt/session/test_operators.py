"""What an operator does to the rights of a user, or to the queue of a session."""

import pytest

from node.broker.metadata import changes
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Fleet, kinds

QUEUE = "mqtt-subscription-aqos1"


@pytest.fixture
def fleet() -> Fleet:
    return Fleet(1)


def test_resumed_session_loses_the_filters_that_are_forbidden_now(fleet: Fleet) -> None:
    fleet.kept("a").subscribe(("secret", 1), ("$share/g/secret", 1), ("open", 1))
    fleet.change(changes.set_topic_permission(0, "guest", "/", "amq.topic", ".*", "^open$"))
    device = fleet.kept("a")
    fleet.connect().send(wire.publish("secret"), wire.publish("open"))
    assert (device.connack.is_present, device.messages()) == (True, [("open", b"")])


def test_purge_leaves_the_deliveries_that_have_begun(fleet: Fleet) -> None:
    device, publisher, operator = fleet.kept("a"), fleet.connect(), fleet.amqp()
    device.subscribe(("t", 2))
    publisher.publish("t", b"begun", qos=2)
    device.drop()
    publisher.publish("t", b"waiting", qos=1)
    operator.amqp.purge(1, QUEUE)
    fleet.finish(operator)
    device = fleet.kept("a")
    assert device.messages() == [("t", b"begun")]
    assert kinds(device.send(wire.ack("PUBREC", 1))) == [("PUBREL", 0)]


def test_exclusive_consumer_keeps_the_client_out_for_its_time(fleet: Fleet) -> None:
    device, operator = fleet.kept("a"), fleet.amqp()
    device.subscribe(("t", 1))
    device.drop()
    operator.amqp.consume(1, QUEUE, "tag", exclusive=True)
    fleet.finish(operator)
    assert fleet.kept("a").connack is None
    operator.drop()
    fleet.wait()
    assert fleet.kept("a").connack.is_present
