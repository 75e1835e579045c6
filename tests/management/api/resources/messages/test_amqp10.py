"""What browsing shows of a message that came over AMQP 1.0."""

from typing import Any

import pytest

from node.management.api.resources.messages.amqp10 import DECODED_BYTES_MAX, show_amqp10
from node.message.properties import AMQP10_ORIGINAL_HEADER, BasicProperties
from node.protocols.amqp10.wire import layout
from node.protocols.amqp10.wire.sections import Message, Properties, data_body, encode_message, value_body
from node.protocols.amqp10.wire.types import Described, Symbol, Ulong, Uuid


def show(message: Message, size_max: int | None = None, kind: str | None = "amqp-1.0") -> Any:
    data = encode_message(message)
    original, body = layout.cut_body(data, layout.find_sections(data))
    return show_amqp10(
        BasicProperties(type=kind, headers={AMQP10_ORIGINAL_HEADER: original}), body[:size_max]
    )["amqp10"]


def test_properties_are_as_published_but_for_the_user_id() -> None:
    properties = Properties(Uuid(bytes(16)), b"root", subject="s", correlation_id=Ulong(7))
    assert show(Message(properties=properties, body=data_body(b"x")), kind=None) == {
        "properties": {
            "message_id": "00000000-0000-0000-0000-000000000000",
            "subject": "s",
            "correlation_id": 7,
        }
    }


@pytest.mark.parametrize(
    ("value", "text"),
    [
        ("tea", "tea"),
        ({"a": [1, None], 2: float("nan")}, '{"a": [1, null], "2": "nan"}'),
        (Described(Symbol("cup"), True), '{"descriptor": "cup", "value": true}'),
        ([None] * DECODED_BYTES_MAX, None),
    ],
)
def test_value_is_text_or_json(value: Any, text: str | None) -> None:
    assert show(Message(body=value_body(value), footer={Symbol("f"): 1})).get("body") == text


def test_only_a_string_is_shown_in_part() -> None:
    assert show(Message(body=value_body("é" * 300)), 13)["body"] == "éé"
    assert "body" not in show(Message(body=value_body(["é" * 300])), 13)
    assert "body" not in show(Message(body=[Described(Ulong(layout.SEQUENCE), [1])] * 2))


def test_header_that_an_older_release_let_in_does_no_harm() -> None:
    assert show_amqp10(BasicProperties(headers={AMQP10_ORIGINAL_HEADER: 1}), b"") == {}
    broken = BasicProperties(type="amqp-1.0", headers={AMQP10_ORIGINAL_HEADER: b"\x00\x53\x73\xc0"})
    assert show_amqp10(broken, b"\xff") == {"amqp10": {"properties": {}}}
