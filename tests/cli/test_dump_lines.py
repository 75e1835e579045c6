"""A message survives its line, also after jq, and an edit of the line wins over whatever keeps it exact."""

import json
import re
import struct
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.cli.dumps.lines import line_of, message_of
from node.cli.dumps.values import BadValue
from node.message.codec import are_records
from node.message.content_header import header_fields
from node.message.dumped import DumpedMessage
from node.message.field_types import TABLE_DEPTH_MAX, encode_longstr
from node.message.records import joined_record, read_record
from node.protocols.amqp10.wire.from_record import from_record, stored_at
from node.protocols.amqp10.wire.sections import (
    Header,
    Message,
    Properties,
    data_body,
    decode_message,
    encode_message,
    value_body,
)
from node.protocols.amqp10.wire.to_record import to_record
from node.protocols.amqp10.wire.types import Symbol, Ulong
from node.protocols.stream.wire.messages import Target, message_at

WIDTHS = dict(zip("tbBsuIiflLdTDV", (1, 1, 1, 2, 2, 4, 4, 4, 8, 8, 8, 8, 5, 0), strict=True))


def short(data: bytes) -> bytes:
    return len(data).to_bytes() + data


def table(fields: list[tuple[bytes, bytes]]) -> bytes:
    return encode_longstr(b"".join([short(name) + value for name, value in fields]))


def with_headers(*fields: tuple[bytes, bytes]) -> bytes:
    return joined_record(b"\0\0", b"\x20\x00" + table(list(fields)), b"body")


TEXTS = (
    st.binary(max_size=20) | st.text(max_size=8).map(str.encode) | st.sampled_from([b"base64", b"nan", b"a"])
)
VALUES = st.recursive(
    st.one_of(
        *[st.binary(min_size=size, max_size=size).map(tag.encode().__add__) for tag, size in WIDTHS.items()],
        st.floats().map(lambda number: b"d" + struct.pack(">d", number)),
        st.floats(width=32).map(lambda number: b"f" + struct.pack(">f", number)),
        st.builds(lambda tag, text: tag + encode_longstr(text), st.sampled_from([b"S", b"x"]), TEXTS),
    ),
    lambda inner: (
        st.lists(inner).map(lambda values: b"A" + encode_longstr(b"".join(values)))
        | st.lists(st.tuples(TEXTS, inner)).map(lambda fields: b"F" + table(fields))
    ),
    max_leaves=8,
)


@st.composite
def records(draw: st.DrawFn) -> bytes:
    text, octet = TEXTS.map(short), st.binary(min_size=1, max_size=1)
    headers, timestamp = st.lists(st.tuples(TEXTS, VALUES)).map(table), st.binary(min_size=8, max_size=8)
    kinds = [text, text, headers, octet, octet, text, text, text, text, timestamp, text, text, text, text]
    chosen = [draw(st.none() | kind) for kind in kinds]
    flags = sum(0x8000 >> at for at, value in enumerate(chosen) if value is not None)
    return joined_record(
        draw(text) + draw(text), flags.to_bytes(2) + b"".join(filter(None, chosen)), draw(TEXTS)
    )


def as_jq_reads(record: bytes) -> Any:
    """Each number becomes a double, and is written without a fraction if it has none."""

    def number(text: str) -> float:
        return int(float(text)) if float(text).is_integer() and abs(float(text)) < 1e17 else float(text)

    return json.loads(line_of(DumpedMessage(record)), parse_int=number, parse_float=number)


def record_of(line: Any) -> bytes:
    record = message_of(line, queue="orders").record
    assert are_records(record, 0, 1, len(record))
    return record


def fields_of(line: Any) -> list[tuple[bytes, bytes]]:
    return header_fields(read_record(record_of(line), 0)[0].header)


@given(records())
def test_any_message_comes_back_byte_for_byte(record: bytes) -> None:
    assert record_of(json.loads(line_of(DumpedMessage(record)))) == record
    assert record_of(as_jq_reads(record)) == record


@given(st.lists(st.tuples(TEXTS, VALUES), unique_by=lambda field: field[0]))
def test_a_new_header_leaves_the_others_as_they_were(fields: list[tuple[bytes, bytes]]) -> None:
    line = as_jq_reads(with_headers(*fields))
    line["properties"]["headers"]["a new header, with a long name"] = True
    assert fields_of(line) == [*fields, (b"a new header, with a long name", b"t\x01")]


@given(VALUES, st.sampled_from(["test", "7", True, None, ["a"], {"a": "b"}]))
def test_an_edited_header_wins_over_its_type(tagged: bytes, value: Any) -> None:
    line = as_jq_reads(with_headers((b"h", tagged), (b"\xff", b"V")))
    line["properties"]["headers"]["h"] = value
    assert as_jq_reads(record_of(line))["properties"]["headers"]["h"] == value


