"""Converts the arguments of queues, exchanges, bindings and consumers between maps and field tables.

Values convert as those of a message do, so that a binding matches its headers. But none is left out in silence.
"""

from typing import Any

from node.broker.argument_tables import Arguments, check_fits_frame, check_size_and_depth
from node.message.field_types import FieldValue, Reader, Table, encode_value
from node.protocols.amqp10.session.addresses import check_length, invalid_field
from node.protocols.amqp10.wire.field_values import from_field, to_field
from node.protocols.amqp10.wire.types import decode, encode


def to_table(arguments: dict[Any, Any]) -> Table:
    """Raises amqp:invalid-field, or 406 if they are too large."""
    check_size_and_depth(arguments)
    table = _table(arguments)
    check_fits_frame(table)
    return table


def to_map(arguments: Arguments) -> dict[str, Any]:
    return {key: _from_value(value) for key, value in arguments.items()}


def _table(entries: dict[Any, Any]) -> Table:
    if not all(isinstance(key, str) for key in entries):
        raise invalid_field("the name of an argument must be a string or a symbol")
    return {check_length(str(key)): _to_value(key, value) for key, value in entries.items()}


def _to_value(key: str, value: Any) -> FieldValue:
    if isinstance(value, dict):
        return _table(value)
    if isinstance(value, list):
        return [_to_value(key, each) for each in value]
    tagged = to_field(encode(value))
    if tagged is None:
        raise invalid_field(f"the argument '{key}' cannot have this {type(value).__name__.lower()} value")
    return Reader(tagged).value()


def _from_value(value: FieldValue) -> Any:
    if isinstance(value, dict):
        return to_map(value)
    if isinstance(value, list):
        return [_from_value(each) for each in value]
    encoded = from_field(encode_value(value))
    return decode(encoded)[0] if encoded else None
