"""Maps a published message to a record and back, so that a reader gets the bytes that were published.

The properties are those of AMQP 1.0's mapping (ADR 75). The original differs: it has all sections, also the header, and
the record has a delivery mode only if there is a header. AMQP 1.0 stores neither of these forms, so they mark a record
as **verbatim**. Bytes that are no message of AMQP 1.0 are the body of a record with an empty original.

The most common message, one data section and nothing else, is a record without properties.
"""

from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from node.errors import SoftError
from node.message.content_header import ORIGINAL, header_fields, with_header_fields
from node.message.field_types import encode_longstr
from node.message.properties import decode_header, encode_header
from node.message.records import joined_record
from node.protocols.amqp10.wire import encoded, layout
from node.protocols.amqp10.wire.codec import find_sections
from node.protocols.amqp10.wire.from_record import StoredRecord, from_record, stored_at
from node.protocols.amqp10.wire.to_record import to_record

FILTER_HEADER: Final = b"x-stream-filter-value"
_NO_PROPERTIES: Final = bytes(2)
_HEADER_START: Final = b"\x00\x3c" + bytes(10)  # of a content header, before its properties
_MESSAGE_WORK_BYTES: Final = 64


@dataclass(slots=True)
class Target:
    """What the codec must know of a publisher.

    Args:
        args: of its runs. They name the default exchange.
        user: a message that claims another user-id keeps that only in its original.
        is_named: its messages are deduplicated, so the ids of a burst must rise.

    Attributes:
        converted_bytes: grows with the work of `record_of`, which the compiled codec leaves only rare messages to.
    """

    publisher_id: int
    args: bytes
    user: bytes
    message_bytes_max: int
    is_named: bool
    converted_bytes: int = 0

    def record_of(self, message: bytes, filter_value: bytes | None) -> bytes:
        self.converted_bytes += len(message) + _MESSAGE_WORK_BYTES
        data = message[5 if message[3:4] == b"\xa0" else 8 :]
        if filter_value is None and message == _data_section(data):
            return joined_record(self.args[:-1], _NO_PROPERTIES, data)
        header, original, body = _convert_message(message, self.user)
        fields = [
            (name, value)
            for name, value in header_fields(header)
            if name != ORIGINAL and (name != FILTER_HEADER or filter_value is None)
        ]
        if filter_value is not None:
            fields.append((FILTER_HEADER, b"S" + encode_longstr(filter_value)))
        fields.append((ORIGINAL, b"x" + encode_longstr(original)))
        return joined_record(self.args[:-1], with_header_fields(header, fields)[len(_HEADER_START) :], body)


def _convert_message(message: bytes, user: bytes) -> tuple[bytes, bytes, bytes]:
    """The content header, the original and the body."""
    try:
        header = _HEADER_START + to_record(message, find_sections).properties
    except SoftError:
        return _HEADER_START + _NO_PROPERTIES, b"", message
    sections = find_sections(message)
    original, body = layout.cut_body(message, sections)
    front_bytes = max([end for code, _, _, end in sections if code < layout.ANNOTATIONS], default=0)
    properties = decode_header(header)[1]
    properties.headers = None  # they keep their bytes
    if not _begins_with_header(sections):
        properties.delivery_mode = None
    if (properties.user_id or "").encode(errors="surrogateescape") != user:
        properties.user_id = None
    header = with_header_fields(encode_header(0, properties), header_fields(header))
    return header, message[:front_bytes] + original, body


def message_at(data: bytes, offset: int) -> tuple[bytes, int]:
    """What a reader gets of a record, and the offset of the next. Any other than a verbatim one is converted."""
    stored = stored_at(data, offset)
    if not stored.route[0] and stored.header[len(_HEADER_START) :] == _NO_PROPERTIES:
        return _data_section(stored.body), stored.end
    if _is_verbatim(stored):
        with suppress(ValueError):  # a link may have written any original
            return layout.restore_body(stored.headers[ORIGINAL][5:], stored.body), stored.end
    return from_record(stored, redelivered=False, attempts=0, find_sections=find_sections), stored.end


def _is_verbatim(stored: StoredRecord) -> bool:
    tagged = stored.headers.get(ORIGINAL, b"")
    return tagged.startswith(b"x") and (
        stored.properties.delivery_mode is None or _begins_with_header(find_sections(tagged[5:]))
    )


def _begins_with_header(sections: layout.Sections) -> bool:
    return bool(sections) and sections[0][0] == layout.HEADER


def _data_section(body: bytes) -> bytes:
    return encoded.described(layout.DATA, encoded.encode_sized(encoded.BINARY, body))
