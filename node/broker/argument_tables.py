"""Arguments (field tables) in the state of a group, and how two arguments are compared.

A table is kept as the bytes that AMQP sends, with its keys in alphabetical order. So equal tables give equal bytes on
every replica, and each value keeps its type. No message passes through this module.
"""

from collections.abc import Mapping
from functools import lru_cache
from typing import Any

from node.errors import AmqpError, PreconditionFailed
from node.limits import ARGUMENT_VALUES_MAX, ARGUMENTS_BYTES_MAX
from node.message import codec, field_types
from node.message.nesting import has_more_values, is_deeper

EMPTY = b"\x00\x00\x00\x00"
"""The bytes of an empty table."""

CACHED_TABLES_MAX = 1024
"""How many decoded tables are cached. Many queues are declared with the same few tables."""
CACHED_BYTES_MAX = 256
"""A table with more encoded bytes than this is decoded each time, because clients may send very long ones."""
SHOWN_VALUES_MAX = 64
"""An error text shows so many values of a table or an array."""

Arguments = Mapping[str, Any]


def check_size_and_depth(table: Arguments) -> None:
    """Raise 406 if new arguments have too many values, or nest too deep."""
    if has_more_values(table, ARGUMENT_VALUES_MAX):
        raise PreconditionFailed(f"invalid arguments: more than {ARGUMENT_VALUES_MAX} values")
    if is_deeper(table, field_types.TABLE_DEPTH_MAX):
        raise PreconditionFailed(
            f"invalid arguments: table is nested deeper than {field_types.TABLE_DEPTH_MAX}"
        )


def check_fits_frame(table: Arguments) -> None:
    """Raise 406 for new arguments that did not come in a frame, and that no frame could have carried."""
    check_size_and_depth(table)
    if len(encode_table(table)) > ARGUMENTS_BYTES_MAX:
        raise PreconditionFailed(f"invalid arguments: larger than {ARGUMENTS_BYTES_MAX} bytes")


def encode_table(table: Arguments | None) -> bytes:
    """The canonical bytes of a table. Raises 406 if the table nests too deep, or has a value that AMQP cannot carry."""
    if not table:
        return EMPTY
    try:
        encoded = codec.write_table(_with_sorted_keys(table))
        # Every replica must be able to decode the table. If it cannot be decoded, the client must get the error now.
        decode_table(encoded)
    except (ValueError, KeyError, TypeError, RecursionError, AmqpError) as error:
        raise PreconditionFailed(f"invalid arguments: {error}") from None
    return encoded


def decode_table(data: bytes) -> Arguments:
    """The table that `encode_table` has encoded, with its keys in order. Callers share the object: do not change it."""
    return _decode_cached(data) if len(data) <= CACHED_BYTES_MAX else _decode(data)


def intern_table(data: bytes) -> bytes:
    """An equal table, to be kept. Many queues and bindings have the same few, which are then in memory once."""
    return _intern_cached(data) if len(data) <= CACHED_BYTES_MAX else data


def _decode(data: bytes) -> Arguments:
    table, end = codec.read_table(data, 0, "strict")
    field_types.Reader(data, end).finish()
    return table


_intern_cached = lru_cache(CACHED_TABLES_MAX)(bytes)
_decode_cached = lru_cache(CACHED_TABLES_MAX)(_decode)


def _with_sorted_keys(table: Arguments) -> dict[str, Any]:
    return {key: _value_with_sorted_keys(table[key]) for key in sorted(table)}


def _value_with_sorted_keys(value: Any) -> Any:
    if isinstance(value, dict):
        return _with_sorted_keys(value)
    if isinstance(value, list):
        return [_value_with_sorted_keys(item) for item in value]
    return value


def type_class(value: Any) -> str:
    """The type of a value for comparisons. All integers have the same type, whatever their width."""
    if isinstance(value, bool):
        return "bool"
    if isinstance(value, int) and not isinstance(value, field_types.Timestamp):
        return "int"
    if isinstance(value, float):
        return "float"
    return field_types.type_name(value)


def is_same(one: Any, other: Any) -> bool:
    """Whether two arguments are equivalent. 1 as a byte and 1 as a long are; 1, true and 1.0 are not."""
    return type_class(one) == type_class(other) and bool(one == other)


def show(value: Any) -> str:
    """A value as RabbitMQ prints it in error texts: a string as it is, any other value as an Erlang term."""
    return value if isinstance(value, str) else erlang_term(value)


def erlang_term(value: Any) -> str:
    """A value as an Erlang term. A long table or array is only named."""
    if has_more_values(value, SHOWN_VALUES_MAX):
        return f"{field_types.type_name(value)} of more than {SHOWN_VALUES_MAX} values"
    if value is None:
        return "undefined"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, str):
        return f'<<"{value}">>'
    if isinstance(value, bytes):
        return field_types.format_erlang_binary(value)
    if isinstance(value, field_types.Decimal):
        return f"{{{value.scale},{value.value}}}"
    if isinstance(value, dict):
        return "[" + ",".join(f'{{<<"{key}">>,{_typed_term(item)}}}' for key, item in value.items()) + "]"
    if isinstance(value, list):
        return "[" + ",".join(f"{{{_typed_term(item)}}}" for item in value) + "]"
    return str(value)


def _typed_term(value: Any) -> str:
    return f"{field_types.type_name(value)},{erlang_term(value)}"