@pytest.mark.parametrize(
    ("tagged", "value", "expected"),
    [
        (b"b\x01", 2, b"b\x02"),
        (b"b\x01", 300, b"I\0\0\x01\x2c"),
        (b"b\x01", 0.5, b"d" + struct.pack(">d", 0.5)),
        (b"D\x02\0\0\0\x64", 1.5, b"D\x02\0\0\0\x96"),
        (b"D\x02\0\0\0\x64", 0.001, b"D\x03\0\0\0\x01"),
    ],
)
def test_an_edited_number_keeps_its_type_if_that_can_hold_it(
    tagged: bytes, value: float, expected: bytes
) -> None:
    line = as_jq_reads(with_headers((b"h", tagged)))
    line["properties"]["headers"]["h"] = value
    assert fields_of(line) == [(b"h", expected)]


def test_text_and_plain_headers_are_plain_json() -> None:
    record = with_headers((b"customer", b"S" + encode_longstr("Zoë".encode())), (b"tries", b"I\0\0\0\x03"))
    assert line_of(DumpedMessage(record)).decode() == (
        '{"exchange":"","routing_key":"","properties":{"headers":{"customer":"Zoë","tries":3}},'
        '"payload":"body","payload_encoding":"string"}\n'
    )


def test_a_payload_is_enough() -> None:
    assert record_of({"payload": "hello"}) == joined_record(b"\0\x06orders", b"\0\0", b"hello")


def nested(depth: int) -> Any:
    return [nested(depth - 1)] if depth else 1


def test_headers_nest_as_deep_as_a_client_may_send_them() -> None:
    assert fields_of({"payload": "", "properties": {"headers": {"h": nested(TABLE_DEPTH_MAX - 1)}}})


@pytest.mark.parametrize(
    ("fields", "cause"),
    [
        ({"body": "x"}, "'body' is no field"),
        ({"payload": None}, "no payload"),
        ({"payload": {"a": 1}}, "tojson"),
        ({"payload": "\ud800"}, "surrogate"),
        ({"payload": "a b", "payload_encoding": "base64"}, "not valid base64"),
        ({"payload_encoding": "hex"}, "payload_encoding must be"),
        ({"routing_key": "k" * 256}, "routing_key has 256 bytes"),
        ({"deliver_at_ms": "soon"}, "deliver_at_ms must be"),
        ({"properties": {"colour": "red"}}, "'colour' is no property"),
        ({"properties": {"priority": 256}}, "from 0 to 255"),
        ({"properties": {"headers": []}}, "must be an object"),
        ({"properties": {"headers": {"h": 1 << 64}}}, "'h' has an integer"),
        ({"properties": {"headers": {"h": nested(TABLE_DEPTH_MAX)}}}, "deeper than 32"),
        ({"properties": {"headers": {}}, "exact_headers": "AAAA"}, "exact_headers is not"),
    ],
)
def test_a_bad_line_is_refused_with_its_cause(fields: dict[str, Any], cause: str) -> None:
    with pytest.raises(BadValue, match=re.escape(cause)):
        message_of({"payload": "", **fields}, queue="orders")


def amqp10_message(body: Any) -> Message:
    return Message(
        Header(durable=True),
        {Symbol("x-opt-kind"): "old"},
        Properties(message_id=Ulong(7), subject="invoice", correlation_id="old"),
        {"customer": "anna", "count": Ulong(3), "secret": "s"},
        body,
    )


def edit(line: Any) -> Any:
    line["payload"] = "a longer text"
    line["properties"] |= {"correlation_id": "new", "priority": 9}
    line["properties"]["headers"] |= {"customer": "bert", "x-opt-kind": "new", "fixed": True}
    del line["properties"]["headers"]["secret"]
    return line


@pytest.mark.parametrize("is_from_stream", [False, True])
@pytest.mark.parametrize("is_value", [False, True])
def test_consumers_of_amqp10_see_the_edits_and_all_the_rest(is_from_stream: bool, is_value: bool) -> None:
    sent = encode_message(amqp10_message(value_body("text") if is_value else data_body(b"text")))
    if is_from_stream:
        record = Target(0, b"\0\0\0", b"", 1 << 20, is_named=False).record_of(sent, None)
    else:
        record = joined_record(b"\0\0", to_record(sent).properties, to_record(sent).body)
    line = as_jq_reads(record)
    assert (line["payload"], record_of(line)) == ("text", record)

    edited = record_of(edit(line))

    for data in (from_record(stored_at(edited, 0), redelivered=False, attempts=0), message_at(edited, 0)[0]):
        got = decode_message(data)
        assert got.value == ("a longer text" if is_value else b"a longer text")
        assert got.properties == Properties(message_id=7, subject="invoice", correlation_id="new")
        assert got.application_properties == {"customer": "bert", "count": 3, "fixed": True}
        assert type(got.application_properties["count"]) is Ulong
        assert (got.annotations["x-opt-kind"], got.header.priority) == ("new", 9)
