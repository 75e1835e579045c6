"""The packets of a client whose connection is open."""

import gc
import sys
import tracemalloc

import pytest

from node.limits import MQTT_FILTERS_MAX, MQTT_PROPERTIES_BYTES_MAX
from node.protocols.mqtt.connection.events import (
    Acks,
    Closed,
    Disconnect,
    FilterRequest,
    Publish,
    Subscribe,
    Unsubscribe,
)
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.wire.packets import PacketType
from node.protocols.mqtt.wire.reasons import Reason
from tests.protocols.mqtt import client
from tests.protocols.mqtt.client import ack, disconnect, packet, publish, subscribe, unsubscribe
from tests.protocols.mqtt.transcript import VERSIONS, connecting, opened


@pytest.mark.parametrize("version", VERSIONS)
def test_equal_publishes_are_one_event(version: int) -> None:
    payloads = [bytes(size) for size in (0, 1, 127, 128, 16_384, 5)]
    data = b"".join(
        publish("a/é", payload, version=version, qos=1, packet_id=255 + at, dup=at == 2)
        for at, payload in enumerate(payloads)
    )
    data += publish("a/è", version=version, qos=1) + publish("a/è", b"r", version=version, retain=True)
    assert opened(version).send(data) == [
        Publish(Header("a/é", 1), payloads, list(range(255, 261))),
        Publish(Header("a/è", 1), [b""], [1]),
        Publish(Header("a/è", 0, True), [b"r"], []),
    ]


def test_properties_keep_their_order_and_lose_alias_and_expiry() -> None:
    kept = [("user_property", ("k", "2\n")), ("payload_format", 1), ("user_property", ("k", "1"))]
    data = publish("t", properties=[kept[0], ("topic_alias", 3), kept[1], ("message_expiry", 8), kept[2]])
    header = Header("t", 0, False, client.encode_properties(kept), 8, 1_700_000_000_000)
    core = opened().core
    core.wall_ms = 1_700_000_000_000
    assert core.receive_data(data, 5) == [Publish(header, [b""], [])]


def test_properties_of_the_same_length_end_a_run() -> None:
    events = opened().send(b"".join(publish("t", properties={"content_type": each}) for each in "ab"))
    assert events == [Publish(Header("t", properties=b"\3\0\1" + each), [b""], []) for each in (b"a", b"b")]


def test_aliases_are_resolved_for_each_connection() -> None:
    def aliased(topic: str) -> bytes:
        return publish(topic, b"x", properties={"topic_alias": 64})

    assert opened().send(aliased("a") + aliased("") + aliased("b") + aliased("")) == [
        Publish(Header(topic), [b"x", b"x"], []) for topic in "ab"
    ]
    (event,) = opened().send(aliased(""))
    assert event == Closed(Reason.PROTOCOL_ERROR, "the topic alias 64 has not been set on this connection")


def test_acks_are_joined_by_kind_and_reason() -> None:
    data = ack("PUBACK", 1) + ack("PUBACK", 256, 0) + ack("PUBACK", 3, 0, {"reason_string": "ok"})
    data += ack("PUBREC", 4) + ack("PUBREC", 5, 0x80) + ack("PUBREL", 6) + ack("PUBCOMP", 65535, 0x92)
    assert opened().send(data) == [
        Acks(PacketType.PUBACK, [1, 256, 3], 0),
        Acks(PacketType.PUBREC, [4], 0),
        Acks(PacketType.PUBREC, [5], 0x80),
        Acks(PacketType.PUBREL, [6], 0),
        Acks(PacketType.PUBCOMP, [65535], 0x92),
    ]


def test_subscribe_and_unsubscribe() -> None:
    options = 2 + client.NO_LOCAL + client.RETAIN_AS_PUBLISHED + client.NO_RETAINED
    data = subscribe(7, ("a/#", options), ("/" * 200, 0), properties={"subscription_id": 268_435_455})
    assert opened().send(data + unsubscribe(8, "a", "b")) == [
        Subscribe(7, [FilterRequest("a/#", 2, True, True, 2), FilterRequest("/" * 200, 0)], 268_435_455),
        Unsubscribe(8, ["a", "b"]),
    ]


