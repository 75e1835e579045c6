"""The messages of each sender: a usual one, and odd ones that each have one kind of oddity."""

from typing import Any

from node.message import field_types as f
from node.message.properties import BasicProperties
from node.protocols.amqp10.wire import layout
from node.protocols.amqp10.wire import types as t
from node.protocols.amqp10.wire.sections import (
    Header,
    Message,
    Properties,
    data_body,
    encode_message,
    value_body,
)

BINARY = b"\0\xff\n\r\0"
ODD_TEXT = {"empty": "", "a:b": "c:d\\e", "é": "€😀", "spaces": " a "}
URN = "urn:uuid:00010203-0405-0607-0809-0a0b0c0d0e0f"
UUID = t.Uuid(range(16))


def amqp091(body: bytes = b"body", **properties: Any) -> Any:
    return BasicProperties(**{"delivery_mode": 2, **properties}), body


def amqp10(headers: Any = None, **sections: Any) -> bytes:
    usual = {"header": Header(durable=True), "body": data_body(b"body"), "application_properties": headers}
    return encode_message(Message(**{**usual, **sections}))


def mqtt(*headers: tuple[str, str], body: bytes = b"body", **properties: Any) -> Any:
    return [*properties.items(), *(("user_property", each) for each in headers)], body


AMQP091 = {
    "usual": amqp091(
        content_type="text/plain",
        content_encoding="identity",
        headers={"a": "b", "x-a": "c"},
        priority=3,
        correlation_id="c",
        reply_to="a/b c",
        expiration="600000",
        message_id=URN,
        type="t",
        user_id="guest",
        app_id="a",
    ),
    "empty": amqp091(b"", delivery_mode=None, timestamp=1_700_000_000),
    "binary": amqp091(BINARY),
    "numbers": amqp091(
        headers={
            "byte": f.Byte(-1),
            "int": 2,
            "long": f.Long(-3),
            "bool": True,
            "double": 1.5,
            "null": None,
            "time": f.Timestamp(4),
        }
    ),
    "decimal": amqp091(headers={"decimal": f.Decimal(1, 15)}),
    "nested": amqp091(
        headers={"table": {"a": 1}, "array": [1], "x-table": {"a": ["b"]}, "CC": ["pairs-copy"]}
    ),
    "odd-text": amqp091(headers=ODD_TEXT),
    "line-feed": amqp091(headers={"a": "b\r\nc"}),
    "binary-header": amqp091(headers={"a": f.LongstrBytes(BINARY), "b": BINARY}),
    "not-utf8": amqp091(headers={"\udcff": "a"}, message_id="\udcff", content_type="\udcff"),
    "long-value": amqp091(headers={"a": "v" * 5000}),
    "typed": amqp091(t.encode(value_body("text")[0]), type="amqp-1.0"),
    "falsely-typed": amqp091(type="amqp-1.0"),
    "forged": amqp091(headers={"x-amqp10": "forged"}),
}
AMQP10 = {
    "usual": amqp10(
        {"a": "b", "x-b": "d"},
        header=Header(durable=True, priority=t.Ubyte(3), ttl=t.Uint(600_000)),
        annotations={t.Symbol("x-a"): "c"},
        properties=Properties(
            "m", b"guest", "to", "subject", "/queues/a%2Fb", "c", t.Symbol("text/plain"), group_id="g"
        ),
    ),
    "empty": amqp10(
        header=Header(), body=data_body(b""), properties=Properties(creation_time=t.Timestamp(1500))
    ),
    "binary": amqp10(body=data_body(BINARY)),
    "string": amqp10(body=value_body("text")),
    "map": amqp10(body=value_body({"a": [1, None]}), footer={t.Symbol("x-hash"): b"h"}),
    "sequences": amqp10(body=[t.Described(t.Ulong(layout.SEQUENCE), [1])] * 2),
    "two-data": amqp10(body=data_body(b"a") + data_body(b"b"), footer={t.Symbol("x-hash"): b"h"}),
    "no-body": amqp10(body=[]),
    "number-ids": amqp10(properties=Properties(t.Ulong(7), correlation_id=UUID)),
    "binary-ids": amqp10(properties=Properties(BINARY, correlation_id=BINARY)),
    "long-ids": amqp10(properties=Properties("m" * 300, correlation_id="c" * 300)),
    "reply-topic": amqp10(properties=Properties(reply_to="/exchanges/amq.topic/a.b%20c")),
    "numbers": amqp10(
        {
            "byte": t.Byte(-1),
            "uint": t.Uint(2),
            "long": -3,
            "bool": True,
            "double": 1.5,
            "null": None,
            "time": t.Timestamp(4500),
        }
    ),
    "rare-types": amqp10({"uuid": UUID, "char": t.Char("c"), "ulong": t.Ulong(1 << 63)}),
    "nested": amqp10(annotations={t.Symbol("x-map"): {"a": ["b"]}, t.Symbol("x-cc"): ["pairs-copy"]}),
    "odd-text": amqp10(ODD_TEXT),
    "binary-header": amqp10({"a": BINARY}),
    "not-utf8": amqp10({"a": "????"}).replace(b"????", b"\xff" * 4),
    "long-name": amqp10({"n" * 300: "a"}),
    "huge-value": amqp10({"a": "v" * 100_000}),
}
MQTT = {
    "usual": mqtt(
        ("a", "b"), ("x-a", "c"), content_type="text/plain", response_topic="a/b c", correlation_data=b"c"
    ),
    "empty": mqtt(body=b""),
    "binary": mqtt(body=BINARY),
    "utf8": mqtt(body="€".encode(), payload_format=1),
    "binary-ids": mqtt(correlation_data=BINARY),
    "repeated": mqtt(("a", "1"), ("a", "2")),
    "odd-text": mqtt(*ODD_TEXT.items()),
    "long-name": mqtt(("n" * 300, "a")),
}
STOMP = {
    "usual": (
        {
            "persistent": "true",
            "content-type": "text/plain",
            "priority": "3",
            "correlation-id": "c",
            "amqp-message-id": "m",
            "reply-to": "r",
            "type": "t",
            "a": "b",
            "x-a": "c",
        },
        b"body",
    ),
    "empty": ({}, b""),
    "binary": ({}, BINARY),
    "odd-text": ({"empty": "", r"a\cb": r"c\cd\\e", "é": "€😀", "spaces": " a "}, b"body"),
    "line-feed": ({"a": r"b\r\nc"}, b"body"),
    "falsely-typed": ({"type": "amqp-1.0"}, b"body"),
}
MESSAGES: dict[str, dict[str, Any]] = {"amqp091": AMQP091, "amqp10": AMQP10, "mqtt": MQTT, "stomp": STOMP}
