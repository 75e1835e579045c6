"""From the first byte to CONNACK, and the timeouts."""

import pytest

from node.limits import LOGIN_TIMEOUT_MS, MQTT_CONNECT_BYTES_MAX, MQTT_EARLY_BYTES_MAX, NEVER_MS
from node.protocols.mqtt.connection.events import (
    Closed,
    Connect,
    Event,
    FilterRequest,
    Publish,
    Subscribe,
    Will,
)
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.wire.reasons import Reason
from tests.protocols.mqtt import client
from tests.protocols.mqtt.client import connect, packet, string
from tests.protocols.mqtt.transcript import VERSIONS, Transcript, connecting, opened


def closed(events: list[Event]) -> Closed:
    (event,) = events
    assert isinstance(event, Closed)
    return event


def with_flags(version: int, flags: int, payload: bytes = b"") -> bytes:
    start = string("MQIsdp" if version == 3 else "MQTT") + bytes((version, flags, 0, 0))
    return packet(0x10, start + b"\0" * (version == 5) + string("c") + payload)


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("is_clean", [True, False])
def test_connect(version: int, is_clean: bool) -> None:
    peer = Transcript(version)
    will = client.Will("w/1", b"gone", 2, True)
    data = connect(
        "é", version=version, clean=is_clean, keep_alive_s=7, user="u", password=b"\0\xff", will=will
    )
    expiry_s = 0 if is_clean or version == 5 else 0xFFFFFFFF
    expected = Connect("é", is_clean, expiry_s, "u", b"\0\xff", Will(Header("w/1", 2, True), b"gone", 0))
    assert peer.send(data) == [expected]
    assert (peer.core.version, peer.core.keep_alive_s, peer.core.receive_maximum) == (version, 7, 65535)
    assert not peer.core.is_open
    assert not peer.core.has_output


def test_connect_with_properties() -> None:
    peer = Transcript()
    will = client.Will("w", properties={"will_delay": 9, "content_type": "t", "message_expiry": 3})
    data = connect(
        "", clean=False, password="p", will=will, properties={"session_expiry": 5, "receive_maximum": 2}
    )
    header = Header("w", properties=b"\x03\x00\x01t", expiry_s=3)
    assert peer.send(data, 77) == [Connect("", False, 5, None, b"p", Will(header, b"", 9))]
    assert peer.core.receive_maximum == 2
    assert not header.is_expired(10**12), "the interval begins when the will is published"


def test_a_password_is_not_printed() -> None:
    assert "secret" not in repr(Transcript().send(connect(user="u", password="secret")))


@pytest.mark.parametrize("flags", [0xC2, 0x03, 0x2A])
def test_3_1_is_lenient_about_flags(flags: int) -> None:
    assert Transcript(3).send(with_flags(3, flags)) == [Connect("c", True, 0, None, None, None)]


@pytest.mark.parametrize(
    ("version", "expected"),
    [(3, "20020000"), (4, "20020100"), (5, "2017 0100 14 220040 12000161 1100000009 27000003e8 210400")],
)
def test_connack(version: int, expected: str) -> None:
    peer = connecting(version, {"packet_bytes_max": 1000})
    peer.core.accept(is_present=True, assigned_id="a", session_expiry_s=9)
    assert peer.output() == bytes.fromhex(expected)
    assert peer.core.is_open


@pytest.mark.parametrize(
    ("reason", "code_of_3", "code_of_5"),
    [
        (Reason.CLIENT_IDENTIFIER_NOT_VALID, 2, 0x85),
        (Reason.QUOTA_EXCEEDED, 3, 0x97),
        (Reason.BAD_USER_NAME_OR_PASSWORD, 4, 0x86),
        (Reason.NOT_AUTHORIZED, 5, 0x87),
        (Reason.SERVER_SHUTTING_DOWN, 3, 0x88),
        (Reason.SESSION_TAKEN_OVER, 3, 0x80),
    ],
)
def test_refusal(reason: Reason, code_of_3: int, code_of_5: int) -> None:
    for version, expected in ((4, (0x20, 2, 0, code_of_3)), (5, (0x20, 3, 0, code_of_5, 0))):
        peer = connecting(version)
        peer.send(client.publish("t", version=version))
        peer.core.refuse(reason, "no")
        peer.core.accept(is_present=False)
        assert peer.send(b"") == []
        assert (peer.output(), peer.core.closing) == (bytes(expected), True)


