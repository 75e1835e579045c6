"""The connection without a node: its handshake, framing, limits and heartbeats."""

import pytest

from node.connection.lifecycle import GRADUAL_RESERVE_BYTES_MAX
from node.errors import AmqpError
from node.limits import (
    CLOSE_DRAIN_TIMEOUT_MS,
    HANDSHAKE_BUFFER_BYTES_MAX,
    STOMP_HEAD_BYTES_MAX,
    STOMP_HEADERS_MAX,
    STOMP_TRANSACTIONS_MAX,
)
from node.message.properties import BasicProperties
from node.message.records import pack_record, read_record
from node.protocols.stomp.connection.connection import Connection
from node.protocols.stomp.options import StompOptions
from node.protocols.stomp.wire.messages import message_frames, template_of
from tests.protocols.stomp.client import frame
from tests.protocols.stomp.connected import connected
from tests.protocols.stomp.frames import Decoder, Frame

SEND = b"SEND\ndestination:q\n"


def sent(connection: Connection) -> list[Frame]:
    return Decoder().feed(b"".join(connection.data_to_send()))


@pytest.mark.parametrize(
    ("data", "passcode"),
    [
        # https://github.com/vert-x3/vertx-stomp/issues/75
        (b'CONNECT\naccept-version:1.2\npasscode:a\\7"b:c\\n\n\n\0', 'a\\7"b:c\\n'),
        # https://github.com/emqx/emqx/pull/18495
        (b"STOMP\r\naccept-version:1.2\r\npasscode:pa\\css\r\n\r\n\0", "pa:ss"),
        (b"\nCONNECT\npasscode: first\npasscode:second\n\n\0", "first"),
    ],
)
def test_passcode_arrives_as_it_was_meant(data: bytes, passcode: str) -> None:
    (connect,) = Connection(StompOptions(), 0).receive_data(data, 0)
    assert connect.passcode == passcode


@pytest.mark.parametrize(
    ("line", "title"),
    [
        ("SEND", "Illegal command"),
        ("CONNECT accept-version:2.0", "Version mismatch"),
        ("CONNECT heart-beat:1", "Bad CONNECT"),
    ],
)
def test_wrong_first_frame_ends_the_connection(line: str, title: str) -> None:
    connection = Connection(StompOptions(), 0)
    connection.receive_data(frame(line), 0)
    assert ([each.headers["message"] for each in sent(connection)], connection.closing) == ([title], True)


def test_input_during_the_login_is_bounded() -> None:
    connection = Connection(StompOptions(), 0)
    connection.receive_data(frame("CONNECT"), 0)
    connection.receive_data(bytes(HANDSHAKE_BUFFER_BYTES_MAX + 1), 0)
    assert (connection.closing, connection.partial_bytes) == (True, 0)


WRONG = {
    "unknown escape": SEND + b"a:\\t\n\n\0",
    "name:value": SEND + b"a\n\n\0",
    "before the empty line": SEND + b"\0",
    "not characters": SEND + "content-length:1\n\né\0".encode(),
    "not a number": SEND + b"content-length:-1\n\n\0",
    "size 101 is larger": SEND + b"content-length:101\n\n",
    "size is larger": SEND + b"\n" + b"x" * 101,
    "65536 bytes": SEND + b"a:" + b"x" * STOMP_HEAD_BYTES_MAX,
    "1000 headers": SEND + b"a:b\n" * STOMP_HEADERS_MAX + b"\n\0",
    "open transactions": b"".join(
        [frame(f"BEGIN transaction:{n}") for n in range(STOMP_TRANSACTIONS_MAX + 1)]
    ),
}


@pytest.mark.parametrize("text", WRONG)
def test_malformed_or_large_input_is_the_last(text: str) -> None:
    connection = connected(body_bytes_max=100)
    error = connection.receive_data(WRONG[text], 0)[-1].method.action
    assert isinstance(error, AmqpError) and text in error.text
    assert (connection.receive_data(SEND + b"\n\0", 0), connection.partial_bytes) == ([], 0)


