"""What a handler gets from a request, and what it returns."""

from collections.abc import Generator
from http import HTTPStatus
from typing import Any

from node.protocols.amqp10.session.addresses import check_length, check_one_line, decode_name, invalid_field
from node.protocols.amqp10.session.arguments import to_table

HandlerScript = Generator[None, Any, tuple[HTTPStatus, Any]]
"""A script that returns the status and the body of the reply."""

_TYPE_NAMES = {bool: "a boolean", str: "a string", dict: "a map"}


def read_name(segment: str) -> str:
    return check_one_line(decode_name(segment))


def read_fields(body: Any, **defaults: Any) -> dict[str, Any]:
    """The fields of a body: those of `defaults`, with their types, and `arguments` as a table. Null is the default."""
    if not isinstance(body, dict):
        raise invalid_field("the body must be a map")
    fields = {**defaults, "arguments": {}}
    for key, value in body.items():
        if key not in fields:
            raise invalid_field(f"the fields are {', '.join(fields)}, and not '{key}'")
        kind = type(fields[key])
        if isinstance(value, kind):
            fields[key] = check_length(str(value)) if kind is str else value
        elif value is not None:
            raise invalid_field(f"'{key}' must be {_TYPE_NAMES[kind]}")
    return fields | {"arguments": to_table(fields["arguments"])}