BAD_CONNECTS = {
    "name": (packet(0x10, string("MQTX") + b"\4\2\0\0\0\0"), 0x82, ""),
    "level 3 of MQTT": (packet(0x10, string("MQTT") + b"\3"), 0x84, "20020001"),
    "level 6": (connect(version=6), 0x84, "2003008400"),
    "bridge of level 2": (connect(version=2, is_bridge=True), 0x84, "20020001"),
    "flags of the packet, 4": (b"\x12" + connect(version=4)[1:], 0x81, ""),
    "flags of the packet, 5": (b"\x11" + connect()[1:], 0x81, "2003008100"),
    "length": (b"\x10\xff\xff\xff\xff", 0x81, ""),
    "too large": (b"\x10" + client.varint(MQTT_CONNECT_BYTES_MAX), 0x95, ""),
    "reserved flag, 4": (with_flags(4, 3), 0x81, ""),
    "reserved flag, 5": (with_flags(5, 3), 0x81, "2003008100"),
    "will QoS alone": (with_flags(4, 0x0A), 0x81, ""),
    "will retain alone": (with_flags(5, 0x22), 0x81, "2003008100"),
    "will QoS 3": (connect(will=client.Will("w", qos=3)), 0x81, "2003008100"),
    "will wildcard": (connect(will=client.Will("w/#")), 0x81, "2003008100"),
    "will topic empty": (connect(will=client.Will("")), 0x82, "2003008200"),
    "will alias": (connect(will=client.Will("w", properties={"topic_alias": 1})), 0x81, "2003008100"),
    "password alone": (connect(version=4, password="p"), 0x81, ""),
    "user missing": (with_flags(4, 0x82), 0x81, ""),
    "user with a line break": (connect(user="a\nb"), 0x81, "2003008100"),
    "bytes left over": (with_flags(4, 2, b"x"), 0x81, ""),
    "no id, 3.1": (connect("", version=3), 0x85, "20020002"),
    "no id, kept": (connect("", version=4, clean=False), 0x85, "20020002"),
    "id with U+0000, 4": (connect("\0", version=4), 0x81, ""),
    "id with U+0000, 5": (connect("\0"), 0x85, "2003008500"),
    "enhanced authentication": (connect(properties={"authentication_method": "X"}), 0x8C, "2003008c00"),
    "authentication data": (connect(properties={"authentication_data": b"x"}), 0x82, "2003008200"),
    "receive maximum 0": (connect(properties={"receive_maximum": 0}), 0x82, "2003008200"),
    "packet size 0": (connect(properties={"maximum_packet_size": 0}), 0x82, "2003008200"),
    "packet size 15": (connect(properties={"maximum_packet_size": 15}), 0x95, "2003009500"),
    "packet size 4": (connect(properties={"maximum_packet_size": 4}), 0x95, ""),
    "problem information 2": (connect(properties={"request_problem_information": 2}), 0x82, "2003008200"),
    "response information 2": (connect(properties={"request_response_information": 2}), 0x82, "2003008200"),
    "property twice": (connect(properties=[("session_expiry", 1)] * 2), 0x82, "2003008200"),
    "property of a server": (connect(properties={"maximum_qos": 1}), 0x81, "2003008100"),
}


@pytest.mark.parametrize("case", BAD_CONNECTS)
def test_bad_connect(case: str) -> None:
    data, reason, answer = BAD_CONNECTS[case]
    peer = Transcript()
    assert closed(peer.send(data)).reason == reason
    assert (peer.output().hex(), peer.core.closing) == (answer, True)


@pytest.mark.parametrize(
    ("data", "words"),
    [
        (b"AMQP\0\0\x09\x01", "speaks AMQP"),
        (b"GET /ws HTTP/1.1\r\n", "speaks HTTP"),
        (b"\x16\x03\x01\x02\x00", "speaks TLS"),
        (b"PROXY TCP4", "PROXY header"),
        (client.PINGREQ, "no CONNECT"),
    ],
)
def test_another_protocol_is_named(data: bytes, words: str) -> None:
    peer = Transcript()
    assert words in closed(peer.send(data)).text
    assert (peer.output(), peer.core.closing) == (b"", True)


