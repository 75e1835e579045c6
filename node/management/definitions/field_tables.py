"""Field tables in the definitions. JSON lacks most of AMQP's types: bytes, timestamps, decimals, widths of integers.

Types matter: a binding is identified by the bytes of its arguments, and a headers exchange compares binary values. So
a table that JSON would change is written twice: as JSON for people and for RabbitMQ, and as its AMQP encoding in
base64. An import takes the second one.
"""

import math
from base64 import b64decode, b64encode
from typing import Any

from node.broker.argument_tables import Arguments, decode_table, encode_table
from node.errors import AmqpError
from node.management.definitions.section import (
    EXACT,
    Entity,
    InvalidDefinitions,
    canonical,
    shown,
    table,
    text,
)


def write_table(key: str, stored: Arguments) -> Entity:
    """The members that stand for a stored table in a thing."""
    if not stored:
        return {key: {}}
    plain, encoded = _as_json(dict(stored)), encode_table(stored)
    if _encode_or_none(plain) == encoded:
        return {key: plain}
    return {key: plain, EXACT[key]: b64encode(encoded).decode()}


def read_table(written: Entity, key: str) -> Entity:
    """The members that stand for a table of a file, as `write_table` makes them. Raises InvalidDefinitions."""
    plain, name = table(written, key), EXACT[key]
    if name not in written:
        return {key: plain}
    try:
        members = write_table(key, decode_table(b64decode(text(written, name), validate=True)))
    except (ValueError, AmqpError):
        raise InvalidDefinitions(f"{name} is no field table in base64 in {shown(written)}") from None
    if canonical(members[key]) != canonical(plain):
        raise InvalidDefinitions(f"{key} differs from {name}, so remove {name} in {shown(written)}")
    return members


def exact_table(thing: Entity, key: str) -> Arguments:
    """The table to store for a thing that `read_table` has read."""
    return decode_table(b64decode(thing[EXACT[key]])) if EXACT[key] in thing else thing[key]


def _encode_or_none(plain: Entity) -> bytes | None:
    """None: no plain integer of AMQP holds one of the numbers, such as a timestamp from 2^63 on."""
    try:
        return encode_table(plain)
    except AmqpError:
        return None


def _as_json(value: Any) -> Any:
    """What a value is after it was written as JSON and read again."""
    if isinstance(value, dict):
        return {name: _as_json(each) for name, each in value.items()}
    if isinstance(value, (list, tuple)):
        return [_as_json(each) for each in value]
    if isinstance(value, bytes):
        return value.decode(errors="replace")
    if isinstance(value, float):
        return float(value) if math.isfinite(value) else str(value)
    return int(value) if isinstance(value, int) and not isinstance(value, bool) else value
