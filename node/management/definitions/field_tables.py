"""Field tables in the definitions. JSON lacks most of AMQP's types: bytes, timestamps, decimals, widths of integers.

Types matter: a binding is identified by the bytes of its arguments, and a headers exchange compares binary values. So
a table that JSON would change is written twice: as JSON for people and for RabbitMQ, and as its AMQP encoding in
base64. An import takes each value from the second one, unless somebody has edited it in the first.
"""

import math
from base64 import b64decode, b64encode
from collections.abc import Callable
from typing import Any

from node.broker.argument_tables import Arguments, decode_table, encode_table
from node.errors import AmqpError
from node.management.definitions.section import (
    ENCODED_TABLE_KEYS,
    Entity,
    InvalidDefinitions,
    canonical_json,
    describe,
    get_object,
    get_string,
)


def write_table(key: str, stored: Arguments) -> Entity:
    """The JSON fields that represent a stored table."""
    if not stored:
        return {key: {}}
    plain, encoded = _as_json(dict(stored)), encode_table(stored)
    if _encode_or_none(plain) == encoded:
        return {key: plain}
    return {key: plain, ENCODED_TABLE_KEYS[key]: b64encode(encoded).decode()}


def read_table(raw: Entity, key: str, normalize: Callable[[Entity], Entity] = dict) -> Entity:
    """Parse a table of a file into the fields that `write_table` gives. Raises InvalidDefinitions.

    `normalize` gives its values their stored form. A table that comes with its encoding has that already.
    """
    plain, name = get_object(raw, key), ENCODED_TABLE_KEYS[key]
    if name not in raw:
        return {key: normalize(plain)}
    try:
        exact = decode_table(b64decode(get_string(raw, name), validate=True))
        fields = write_table(key, exact)
    except ValueError, AmqpError:
        raise InvalidDefinitions(f"{name} is not a base64 field table in {describe(raw)}") from None
    if canonical_json(fields[key]) == canonical_json(plain):
        return fields
    edited = normalize(plain)
    try:
        return write_table(key, _with_exact_values(edited, plain, exact))
    except ValueError, AmqpError:  # no table can hold it, which the plan will say
        return {key: edited}


def _with_exact_values(edited: Entity, plain: Entity, exact: Arguments) -> Entity:
    """`edited`, with the exact type of each value that is in `plain` as it was exported."""
    kept = {
        name: value
        for name, value in exact.items()
        if name in edited and name in plain and canonical_json(_as_json(value)) == canonical_json(plain[name])
    }
    return edited | kept


def exact_table(entity: Entity, key: str) -> Arguments:
    """The table to store, from the fields that `read_table` gives."""
    return (
        decode_table(b64decode(entity[ENCODED_TABLE_KEYS[key]]))
        if ENCODED_TABLE_KEYS[key] in entity
        else entity[key]
    )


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