def test_connack_respects_the_maximum_packet_size() -> None:
    opened(properties={"maximum_packet_size": 16})
    peer = connecting(properties={"maximum_packet_size": 16})
    peer.core.accept(is_present=False, assigned_id="a")
    assert (peer.output().hex(), peer.core.closing) == ("2003009500", True)


@pytest.mark.parametrize(("is_offered", "announced"), [(True, None), (False, 0)])
def test_connack_may_deny_subscription_identifiers(is_offered: bool, announced: int | None) -> None:
    peer = connecting(options={"offers_subscription_ids": is_offered})
    peer.core.accept(is_present=False)
    assert peer.packets()[0].get("subscription_id_available") == announced
    (event,) = peer.send(client.subscribe(1, ("t", 0), properties={"subscription_id": 3}))
    assert event == Subscribe(1, [FilterRequest("t", 0)], 3)


def test_packets_wait_for_connack() -> None:
    peer = Transcript()
    assert len(peer.send(connect() + client.publish("t", b"1"))) == 1
    assert peer.send(client.PINGREQ) == []
    assert peer.output() == b""
    peer.core.accept(is_present=False)
    assert peer.send(b"") == [Publish(Header("t"), [b"1"], [])]
    assert [each.kind for each in peer.packets()] == ["CONNACK", "PINGRESP"]


def test_what_waits_for_connack_is_bounded() -> None:
    peer = connecting()
    assert peer.send(bytes(MQTT_EARLY_BYTES_MAX)) == []
    assert peer.core.partial_bytes == MQTT_EARLY_BYTES_MAX
    assert closed(peer.send(b"\0")).reason is Reason.QUOTA_EXCEEDED
    assert peer.core.partial_bytes == 0


def test_a_slow_connect_does_not_extend_its_timeout() -> None:
    peer = Transcript()
    peer.send(connect()[:5], 9_000)
    assert peer.core.tick(9_999) == []
    assert "no CONNECT" in closed(peer.core.tick(10_000)).text
    assert (peer.core.closing, peer.core.due_ms) == (True, NEVER_MS)


def test_the_wait_for_connack_is_bounded_and_not_by_the_keep_alive() -> None:
    peer = connecting(keep_alive_s=1)
    peer.core.reading_paused = True
    assert peer.core.tick(LOGIN_TIMEOUT_MS - 1) == []
    assert closed(peer.core.tick(LOGIN_TIMEOUT_MS)).reason is Reason.SERVER_BUSY
    assert (peer.output(), peer.core.closing) == (b"", True)


@pytest.mark.parametrize(("version", "answer"), [(4, ""), (5, "e0018d")])
def test_keep_alive(version: int, answer: str) -> None:
    peer = connecting(version, keep_alive_s=2)
    peer.core.now_ms = 60_000
    peer.core.accept(is_present=False)
    assert peer.core.tick(60_000) == [], "it counts from CONNACK"
    assert peer.core.due_ms == 62_500, "between the keep alive and its end, to tell whether the node runs"
    peer.output()
    peer.send(client.PINGREQ, 62_000)
    assert peer.output() == b"\xd0\x00"
    peer.send(b"", 64_000)
    assert peer.core.tick(64_999) == []
    assert closed(peer.core.tick(65_000)).reason is Reason.KEEP_ALIVE_TIMEOUT
    assert (peer.output().hex(), peer.core.closing) == (answer, True)


def test_silence_does_not_count_without_keep_alive_or_while_reading_is_paused() -> None:
    assert opened().core.due_ms == NEVER_MS
    core = opened(keep_alive_s=2).core
    core.reading_paused = True
    assert core.tick(3_000) == []
    core.reading_paused = False
    assert (core.tick(core.due_ms), core.due_ms) == ([], 6_000)


def test_silence_is_not_held_against_a_client_when_the_node_stalled() -> None:
    """Its PINGREQ may wait in the socket. Otherwise a stall would close all devices, and publish their wills."""
    core = opened(keep_alive_s=2).core
    assert core.tick(1_900) == core.tick(3_100) == core.tick(5_600) == core.tick(6_099) == []
    assert closed(core.tick(6_100)).reason is Reason.KEEP_ALIVE_TIMEOUT
