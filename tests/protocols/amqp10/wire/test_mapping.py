"""Examples of the mapping between messages and records, and its limits, with each codec."""

from typing import Any

import pytest

from node.limits import FRAME_MAX_BYTES_DEFAULT, RUN_BYTES_MAX_DEFAULT
from node.message import field_types
from node.message.codec import with_header
from node.message.properties import AMQP10_ORIGINAL_HEADER, BasicProperties
from node.message.records import pack_record, read_record
from node.protocols.amqp091.wire.codec import content_frames
from node.protocols.amqp10.wire import codec as chosen
from node.protocols.amqp10.wire import encoded, from_record, layout, reference, to_record
from node.protocols.amqp10.wire.errors import Condition
from node.protocols.amqp10.wire.scan_items import ACCEPTED, ERROR, FRAME, TRANSFERS
from node.protocols.amqp10.wire.sections import (
    Header,
    Message,
    Properties,
    data_body,
    decode_message,
    encode_message,
    filterable_properties,
    value_body,
)
from node.protocols.amqp10.wire.types import (
    Byte,
    Described,
    Symbol,
    Timestamp,
    Ubyte,
    Uint,
    Ulong,
    Uuid,
    encode,
)
from node.protocols.mqtt.records import unpack_records

ARGS = b"\x01x\x01k\x00"
ROUTE = {"x-exchange": "x", "x-routing-key": "k"}
USUAL = Message(
    Header(durable=True, priority=Ubyte(5), ttl=Uint(1500)),
    {Symbol("x-opt-jms-dest"): Byte(0)},
    Properties(
        Uuid(bytes(16)),
        b"guest",
        "/queues/q",
        "subject",
        "/queues/a%2Fb",
        Ulong(7),
        creation_time=Timestamp(2500),
    ),
    {"n": 1, "CC": "a@example.org", "x-own": "text"},
    value_body({"order": [1, 2]}),
)


@pytest.fixture(params=[reference, chosen], ids=["reference", "chosen"])
def codec(request: pytest.FixtureRequest) -> Any:
    return request.param


def store(codec: Any, message: Message) -> bytes:
    record: bytes = codec.to_runs([encode_message(message)], 0, ARGS)[0][0][2]
    return record


def transfers(codec: Any, records: bytes, count: int = 1, *, first_id: int = 0, attempts: int = 0) -> Any:
    settled = redelivered = False
    frames = codec.transfer_frames(
        records, 0, count, 1, 2, first_id, settled, redelivered, attempts, 1 << 20
    )[0]
    return codec.scan(frames, 1 << 20)[0]


def deliver(codec: Any, record: bytes, attempts: int = 0) -> Message:
    return decode_message(transfers(codec, record, attempts=attempts)[0][5][0])


def unpack(record: bytes) -> tuple[Any, bytes]:
    parts = read_record(record, 0)[0]
    return parts.properties, parts.body


def test_a_record_has_the_converted_properties(codec: Any) -> None:
    properties, body = unpack(store(codec, USUAL))
    assert b"order" not in properties.headers.pop(AMQP10_ORIGINAL_HEADER)
    assert body == encode(USUAL.body[0])
    assert properties == BasicProperties(
        headers={"x-opt-jms-dest": 0, "n": 1, "x-own": "text"},
        delivery_mode=2,
        priority=5,
        correlation_id="7",
        reply_to="a/b",
        expiration="1500",
        message_id="urn:uuid:00000000-0000-0000-0000-000000000000",
        timestamp=2,
        type="amqp-1.0",
        user_id="guest",
    )


def test_only_data_needs_no_original(codec: Any) -> None:
    record = store(codec, Message(Header(priority=Ubyte(0)), body=data_body(b"a")))
    assert unpack(record) == (BasicProperties(delivery_mode=1, priority=0), b"a")


def test_only_data_without_a_priority_has_a_flag_that_no_receiver_sees(codec: Any) -> None:
    record = store(codec, Message(body=data_body(b"a")))
    assert unpack(record) == (BasicProperties(headers={AMQP10_ORIGINAL_HEADER: True}, delivery_mode=1), b"a")
    unflagged = pack_record("x", "k", BasicProperties(delivery_mode=1), b"a")
    assert transfers(codec, record) == transfers(codec, unflagged)