def test_3_1_may_repeat_with_dup() -> None:
    data = b"\x8a" + subscribe(1, ("a", 1), version=3)[1:] + b"\x6a\2\0\2"
    assert opened(3).send(data) == [Subscribe(1, [FilterRequest("a", 1)], 0), Acks(PacketType.PUBREL, [2], 0)]


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        (disconnect(), Disconnect(False, None)),
        (disconnect(4), Disconnect(True, None)),
        (disconnect(0x80), Disconnect(True, None)),
        (disconnect(0, {"session_expiry": 9}), Disconnect(False, 9)),
        (disconnect(0, {"session_expiry": 0}), Disconnect(False, 0)),
    ],
)
def test_nothing_follows_disconnect(data: bytes, expected: Disconnect) -> None:
    peer = opened(properties={"session_expiry": 1})
    assert peer.send(data + publish("t")) == [expected]
    assert peer.send(publish("t")) == []
    assert (peer.output(), peer.core.closing, peer.core.has_output) == (b"", True, True)


FAULTS = {
    Reason.MALFORMED_PACKET: {
        "length of five bytes": b"\x30\x80\x80\x80\x80\x01",
        "property length not minimal": packet(0x30, b"\0\1t\x80\0"),
        "QoS 3": publish("t", qos=3),
        "DUP at QoS 0": publish("t", dup=True),
        "empty PUBLISH": packet(0x30),
        "topic cut off": packet(0x30, b"\0\5t"),
        "packet id cut off": packet(0x32, b"\0\1t\1"),
        "no property length": packet(0x30, b"\0\1t"),
        "properties cut off": packet(0x30, b"\0\1t\5\1\1"),
        "property cut off": publish("t", properties=b"\2\0"),
        "unknown property": publish("t", properties=b"\4\0"),
        "property of another packet": publish("t", properties={"session_expiry": 1}),
        "property not UTF-8": publish("t", properties={"user_property": ("k", b"\xff")}),
        "property with U+0000": publish("t", properties={"content_type": "\0"}),
        "topic with +": publish("a/+"),
        "topic with #": publish("a#"),
        "topic with U+0000": publish("a\0"),
        "topic with a control character": publish("a\x7f"),
        "topic with a noncharacter": publish("\U0001ffff"),
        "topic with a surrogate": publish(b"\xed\xa0\x80"),
        "topic overlong": publish(b"\xc0\xaf"),
        "topic too deep": publish("/" * 201),
        "filter too deep": subscribe(1, ("/" * 201, 0)),
        "filter not UTF-8": unsubscribe(1, b"\xff"),
        "reserved options": subscribe(1, ("a", 0x40)),
        "no options": packet(0x82, b"\0\1\0\0\1a"),
        "flags of SUBSCRIBE": b"\x80" + subscribe(1, ("a", 0))[1:],
        "flags of PUBREL": b"\x60\2\0\1",
        "flags of PUBACK": b"\x42\2\0\1",
        "flags of DISCONNECT": b"\xe1\0",
        "short PUBACK": packet(0x40, b"\1"),
        "long PUBACK": packet(0x40, b"\0\1\0\0\0"),
        "long PINGREQ": packet(0xC0, b"\0"),
    },
    Reason.PROTOCOL_ERROR: {
        "second CONNECT": client.connect(),
        **{f"type {kind}": packet(kind << 4) for kind in (0, 2, 9, 11, 13, 15)},
        "empty topic": publish(""),
        "PUBLISH 0": publish("t", qos=1, packet_id=0),
        "PUBACK 0": ack("PUBACK", 0),
        "SUBSCRIBE 0": subscribe(0, ("a", 0)),
        "UNSUBSCRIBE 0": unsubscribe(0, "a"),
        "property twice": publish("t", properties=[("content_type", "a")] * 2),
        "payload format 2": publish("t", properties={"payload_format": 2}),
        "response topic with a wildcard": publish("t", properties={"response_topic": "a/#"}),
        "response topic empty": publish("t", properties={"response_topic": ""}),
        "subscription id in PUBLISH": publish("t", properties={"subscription_id": 1}),
        "subscription id 0": subscribe(1, ("a", 0), properties={"subscription_id": 0}),
        "SUBSCRIBE without filter": subscribe(1),
        "UNSUBSCRIBE without filter": unsubscribe(1),
        "subscription at QoS 3": subscribe(1, ("a", 3)),
        "retain handling 3": subscribe(1, ("a", 0x30)),
        "reason of PUBACK": ack("PUBACK", 1, 0x92),
        "reason of PUBREL": ack("PUBREL", 1, 0x10),
        "reason of DISCONNECT": disconnect(1),
        "session expiry from 0": disconnect(0, {"session_expiry": 1}),
    },
    Reason.TOPIC_ALIAS_INVALID: {
        f"alias {alias}": publish("t", properties={"topic_alias": alias}) for alias in (0, 65)
    },
    Reason.PACKET_TOO_LARGE: {
        "announced only": b"\x30" + client.varint(1 << 24),
        "properties": publish("t", properties={"correlation_data": bytes(MQTT_PROPERTIES_BYTES_MAX)}),
    },
    Reason.QUOTA_EXCEEDED: {"filters": unsubscribe(1, *["a"] * (MQTT_FILTERS_MAX + 1))},
}


