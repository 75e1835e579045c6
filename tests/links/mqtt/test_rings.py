"""Bridges that form a ring, and clients that publish a bridged message again."""

from functools import partial

import pytest

from node.limits import MQTT_PROPERTIES_BYTES_MAX
from node.links.mqtt import topics
from node.links.mqtt.bridge import Bridge
from node.links.mqtt.settings import parse_bridge
from node.protocols.mqtt.session.service import MqttService
from node.protocols.mqtt.session.session import MqttSession
from tests.links.mqtt.sites import Device, Puppet, Sites, topic
from tests.links.pair import Network
from tests.protocols.mqtt import client as wire

OWN = [("user_property", ("k", "v")), ("payload_format", 1), ("correlation_data", topics.FIRST_HOP)]
STEPS_MAX = 500


class Mesh(Network):
    """Each way is a bridge, as in `("a", "b", topic())`. `devices` subscribe with `options`."""

    def __init__(self, *ways, **options):
        super().__init__()
        for name in sorted({name for way in ways for name in way[:2]}):
            broker = self.broker(name)
            broker.sessions["mqtt"] = partial(MqttSession, service=broker.core.service(MqttService))
        self.devices = {name: Device(broker, **options) for name, broker in self.brokers.items()}
        for key, (near, far, entry) in enumerate(ways, 1):
            settings = parse_bridge("/", {"uri": f"mqtt://{far}", "topics": [entry]}).with_client_ids(key)
            self.tickers.append(Bridge(self.brokers[near].context(key), settings, ""))
        self.wait(2)

    def publish(self, name, *message, **options):
        self.devices[name].publish(*message, **options)
        for _ in range(4):
            self.tick()
            assert not all(self.step() for _ in range(STEPS_MAX)), "the message still circles"

    @property
    def counts(self):
        return [len(each.messages) for each in self.devices.values()]

    @property
    def dropped(self):
        return [each.status().dropped for each in self.tickers]


@pytest.mark.parametrize("qos", [0, 1, 2])
def test_a_message_leaves_a_ring_and_the_bridge_says_so(qos):
    mesh = Mesh(*[(*pair, topic(direction="out")) for pair in ("ab", "bc", "ca")], options=0)
    mesh.publish("a", "t", b"x", qos=qos, properties=OWN)
    assert (mesh.counts, mesh.dropped) == ([2, 2, 1], [0, 1, 0])
    assert "topic 't': it has crossed this bridge before" in mesh.tickers[1].status().last_error
    assert all(each.properties == OWN for device in mesh.devices.values() for each in device.messages)


@pytest.mark.parametrize(
    "ways",
    [
        [("a", "b", topic()), ("b", "a", topic())],
        [("a", "b", topic(direction="in")), ("b", "a", topic(direction="in"))],
        [("a", "b", topic(direction="out", remote="x/")), ("b", "a", topic(direction="out", local="x/"))],
        [(*pair, topic()) for pair in ("ab", "bc", "ca")],
    ],
)
def test_a_retained_message_comes_to_rest_at_each_broker(ways):
    mesh = Mesh(*ways, options=0)
    mesh.publish("a", "t", b"x", retain=True)
    assert all(mesh.counts)
    assert any(mesh.dropped)
    assert all(Device(each).payloads == [b"x"] for each in mesh.brokers.values())


def test_an_application_can_send_the_same_message_back_and_forth():
    mesh = Mesh(("a", "b", topic()), options=wire.NO_LOCAL)
    properties = OWN
    for here, there in ("ab", "ba") * 4:
        mesh.publish(here, "t", b"x", properties=properties)
        properties = mesh.devices[there].messages[-1].properties
    assert (mesh.counts, mesh.dropped, properties) == ([4, 4], [0], OWN)


@pytest.mark.parametrize("changed", [pytest.param("topic", marks=pytest.mark.long), "payload"])
def test_a_reply_that_copies_the_hops_is_a_new_message(changed):
    """So do the clients of other brokers, which get the property."""
    mesh, properties, rounds = Mesh(("a", "b", topic())), OWN, topics.HOPS_MAX
    for number, (here, there) in enumerate(("ab", "ba") * rounds):
        message = (f"t/{number}", b"x") if changed == "topic" else ("t", b"%d" % number)
        mesh.publish(here, *message, properties=properties)
        properties = mesh.devices[there].messages[-1].properties
    *own, (_, (name, hops)) = properties
    assert (mesh.counts, mesh.dropped, own, name) == ([rounds, rounds], [0], OWN, "x-bridge-hops")
    assert len(hops.split()) == 1 + (topics.HOPS_MAX if changed == "topic" else 1)


@pytest.mark.parametrize("value", ["", " ", "é " * 20_000, "8cdc1683 " + "a" * 60_000, "8cdc1683 é"], ids=len)
def test_any_value_of_the_property_crosses(value):
    mesh = Mesh(("a", "b", topic()))
    mesh.publish("a", "t", b"x", properties=[("user_property", ("x-bridge-hops", value))])
    ((_, (_, hops)),) = mesh.devices["b"].messages[0].properties
    assert len(hops) < 50


def test_a_message_that_has_no_room_for_its_hops_crosses_without_them():
    sites = Sites()
    puppet = Puppet(sites, maximum_packet_size=100)
    sites.start(uri="mqtt://puppet")
    sites.near.publish("t", bytes(90), qos=0)
    sites.wait(1)
    assert [(len(each.payload), each.properties) for each in puppet.take()] == [(90, [])]
    full = [("user_property", ("k", "v" * (MQTT_PROPERTIES_BYTES_MAX - 6)))]
    sites.start()
    sites.near.publish("t", b"x", properties=full)
    sites.wait(1)
    assert [each.properties for each in sites.far.messages] == [full]