def test_the_stored_form_stays_readable(codec: Any) -> None:
    original = bytes.fromhex("005373 c00401a10169  005375a001 005375a002  005378 c10502a3016641")
    message = deliver(codec, pack_record("x", "k", BasicProperties(headers={"x-amqp10": original}), b"abc"))
    assert message.body == data_body(b"a") + data_body(b"bc")
    assert (message.properties, message.footer) == (Properties("i"), {"f": True})


def test_a_delivery_has_the_brokers_annotations_in_place_of_stale_ones(codec: Any) -> None:
    stale = {Symbol("x-exchange"): "old", Symbol("x-stream-offset"): 1, Symbol("other"): 2}
    record = store(codec, Message(USUAL.header, stale, application_properties={"x-own": 3}))
    message = deliver(codec, with_header(record, 0, 1, b"x-stream-offset", 9), attempts=2)
    assert message.annotations == {**ROUTE, "x-stream-offset": 9, "other": 2}
    assert message.header == USUAL.header._replace(first_acquirer=False, delivery_count=2)


def test_deaths_are_an_annotation(codec: Any) -> None:
    properties, body = unpack(store(codec, USUAL))
    death = {"queue": "q", "reason": "expired", "count": 2, "exchange": "", "routing-keys": ["q"]}
    properties.headers["x-death"] = [{**death, "time": field_types.Timestamp(3), "original-expiration": "10"}]
    message = deliver(codec, pack_record("x", "k", properties, body))
    assert message.annotations["x-opt-deaths"] == [
        {**death, "first-time": 3000, "last-time": 3000, "ttl": 10}
    ]
    assert (message.properties, message.header.first_acquirer) == (USUAL.properties, False)


def test_an_original_cannot_claim_a_user_that_was_not_verified(codec: Any) -> None:
    properties, body = unpack(store(codec, USUAL))
    properties.user_id = None
    message = deliver(codec, pack_record("x", "k", properties, body))
    assert (message.properties.user_id, message.body) == (None, USUAL.body)
    assert AMQP10_ORIGINAL_HEADER not in message.annotations


@pytest.mark.parametrize("body", [b"", b"text", b"\x00\x53\x77\xa1\x01\xff", encode_message(USUAL)])
def test_a_body_that_is_falsely_typed_arrives_as_data(codec: Any, body: bytes) -> None:
    assert deliver(codec, pack_record("x", "k", BasicProperties(type="amqp-1.0"), body)).body == data_body(
        body
    )


def test_large_properties_fit_the_frames_of_amqp_0_9_1(codec: Any) -> None:
    sent = {"small": "s" * 3000, "large": "l" * 100_000}
    record = store(codec, Message(application_properties=sent))
    assert list(unpack(record)[0].headers) == ["small", "large", AMQP10_ORIGINAL_HEADER]
    assert deliver(codec, record).application_properties == filterable_properties(record, 0)[1] == sent
    frames, _ = content_frames(record, 0, 1, 1, b"", 1, b"", b"", FRAME_MAX_BYTES_DEFAULT)
    assert 103_000 < len(frames) < FRAME_MAX_BYTES_DEFAULT
    assert AMQP10_ORIGINAL_HEADER.encode() not in frames


def nested(depth: int) -> bytes:
    return encoded.list_of([nested(depth - 1)]) if depth else encoded.NULL


REFUSED = {
    "no section": (b"text", Condition.DECODE_ERROR),
    "two values": (b"\x00\x53\x77\x40" * 2, Condition.DECODE_ERROR),
    "not UTF-8": (b"\x00\x53\x77\xa1\x01\xff", Condition.DECODE_ERROR),
    "deep": (b"\x00\x53\x77" + nested(encoded.DEPTH_MAX + 1), Condition.DECODE_ERROR),
    "descriptors": (b"\x00\x53\x77" + bytes(1_000_000), Condition.DECODE_ERROR),
    "nulls": (b"\x00\x53\x77\xf0\0\0\0\x05\xff\xff\xff\xff\x40", Condition.DECODE_ERROR),
    "sections": (b"\x00\x53\x75\xa0\x00" * (layout.SECTIONS_MAX + 1), Condition.DECODE_ERROR),
    "ttl": (encode_message(Message(Header(ttl="5"))), Condition.DECODE_ERROR),
    "user": (
        encode_message(Message(properties=Properties(user_id=bytes(256)))),
        Condition.UNAUTHORIZED_ACCESS,
    ),
    "large": (encode_message(Message(properties=Properties("i" * 125_000))), Condition.MESSAGE_SIZE_EXCEEDED),
}


