"""Limits, oddities and faults that Warren does not have, played by a puppet."""

from functools import partial

import pytest

from node.links.interfaces import State
from node.management.links import LinkChanges
from node.management.view.node import NodeView
from node.protocols.mqtt.session.service import MqttService
from node.protocols.mqtt.session.session import MqttSession
from tests.links.managed import Site
from tests.links.mqtt.sites import Puppet, Sites, numbers, topic
from tests.protocols.mqtt import client as wire


def started(*topics, keys=None, **announced):
    sites = Sites()
    sites.context = sites.a.context(message_bytes_max=200_000)
    puppet = Puppet(sites, **announced)
    sites.start(*topics, uri="mqtt://puppet", **keys or {})
    return sites, puppet


def test_the_limits_in_connack_are_honoured_and_shown():
    sites, puppet = started(receive_maximum=3, maximum_qos=1, retain_available=0, maximum_packet_size=100)
    assert "takes at most QoS 1, and retains nothing" in sites.status.last_error
    sites.near.publish("t", *numbers(12), bytes(100), b"behind", qos=2, retain=True)
    counts = []
    for _ in range(6):
        sites.wait(0.25)
        packets = puppet.take()
        assert all((each.qos, each.retain) == (1, False) for each in packets)
        counts.append(len(packets))
        puppet.say(*[wire.ack("PUBACK", each.packet_id) for each in packets])
    assert counts == [1, 2, 3, 3, 3, 0]
    sites.wait(1)
    assert "its packet has 108 bytes, and the limit is 100" in sites.status.reason


def test_a_message_without_an_acknowledgement_is_repeated_on_a_new_connection():
    sites, puppet = started(topic(qos=1))
    sites.near.publish("t", b"x")
    sites.wait(12)
    assert "does not acknowledge" in sites.status.reason
    sites.wait(52)
    assert [(each.packet_id, each.dup) for each in puppet.take()] == [(1, False), (1, True)]


def test_silence_is_noticed_by_the_keep_alive_of_the_broker():
    sites, puppet = started(server_keep_alive=2)
    sites.wait(6)
    assert sites.status.last_error == ""
    puppet.is_awake = False
    sites.wait(5)
    assert sites.status.last_error == "mqtt://puppet: no answer for 4 s"


def test_qos_0_is_not_written_to_a_broker_that_does_not_read():
    sites, puppet = started(topic(qos=0))
    puppet.is_awake = False
    sites.near.publish("t", *numbers(30, 100_000))
    sites.wait(1)
    assert len(puppet.take()) == 22
    puppet.say(b"\xd0\0")
    sites.wait(1)
    assert len(puppet.take()) == 8


def test_a_packet_id_that_names_another_message_is_no_repetition():
    sites, puppet = started()
    for payload, dup in ((b"1", False), (b"1", True), (b"2", True), (b"2", False)):
        puppet.say(wire.publish("t", payload, qos=2, dup=dup))
        sites.wait(0.5)
    assert sites.near.payloads == [b"1", b"2", b"2"]


def test_packets_for_an_earlier_owner_do_no_harm():
    sites, puppet = started()
    puppet.say(*[wire.ack(kind, 9) for kind in ("PUBACK", "PUBREC", "PUBCOMP", "PUBREL")])
    sites.wait(1)
    assert ([each.kind for each in puppet.take()], sites.status.state) == (["PUBCOMP"], State.RUNNING)


@pytest.mark.each_choice
@pytest.mark.parametrize("on_refusal", ["wait", "drop"])
@pytest.mark.parametrize(
    ("name", "size_bytes", "text"),
    [("a\nb", 1, "contains U+000A"), (b"\xff", 1, "not UTF-8"), ("t", 500_000, "message_size_bytes_max")],
)
def test_a_message_that_warren_cannot_take_does_not_end_the_connection(name, size_bytes, text, on_refusal):
    sites, puppet = started(keys={"on_refusal": on_refusal})
    data = wire.publish("before", qos=1) + wire.publish(name, bytes(size_bytes), qos=1, packet_id=2)
    data += wire.publish("behind", qos=1, packet_id=3)
    step = len(data) // 30
    for at in range(0, len(data), step):
        puppet.say(data[at : at + step])
        sites.step()
    sites.wait(2)
    assert text in sites.status.last_error
    expected = (["before"], [1]) if on_refusal == "wait" else (["before", "behind"], [1, 2, 3])
    assert (sites.near.topics, [each.packet_id for each in puppet.take()]) == expected
    assert puppet.connections == 1


@pytest.mark.parametrize(
    ("answer", "text"),
    [
        (b"HTTP/1.1 400", "the answer is not MQTT"),
        (b"\x20\2\0\1", 'set protocol-version to "3.1.1"'),
        (b"\x20\0", "CONNACK is cut off"),
        (b"\x20\xff\xff\x7f", "CONNACK has 2097151 bytes"),
        (b"\x20\3\0\0\0\xe0\1\x8e", "does another client have its client-id?"),
    ],
)
def test_a_failed_login_says_what_to_do(answer, text):
    sites = Sites()
    puppet = Puppet(sites)
    puppet.connack = answer
    sites.start(uri="mqtt://puppet")
    sites.wait(4)
    assert text in sites.status.reason
    assert puppet.connections == 3


def test_operators_see_the_words_of_a_broker_without_control_characters():
    site = Site()
    terms = wire.encode_properties({"reason_string": "go\u202eaway"})
    Puppet(site.network).connack = wire.packet(0x20, bytes((0, 0x87, len(terms))) + terms)
    value = {"uri": "mqtt://puppet", "topics": [topic()]}
    site.here.sessions["mqtt"] = partial(MqttSession, service=site.here.core.service(MqttService))
    site.submit(
        LinkChanges(NodeView(site.here.core), None).set(("/", "mqtt-bridge", "b"), value, is_paused=False)(0)
    )
    assert site.row["reason"].endswith("not authorized (go?away)")
    assert site.row["last_error"] == site.row["reason"]


def test_no_bytes_of_a_broker_raise():
    sites, puppet = started(keys={"on_refusal": "drop"})
    samples = [wire.publish("a/b", b"x", qos=2, properties={"message_expiry": 9, "content_type": "t"})]
    samples += [wire.ack("PUBREC", 1, 0x87, {"reason_string": "no"}), wire.packet(0x90, b"\xf0\0\0\1")]
    for _ in range(100):
        data = bytearray(sites.rng.choice(samples))
        data[sites.rng.randrange(len(data))] = sites.rng.randrange(256)
        puppet.say(bytes(data))
        sites.wait(0.25)
        if sites.status.state is State.FAILED or data[1] != len(data) - 2:
            sites.start(uri="mqtt://puppet", on_refusal="drop", max_in_flight=1)
    assert sites.near.messages
