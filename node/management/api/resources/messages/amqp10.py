"""What the record of an AMQP 1.0 message has only in encoded form, for people: its properties, and a typed body."""

import json
from contextlib import suppress
from typing import Any, Final
from uuid import UUID

from node.message.field_types import shown
from node.message.properties import AMQP10_ORIGINAL_HEADER, BasicProperties
from node.protocols.amqp10.wire import encoded, layout
from node.protocols.amqp10.wire.codec import find_sections
from node.protocols.amqp10.wire.errors import DecodeError
from node.protocols.amqp10.wire.sections import Properties
from node.protocols.amqp10.wire.to_record import ENCODED_BODY_TYPE
from node.protocols.amqp10.wire.types import Described, Uuid, decode
from node.session.clients.client import Row

DECODED_BYTES_MAX: Final = 16 << 10
"""Of the properties, and of a body that is no string. Each byte may be a value, which takes a microsecond or two."""
_STRING_BODY_PREFIXES: Final = {
    encoded.described(layout.VALUE, bytes([code])): encoded.WIDTHS[code] for code in b"\xa1\xb1"
}
"""How a body begins that is a string, and the bytes of the size that follows."""


def show_amqp10(properties: BasicProperties, body: bytes) -> Row:
    """The field `amqp10`, if the message has an original. `body` may be only the beginning.

    What cannot be decoded is left out: the header and the payload are shown in any case.
    """
    original = (properties.headers or {}).get(AMQP10_ORIGINAL_HEADER)
    if not isinstance(original, bytes | bytearray):
        return {}
    fields: Row = {"properties": {}}
    with suppress(DecodeError):
        fields["properties"] = _properties(bytes(original))
    if properties.type == ENCODED_BODY_TYPE.decode():
        with suppress(DecodeError):
            fields |= _body(body)
    return {"amqp10": fields}


def _properties(original: bytes) -> Row:
    """Without the user id: only that of the record is sure to be verified."""
    section = layout.value_of(original, find_sections(original), layout.PROPERTIES)
    values = zip(Properties._fields, decode(section[:DECODED_BYTES_MAX])[0] or (), strict=False)
    return {name: _to_json(value) for name, value in values if value is not None and name != "user_id"}


def _body(body: bytes) -> Row:
    for head, width in _STRING_BODY_PREFIXES.items():
        if body.startswith(head):
            start = len(head) + width
            text = body[start : start + int.from_bytes(body[len(head) : start])]
            return {"body": text.decode(errors="ignore")}  # the last character may be cut
    body = body[:DECODED_BYTES_MAX]
    sections = find_sections(body)
    if layout.end_of(sections) != len(body) or sum(code != layout.FOOTER for code, *_ in sections) != 1:
        return {}
    _, _, value_at, end = sections[0]
    return {"body": json.dumps(_to_json(decode(body, value_at, end)[0]), ensure_ascii=False)}


def _to_json(value: Any) -> Any:
    if isinstance(value, Described):
        return {"descriptor": _to_json(value.descriptor), "value": _to_json(value.value)}
    if isinstance(value, dict):
        return {str(_to_json(key)): _to_json(each) for key, each in value.items()}
    if isinstance(value, list):
        return [_to_json(each) for each in value]
    return str(UUID(bytes=bytes(value))) if isinstance(value, Uuid) else shown(value)