def test_neighbouring_sends_are_one_burst_and_may_hold_nul() -> None:
    data = (SEND + b"content-length:3\n\na\0b\0\n") * 3 + frame("SEND destination:/topic/t")
    (burst,) = connected().receive_data(data, 0)
    assert ([count for _, count, _ in burst.runs], read_record(burst.runs[0][2], 0)[0].body) == (
        [3, 1],
        b"a\0b",
    )


def test_burst_declares_few_queues() -> None:
    data = b"".join([frame(f"SEND destination:q{number} receipt:r") for number in range(300)])
    bursts = connected().receive_data(data, 0)
    assert [(each.first_seq, len(each.details.queues)) for each in bursts] == [(1, 256), (257, 44)]


def test_long_body_of_unknown_length_reserves_the_largest_size() -> None:
    connection = connected()
    connection.receive_data(SEND + b"\nx", 0)
    assert connection.partial_bytes == len(SEND) + 2
    connection.receive_data(b"x" * GRADUAL_RESERVE_BYTES_MAX, 0)
    assert connection.partial_bytes > StompOptions().body_bytes_max
    assert (len(connection.receive_data(b"\0", 0)), connection.partial_bytes) == (1, 0)


def test_message_shows_only_plain_headers_and_none_that_pass_for_the_brokers() -> None:
    hidden = {"user-id": "root", "content-length": 9, "x-amqp10": "x", "flag": True, "table": {}, "": "x"}
    properties = BasicProperties(headers={**hidden, "n": -7, "type": "own", "odd": "\0\udc80"}, type="t")
    template = template_of("1.2", None, b"id", needs_ack=False)
    (data,) = message_frames(pack_record("", "q", properties, b""), 0, 1, template, 1, is_redelivered=False)
    usual = {"destination": "/queue/q", "message-id": "id1", "redelivered": "false", "content-length": "0"}
    assert Decoder().feed(data)[0].headers == {**usual, "n": "-7", "type": "t", "odd": "\ufffd\ufffd"}


@pytest.mark.parametrize("name", ["user-id ", "\tuser-id", "\ufeff\xa0user-id", "content-length\r"])
def test_padded_name_does_not_pass_for_the_brokers(name: str) -> None:
    record = pack_record("", "q", BasicProperties(headers={name: "forged", " own": "kept"}), b"")
    template = template_of("1.1", None, b"id", needs_ack=False)
    (data,) = message_frames(record, 0, 1, template, 1, is_redelivered=False)
    assert (b"forged" in data, b"\n own:kept\n" in data) == (False, True)


def test_websocket_gets_each_frame_by_itself() -> None:
    connection = connected(is_websocket=True)
    connection.receive_data(frame("SEND destination:q receipt:r") * 2, 0)
    connection.confirm([(1, 2)])
    assert [each.count(0) for each in connection.data_to_send()] == [1, 1, 1]


def test_heartbeats_go_out_until_the_client_has_missed_two() -> None:
    connection = connected("heart-beat:1000,10", heartbeat_ms_min=60_000)
    assert sent(connection)[0].headers["heart-beat"] == "1000,60000"
    while not connection.tick(now_ms := connection.due_ms):
        assert (now_ms < 120_000, connection.data_to_send()) == (True, [b"\n"])
    assert now_ms == 120_000


@pytest.mark.parametrize("is_paused", [False, True])
def test_client_stays_while_it_beats_or_is_not_read(is_paused: bool) -> None:
    connection = connected("heart-beat:1000,0")
    connection.reading_paused = is_paused
    for now_ms in range(500, 10_000, 500):
        if not is_paused:
            connection.receive_data(b"\r\n", now_ms)
        assert connection.tick(now_ms) == []


def test_disconnect_that_times_out_gets_no_receipt() -> None:
    connection = connected()
    connection.receive_data(frame("DISCONNECT receipt:r"), 0)
    connection.tick(CLOSE_DRAIN_TIMEOUT_MS)
    assert [each.command for each in sent(connection)] == ["CONNECTED", "ERROR"]