@pytest.mark.parametrize(("reason", "case"), [(reason, case) for reason in FAULTS for case in FAULTS[reason]])
def test_a_fault_ends_the_connection_after_the_packets_before_it(reason: Reason, case: str) -> None:
    data = FAULTS[reason][case]
    # Each of these starts a run, which the faulty packet must not join.
    for before in (publish("t"), publish("t", qos=1), ack("PUBACK", 1)):
        peer = opened()
        first, last = peer.send(before + data + before)
        assert [first] == opened().send(before)
        assert isinstance(last, Closed)
        assert last.reason is reason
        assert (peer.output(), peer.core.closing) == (bytes((0xE0, 1, reason)), True)


@pytest.mark.parametrize(
    "data",
    [b"\xe2\0", disconnect(0), subscribe(1, ("a", 4), version=4), b"\x6a\2\0\1", packet(0xF0)],
)
def test_3_1_1_is_closed_without_a_packet(data: bytes) -> None:
    peer = opened(4)
    assert [type(event) for event in peer.send(data)] == [Closed]
    assert (peer.output(), peer.core.closing) == (b"", True)


@pytest.mark.parametrize("size_bytes", [100, 1000])
def test_the_packet_limit_is_exact(size_bytes: int) -> None:
    payload = bytes(size_bytes)
    peer = opened(options={"packet_bytes_max": len(publish("t", payload))})
    first, last = peer.send(publish("t", payload) * 2 + publish("t", payload + b"x"))
    assert first == Publish(Header("t"), [payload] * 2, [])
    assert isinstance(last, Closed)
    assert last.reason is Reason.PACKET_TOO_LARGE


def test_a_subscribe_whose_answer_cannot_be_sent_is_refused() -> None:
    peer = opened(properties={"maximum_packet_size": 20})
    events = peer.send(subscribe(1, *[("a", 0)] * 15) + subscribe(2, *[("a", 0)] * 16))
    assert [type(event) for event in events] == [Subscribe, Closed]


def test_a_large_packet_is_not_copied_at_each_read() -> None:
    payload = bytes(1 << 20)
    data = publish("t", payload)
    peer = opened()
    peer.send(data[:-1000])
    assert peer.core.partial_bytes == len(data)
    peer.send(data[-1000:-900])  # the buffer grows, with space to spare
    tracemalloc.start()
    try:
        for at in range(-900, -100, 100):
            assert peer.send(data[at : at + 100]) == []
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak_bytes < 10_000
    assert peer.send(data[-100:]) == [Publish(Header("t"), [payload], [])]
    assert peer.core.partial_bytes == 0


def test_an_idle_connection_holds_no_buffer() -> None:
    peer = opened()
    data = publish("t", b"x") + client.PINGREQ
    peer.send(data[:3])
    peer.send(data[3:])
    peer.output()
    parts = [each for part in gc.get_referents(peer.core) for each in (part, *gc.get_referents(part))]
    buffers = [each for each in parts if type(each) in (bytes, bytearray, list)]
    assert [each for each in buffers if sys.getsizeof(each) > sys.getsizeof(type(each)())] == []
    assert not [each for each in gc.get_referents(peer.core) if isinstance(each, dict)]


def test_a_ping_that_is_answered_at_once_keeps_the_connection_alive() -> None:
    core = opened(keep_alive_s=10).core
    assert core.answer_ping(client.PINGREQ, 7_000) == b"\xd0\0"
    assert (core.due_ms, core.has_output) == (19_500, False)
    assert (core.tick(19_500), core.due_ms) == ([], 22_000)


def test_only_a_whole_ping_with_nothing_before_it_is_answered_at_once() -> None:
    within_a_payload, behind_output = opened(), opened()
    within_a_payload.send(publish("t", client.PINGREQ)[:-2])
    behind_output.deliver(Header("t"), [b"x"])
    for peer in (connecting(), within_a_payload, behind_output):
        assert peer.core.answer_ping(client.PINGREQ, 0) == b""
    assert opened().core.answer_ping(b"\xe0\0", 0) == b""
