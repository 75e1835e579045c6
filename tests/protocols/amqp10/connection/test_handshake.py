"""Headers, SASL, open, idle time and close."""

from typing import Any

import pytest

from node.connection.lifecycle import ConnectionClosed, ConnectionClosing, Login
from node.errors import AccessRefused, ConnectionForced, NotAllowed, ResourceError
from node.limits import (
    CLOSE_DRAIN_TIMEOUT_MS,
    CLOSE_TIMEOUT_MS,
    HANDSHAKE_BUFFER_BYTES_MAX,
    HANDSHAKE_TIMEOUT_MS,
)
from node.protocols.amqp10.connection.events import Attached, Opened
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.frames import AMQP_HEADER, EMPTY_FRAME, SASL_HEADER, encode_frame
from tests.protocols.amqp10.connection.peers import Peers


def test_pipelined_frames_wait_for_the_login_and_the_vhost() -> None:
    peers = Peers()
    peers.unanswered = {Login, Opened}
    peers.client.connect("ann", "secret", "shop")
    peers.client.begin().sender("q")
    assert peers.transcript() == "sasl-mechanisms"
    assert peers.events == [Login("PLAIN", "ann", "secret")]
    peers.answer(peers.events.pop())
    assert peers.transcript() == "sasl-outcome"
    assert peers.events == [Opened("shop")]
    peers.answer(peers.events.pop())
    assert peers.transcript() == "open begin attach flow"


def test_handshake_may_come_byte_by_byte() -> None:
    peers = Peers()
    peers.client.connect(hostname="broker.example")
    peers.client.begin()
    for byte in peers.client.data_to_send():
        peers.feed(bytes([byte]))
    assert peers.transcript() == "sasl-mechanisms sasl-outcome open begin"
    assert peers.take(Opened) == [Opened(None)]


@pytest.mark.parametrize("header", [AMQP_HEADER, b"AMQP\x02\x01\x00\x00", b"AMQP\x03\x01\x01\x00"])
def test_other_header_is_answered_with_that_of_sasl(header: bytes) -> None:
    peers = Peers()
    peers.feed(header)
    assert peers.core.data_to_send() == [SASL_HEADER]
    assert peers.core.closing
    assert peers.take(ConnectionClosed)


def test_client_without_sasl_is_the_anonymous_user() -> None:
    peers = Peers(anonymous_user="nobody")
    peers.client.open()
    assert peers.transcript() == "open"
    assert peers.take(Login) == [Login("ANONYMOUS", "nobody", "")]


@pytest.mark.parametrize(("mechanism", "user"), [("EXTERNAL", "cn"), ("ANONYMOUS", "nobody")])
def test_response_cannot_choose_the_user(mechanism: str, user: str) -> None:
    peers = Peers("cn", anonymous_user="nobody")
    peers.client.log_in(mechanism, b"admin")
    assert peers.talk()[0] == p.SaslMechanisms(("PLAIN", "EXTERNAL", "ANONYMOUS"))
    assert peers.take(Login) == [Login(mechanism, user, "")]


def test_certificate_alone_brings_no_offer_of_external() -> None:
    """Proton would take it in place of its password."""
    peers = Peers("cn", takes_certificates=False)
    peers.client.log_in("PLAIN", b"\0a\0b")
    assert peers.talk() == [p.SaslMechanisms(("PLAIN",)), p.SaslOutcome(p.SASL_OK)]


def test_plain_without_a_response_is_challenged() -> None:
    peers = Peers()
    peers.client.log_in("PLAIN", None)
    assert peers.transcript() == "sasl-mechanisms sasl-challenge"
    peers.client.write(p.SaslResponse(b"\0a\0b"))
    assert peers.talk() == [p.SaslOutcome(p.SASL_OK)]


@pytest.mark.parametrize(
    ("mechanism", "response"),
    [
        ("EXTERNAL", b""),
        ("ANONYMOUS", b""),
        ("X", b""),
        ("PLAIN", b"a\0secret"),
        ("PLAIN", b"\0\xff\0secret"),
    ],
)
def test_bad_login_is_refused_by_sasl(mechanism: str, response: bytes) -> None:
    peers = Peers()
    peers.client.log_in(mechanism, response)
    peers.client.open()
    assert peers.talk()[1:] == [p.SaslOutcome(p.SASL_AUTH)]
    (closed,) = peers.events
    assert "secret" not in closed.reason


def test_refused_login_discards_what_was_pipelined() -> None:
    peers = Peers()
    peers.unanswered = {Login}
    peers.connected().core.fail(AccessRefused("no"))
    peers.core.login_accepted()
    assert peers.talk() == [p.SaslOutcome(p.SASL_AUTH)]
    assert peers.core.closing
    assert not peers.take(Opened)


