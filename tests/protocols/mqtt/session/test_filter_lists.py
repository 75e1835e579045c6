"""Topic permissions that are lists of filters, by every way to a topic."""

from node.message.properties import BasicProperties
from tests.protocols.mqtt.session.fleet import Fleet, kinds
from tests.protocols.mqtt.session.permissions import (
    NOT_AUTHORIZED,
    add_user,
    confine_guest,
    is_refused,
    topics,
)

HOME = "(*MQTT) !home/safe/# home/# v1.0/{client_id}"


def test_a_list_decides_what_is_published_and_delivered(fleet: Fleet) -> None:
    device = fleet.connect("d", **add_user(fleet, "ann", HOME))
    assert device.subscribe(("#", 0), ("work/#", 0), ("$SYS/#", 0)) == [0, NOT_AUTHORIZED, NOT_AUTHORIZED]
    allowed, forbidden = ["home", "home/safe.x", "v1.0/d"], ["home.x", "home/safe", "v1/0/d", "v1.0/e"]
    publisher = fleet.connect(node=2)
    for topic in allowed + forbidden:
        publisher.publish(topic)
    assert topics(device) == allowed
    for topic in allowed + forbidden:
        assert (("PUBACK", NOT_AUTHORIZED) in kinds(device.publish(topic, qos=1))) == (topic in forbidden)


def test_a_list_may_be_longer_than_a_pattern(fleet: Fleet) -> None:
    many = " ".join(["(*MQTT)", *[f"plant/line/{number}/#" for number in range(2_000)]])
    device = fleet.connect(**add_user(fleet, "ann", many))
    assert device.subscribe(("plant/line/1999/+", 0), ("plant/line/2000/+", 0)) == [0, NOT_AUTHORIZED]


def test_amqp_is_no_way_around_a_list(fleet: Fleet) -> None:
    watcher = fleet.connect(**add_user(fleet, "watcher"))
    watcher.subscribe(("#", 0))
    confine_guest(fleet, HOME)
    disguised = BasicProperties(headers={"x-mqtt-topic": "home.x"})
    for attempt, is_allowed in (
        (lambda amqp: amqp.publish(1, "amq.topic", "home.x", b""), True),
        (lambda amqp: amqp.publish(1, "amq.topic", "home.safe.x", b""), False),
        (lambda amqp: amqp.publish(1, "amq.topic", "home.x", b"", disguised), False),
        (lambda amqp: amqp.declare(1, "q"), True),
        (lambda amqp: amqp.bind(1, "q", "amq.topic", "home.x"), True),
        (lambda amqp: amqp.bind(1, "q", "amq.topic", "home.#"), False),
        (lambda amqp: amqp.declare(1, "mqtt-subscription-xqos1"), False),
        (lambda amqp: amqp.declare_exchange(1, "mqtt-share-x", "fanout"), False),
    ):
        worker = fleet.amqp()
        attempt(worker.amqp)
        assert is_refused(fleet.finish(worker)) != is_allowed
    assert topics(watcher) == ["home/x"]
