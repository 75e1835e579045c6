"""Values that clients seldom send, and a way to mix them into any sequence.

Void, empty, binary and not UTF-8: they come from a client's null, from a byte array in place of a string, and from
text in another encoding.
"""

import random
from dataclasses import replace

from integration.differential.steps import Step
from node.message.field_types import (
    Decimal,
    FieldValue,
    Float,
    Long,
    LongstrBytes,
    Table,
    Timestamp,
    UnsignedByte,
    UnsignedInt,
)
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire.methods import BasicPublish

NOT_UTF_8 = b"caf\xe9"
NOT_UTF_8_TEXT = NOT_UTF_8.decode(errors="surrogateescape")
"""The codec writes this text as those bytes."""

VALUES: dict[str, FieldValue] = {
    "void": None,
    "empty text": "",
    "empty binary": b"",
    "empty array": [],
    "empty table": {},
    "text": "a",
    "binary": b"a",
    "binary, not UTF-8": NOT_UTF_8,
    "text, not UTF-8": LongstrBytes(NOT_UTF_8),
    "text with NUL": "a\0b",
    "text beyond ASCII": "ä€😀",
    "digits": "1",
    "false": False,
    "zero": 0,
    "negative": -1,
    "unsigned byte": UnsignedByte(200),
    "unsigned int": UnsignedInt(2**32 - 1),
    "greatest long": Long(2**63 - 1),
    "timestamp": Timestamp(1),
    "float": Float(1.5),
    "whole double": 1.0,
    "decimal": Decimal(2, 150),
    "array of odd values": [None, "", b"a", LongstrBytes(NOT_UTF_8), [], {}],
    "table of odd values": {"": None, "b": b"a", "e": {}, "l": [], "t": LongstrBytes(NOT_UTF_8)},
}
KEYS = ("", " ", ".", "a..b", "ä€😀", "a\0b", "a\nb", "%2F", "k" * 255)
"""For routing keys, and for names in tables."""
TEXT_PROPERTIES = (
    "content_type",
    "content_encoding",
    "correlation_id",
    "reply_to",
    "message_id",
    "type",
    "app_id",
)


def with_odd_values(step: Step, rng: random.Random) -> Step:
    """The step, now and then with odd values in its key, its arguments or its properties."""
    if rng.randrange(3):
        return step
    method = step.method
    if getattr(method, "exchange", "") and hasattr(method, "routing_key") and rng.randrange(3) == 0:
        method = replace(method, routing_key=rng.choice(KEYS))  # type: ignore[type-var]  # all are dataclasses
    if hasattr(method, "arguments"):
        method = replace(method, arguments=_table(method.arguments, rng))  # type: ignore[type-var]  # as above
    if not isinstance(method, BasicPublish):
        return replace(step, method=method)
    properties = replace(step.properties or BasicProperties())
    properties.headers = _table(properties.headers or {}, rng)
    if rng.randrange(3) == 0:
        name = rng.choice(TEXT_PROPERTIES)
        setattr(properties, name, getattr(properties, name) or rng.choice(("", NOT_UTF_8_TEXT)))
    return replace(step, method=method, properties=properties)


def _table(table: Table, rng: random.Random) -> Table:
    """With an odd value under a name that bindings and messages share, or under an odd name; or left as it is."""
    if rng.randrange(5) == 0:
        return table
    name = rng.choice(("h1", "h1", "h2", "x-h3", rng.choice(KEYS)))
    return {**table, name: rng.choice([*VALUES.values()])}