@pytest.mark.parametrize("case", REFUSED)
def test_packing_stops_at_a_message_that_is_refused(codec: Any, case: str) -> None:
    good, (bad, condition) = b"\x00\x53\x77" + nested(encoded.DEPTH_MAX), REFUSED[case]
    runs, end, error = codec.to_runs([good, bad, good], 0, ARGS)
    assert ([run[1] for run in runs], end, error.condition) == ([1], 1, condition)


def test_deep_and_numerous_headers_make_a_valid_record(codec: Any) -> None:
    entries = [(encode(str(number)), nested(90 * (number == 299))) for number in range(300)]
    message = encoded.described(layout.APPLICATION_PROPERTIES, encoded.map_of(entries))
    record = codec.to_runs([message], 0, ARGS)[0][0][2]
    assert len(unpack(record)[0].headers) == 301
    assert transfers(codec, record)[0][5][0].endswith(message)


def test_runs_are_bounded(codec: Any) -> None:
    message = encode_message(Message(body=data_body(bytes(RUN_BYTES_MAX_DEFAULT // 3))))
    assert [run[1] for run in codec.to_runs([message] * 5, 0, ARGS)[0]] == [2, 2, 1]


def test_transfers_are_joined_until_their_ids_wrap(codec: Any) -> None:
    items = transfers(codec, store(codec, USUAL) * 5, 5, first_id=(1 << 32) - 2)
    assert [(*item[:4], len(item[5])) for item in items] == [
        (TRANSFERS, 1, 2, (1 << 32) - 2, 2),
        (TRANSFERS, 1, 2, 0, 3),
    ]


def test_dispositions_are_joined_up_to_a_gap_or_another_outcome(codec: Any) -> None:
    bodies = [
        encode(Described(Ulong(0x15), [True, Uint(first), last, True, Described(Ulong(state), [])]))
        for first, last, state in ((0, None, 0x24), (1, Uint(4), 0x24), (6, None, 0x24), (7, None, 0x26))
    ]
    data = b"".join((8 + len(body)).to_bytes(4) + b"\x02\0\0\x03" + body for body in bodies)
    items = [(ACCEPTED, 3, 0, 4), (ACCEPTED, 3, 6, 6), (FRAME, 3, bodies[3])]
    assert codec.scan(data + data[:9], 512) == (items, len(data))
    assert codec.scan(b"\0\0\x02\x01\x02\0\0\0", 512) == (
        [(ERROR, "a frame has 513 bytes, more than 512")],
        8,
    )


@pytest.mark.skipif(not chosen.COMPILED, reason="there is only the reference")
def test_usual_messages_never_reach_the_reference(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(to_record, "to_record")
    monkeypatch.delattr(from_record, "from_record")
    assert deliver(chosen, with_header(store(chosen, USUAL), 0, 1, b"x-stream-offset", 9)).body == USUAL.body
    properties = BasicProperties(
        "text/plain", headers={"a": 1, "x-b": "c"}, reply_to="r", message_id="i", type="t"
    )
    assert deliver(chosen, pack_record("x", "k", properties, b"body")).value == b"body"


def test_mqtt_gets_an_applications_x_message_id_but_no_converted_id() -> None:
    def forwarded(message: Message) -> bytes:
        return unpack_records(store(chosen, message), 0, 1)[0][0].properties

    assert forwarded(Message(application_properties={"x-message-id": "own"})).endswith(b"own")
    for message_id in b"binary", "long" * 64:
        assert not forwarded(Message(properties=Properties(message_id)))