@pytest.mark.parametrize("error", [ResourceError("no memory"), ConnectionForced("cut off")])
def test_trouble_of_the_node_is_no_failed_login(error: ResourceError | ConnectionForced) -> None:
    peers = Peers()
    peers.unanswered = {Login}
    peers.connected().core.fail(error)
    assert peers.talk() == []
    assert peers.core.closing


def test_refused_vhost_is_opened_and_closed() -> None:
    peers = Peers(properties={"cluster_name": "c" * 600})
    peers.unanswered = {Opened}
    peers.connected(max_frame_size=512).core.fail(NotAllowed("é" * 1000))
    assert peers.transcript() == "open close(not-allowed)"


@pytest.mark.parametrize("fields", [{"max_frame_size": 511}, {"idle_time_out": 99}])
def test_open_below_a_minimum_is_refused(fields: dict[str, Any]) -> None:
    peers = Peers()
    peers.client.connect(**fields)
    assert peers.transcript().endswith("open close(invalid-field)")


def test_early_bytes_are_bounded() -> None:
    peers = Peers()
    peers.unanswered = {Login}
    peers.connected().feed(bytes(HANDSHAKE_BUFFER_BYTES_MAX))
    assert peers.take(ConnectionClosed)
    assert peers.core.partial_bytes == 0


def test_silent_handshake_ends() -> None:
    peers = Peers()
    peers.feed(SASL_HEADER)
    peers.wait(HANDSHAKE_TIMEOUT_MS)
    assert peers.events == [ConnectionClosed("handshake_timeout")]


@pytest.mark.parametrize("heartbeat_s", [0, 60])
def test_empty_frames_go_at_half_of_the_clients_idle_time(heartbeat_s: int) -> None:
    peers = Peers(heartbeat_s=heartbeat_s).connected(idle_time_out=1000)
    peers.wait(1499)
    assert peers.transcript() == "empty empty"


@pytest.mark.parametrize("idle_ms", [None, 0, 3_600_000])
def test_silent_client_is_closed_at_twice_the_announced_time(idle_ms: int | None) -> None:
    peers = Peers().connected(idle_time_out=idle_ms)
    assert peers.client.opened and peers.client.opened.idle_time_out == 30_000
    peers.wait(59_000)
    peers.feed(EMPTY_FRAME)
    peers.wait(59_999)
    assert peers.transcript() == ""
    peers.wait(1)
    assert peers.transcript() == "close(resource-limit-exceeded)"


def test_client_that_is_not_read_is_not_silent() -> None:
    peers = Peers().connected()
    peers.core.reading_paused = True
    peers.wait(600_000)
    assert not peers.core.closing


@pytest.mark.parametrize(
    ("frame", "condition"),
    [
        (bytes.fromhex("00000004 02000000"), "framing-error"),
        (bytes.fromhex("00000008 01000000"), "framing-error"),
        (bytes.fromhex("00020001 02000000"), "framing-error"),
        (encode_frame(0, p.SaslInit("PLAIN")), "framing-error"),
        (encode_frame(2047, p.End()), "framing-error"),
        (bytes.fromhex("00000009 02000000 40"), "decode-error"),
        (bytes.fromhex("0000000c 02000000 00531145"), "invalid-field"),
        (encode_frame(0, p.Open("again")), "illegal-state"),
        (encode_frame(5, p.End()), "illegal-state"),
    ],
)
def test_bad_frame_closes_the_connection(frame: bytes, condition: str) -> None:
    peers = Peers().connected()
    peers.client.output.append(frame)
    peers.client.begin().sender("q")
    assert peers.transcript() == f"close({condition})"
    assert not peers.take(Attached)


def test_close_is_answered_after_the_outcomes() -> None:
    peers = Peers().connected()
    peers.unanswered = {ConnectionClosing}
    link = peers.client.begin().sender("q")
    peers.talk()
    link.send(b"m")
    peers.client.close()
    assert peers.transcript() == ""
    peers.end_of(link).confirm([(1, 1)])
    peers.wait(CLOSE_DRAIN_TIMEOUT_MS)
    assert peers.transcript() == "disposition close"
    assert peers.core.closing


def test_forced_close_waits_for_no_answer() -> None:
    peers = Peers().connected()
    peers.client.answers_ends = False
    peers.core.fail(ConnectionForced("cut off"))
    assert (peers.transcript(), peers.core.closing) == ("close(forced)", True)


def test_server_waits_for_the_clients_close_but_not_for_ever() -> None:
    peers = Peers().connected()
    peers.client.answers_ends = False
    peers.core.close_later(NotAllowed("stop"), peers.now_ms + 5)
    peers.wait(CLOSE_TIMEOUT_MS)
    assert (peers.transcript(), peers.core.closing) == ("close(not-allowed)", False)
    peers.wait(5)
    assert peers.core.closing
