"""A message in the format of AMQP 1.0, as RabbitMQ stores it in a stream or delivers it.

Nothing tells by which protocol it was published. So it gets an original (ADR 75) only if its properties would not
convert back to the same sections, and a message of AMQP 0-9-1 gets none.
"""

import re
from contextlib import suppress
from typing import Any, Final

from node.errors import SoftError
from node.limits import NAME_BYTES_MAX
from node.links.amqp.stream_tail import OFFSET_KEY
from node.links.ends import Message
from node.message.content_header import ORIGINAL, header_fields, with_header_fields
from node.message.field_types import encode_longstr
from node.message.properties import BasicProperties, decode_header, encode_header
from node.message.records import joined_record
from node.protocols.amqp10.wire import encoded, layout
from node.protocols.amqp10.wire.codec import find_sections, transfer_frames
from node.protocols.amqp10.wire.field_values import table_of, to_field, to_fields
from node.protocols.amqp10.wire.reference import TRANSFER_HEAD_BYTES
from node.protocols.amqp10.wire.to_record import checked_sections, to_record

_BROKER_ANNOTATIONS: Final = re.compile(
    rb"x-(exchange|routing-key|stream-offset|delivery-count|acquired-count|death|opt-deaths)\Z"
    rb"|x-(basic|first-death|last-death|opt-rabbitmq)-"
)
"""These annotations are no part of what was published."""
_LEGACY_PROPERTY_ANNOTATIONS: Final = {
    b"x-basic-delivery-mode": "delivery_mode",
    b"x-basic-priority": "priority",
    b"x-basic-expiration": "expiration",
    b"x-basic-app-id": "app_id",
}
"""RabbitMQ before 3.13 has stored these properties as annotations."""
_TEXT_BYTES_MAX: Final = 4_096
"""RabbitMQ makes a binary of a longer header."""
_UNCONVERTIBLE_TYPES: Final = b"\x00\x73\x98"
"""A described value, a char and a uuid."""
_PROPERTY_FIELD_COUNT: Final = 13
_INTEGERS: Final = encoded.UINT_CODES, encoded.ULONG_CODES, b"\x54\x71", b"\x55\x81"


class EncodedMessage:
    """Raises DecodeError for bytes that are no message. `annotations` has encoded values."""

    def __init__(self, data: bytes) -> None:
        self._data, self._sections = data, checked_sections(data, _lenient_sections)
        self.original, self.body = layout.cut_body(data, self._sections)
        self.header = encoded.fields(layout.value_of(data, self._sections, layout.HEADER), 5)
        entries = encoded.pairs(layout.value_of(data, self._sections, layout.ANNOTATIONS))
        self.annotations = {encoded.text_of(key): value for key, value in entries}

    def route(self, queue: bytes) -> tuple[bytes, bytes]:
        """Its exchange and routing key."""
        exchange, key = self._text(b"x-exchange"), self._text(b"x-routing-key")
        return exchange or b"", queue if key is None else key

    @property
    def crashes_amqp091(self) -> bool:
        """RabbitMQ has no header for one of its values, and closes the connection of such a consumer."""
        application = encoded.pairs(
            layout.value_of(self._data, self._sections, layout.APPLICATION_PROPERTIES)
        )
        return any(map(_is_unconvertible, [*self.annotations.values(), *[value for _, value in application]]))

    def to_message(self, queue: bytes) -> Message:
        """Without a tag. Raises SoftError or ValueError if it does not fit a record."""
        converted = to_record(self._data, lambda _: self._sections)
        header = b"\x00\x3c\x00\x00" + len(self.body).to_bytes(8) + converted.properties
        fields = {name: value for name, value in header_fields(header) if name != ORIGINAL}
        if deaths := self._deaths():
            fields[b"x-death"] = deaths
        received = self.annotations.get(b"x-opt-rabbitmq-received-time", encoded.NULL)
        if received[0] == encoded.TIMESTAMP:
            fields.pop(b"x-opt-rabbitmq-received-time", None)
            fields[b"timestamp_in_ms"] = b"l" + received[1:]
        if not self.annotations.keys().isdisjoint(_LEGACY_PROPERTY_ANNOTATIONS):
            header = self._with_old_properties(header)
        message = Message(*self.route(queue), with_header_fields(header, list(fields.items())), self.body, 0)
        keep_original(message, self.original)
        return message

    def _text(self, name: bytes) -> bytes | None:
        text = encoded.text_of(self.annotations.get(name, encoded.NULL))
        return text if text is not None and len(text) <= NAME_BYTES_MAX else None

    def _deaths(self) -> bytes | None:
        """The tagged value of the header x-death."""
        deaths = self.annotations.get(b"x-opt-deaths", encoded.NULL)
        if deaths[0] not in encoded.ARRAY_CODES:
            return to_field(self.annotations[b"x-death"]) if b"x-death" in self.annotations else None
        tables = [to_fields(each) for each in encoded.elements(deaths) if each[0] in encoded.MAP_CODES]
        for table in tables:
            table.pop(b"last-time", None)
            if time := table.pop(b"first-time", None):
                table[b"time"] = time
            if ttl := table.pop(b"ttl", None):
                table[b"original-expiration"] = b"S" + encode_longstr(b"%d" % encoded.unsigned(ttl))
        return b"A" + encode_longstr(b"".join([b"F" + table_of(table) for table in tables]))

    def _with_old_properties(self, header: bytes) -> bytes:
        size_bytes, properties = decode_header(header)
        for name, field in _LEGACY_PROPERTY_ANNOTATIONS.items():
            if field in ("delivery_mode", "priority"):
                if (value := self.annotations.get(name, encoded.NULL))[0] == encoded.UBYTE:
                    setattr(properties, field, value[1])
            elif text := self._text(name):
                setattr(properties, field, text.decode(errors="surrogateescape"))
        return encode_header(size_bytes, properties)


def stream_message(data: bytes, stream: bytes, offset: int) -> Message:
    """With the header x-stream-offset. Bytes that are no message are an opaque body, as on Warren's stream port."""
    try:
        message = EncodedMessage(data).to_message(stream)
    except SoftError, ValueError:
        header = encode_header(len(data), BasicProperties())
        message = Message(b"", stream, with_header_fields(header, [(ORIGINAL, b"x" + bytes(4))]), data, 0)
    fields = dict(header_fields(message.header)) | {OFFSET_KEY.encode(): b"l" + offset.to_bytes(8)}
    message.header = with_header_fields(message.header, list(fields.items()))
    return message


def keep_original(message: Message, original: bytes) -> None:
    """Add the original to a message, unless a receiver of AMQP 1.0 gets the same without it."""
    whole = layout.restore_body(original, message.body)
    sections = find_sections(whole)
    if layout.end_of(sections) != len(whole):  # see `_lenient_sections`
        return
    fields = header_fields(message.header)
    published = [each for each in fields if each[0] != b"timestamp_in_ms" or each[0] in original]
    header = message.header if published == fields else with_header_fields(message.header, published)
    record = joined_record(b"\0\0", header[12:], message.body)
    is_settled = is_redelivered = False
    converted = transfer_frames(record, 0, 1, 0, 0, 0, is_settled, is_redelivered, 0, 0xFFFFFFFF)[0][
        TRANSFER_HEAD_BYTES:
    ]
    ours, theirs = (
        _sections_by_content(converted, find_sections(converted)),
        _sections_by_content(whole, sections),
    )
    our_rest = [each for key, each in ours.items() if key not in theirs]
    their_rest = [each for key, each in theirs.items() if key not in ours]
    if _canonical_form(converted, our_rest) != _canonical_form(whole, their_rest):
        fields.append((ORIGINAL, b"x" + encode_longstr(original)))
        message.header = with_header_fields(message.header, fields)


def _sections_by_content(data: bytes, sections: layout.Sections) -> dict[object, tuple[int, int, int, int]]:
    """Each section with a key. Those with equal keys are equal, and need not be decoded."""
    keyed = {}
    for section in sections:
        code, _, value_at, end = section
        key = object()
        if code in (layout.PROPERTIES, layout.APPLICATION_PROPERTIES):
            key = code, data[value_at + 1 + 2 * encoded.WIDTHS[data[value_at]] : end].rstrip(encoded.NULL)
        keyed[key] = section
    return keyed


def _is_unconvertible(value: bytes) -> bool:
    if value[0] < 0xC0:
        return value[0] in _UNCONVERTIBLE_TYPES
    unlisted = b"" if value[0] in encoded.MAP_CODES else encoded.ULONG_CODES + encoded.ARRAY_CODES
    return any(each[0] in unlisted or _is_unconvertible(each) for each in encoded.elements(value))


def _canonical_form(data: bytes, sections: layout.Sections) -> list[tuple[int, object]]:
    """What is equal for two encodings of a message with the same body."""
    found: list[tuple[int, object]] = []
    for code, _, value_at, end in sections:
        if code == layout.DATA:
            found.append((code, None))
        elif code in (layout.SEQUENCE, layout.VALUE):
            return [*found, (code, None)]  # the rest is the body
        elif code == layout.PROPERTIES:
            fields = enumerate(encoded.fields(data[value_at:end], _PROPERTY_FIELD_COUNT))
            found += [(at, _canonical_value(each)) for at, each in fields if each != encoded.NULL]
        elif code >= layout.ANNOTATIONS:
            entries = {
                _canonical_value(key): _canonical_value(value)
                for key, value in encoded.pairs(data[value_at:end])
                if code != layout.ANNOTATIONS or not _BROKER_ANNOTATIONS.match(encoded.text_of(key) or b"")
            }
            found += [(code, entries)] if entries else []
    return found


def _canonical_value(value: bytes) -> Any:
    """Its type and content, whichever of the type's encodings it has."""
    code = value[0]
    if code in encoded.TEXT_CODES or code in encoded.BINARY_CODES:
        content = encoded.content(value)
        return code & 0xEF if len(content) <= _TEXT_BYTES_MAX else encoded.BINARY, content
    if code in encoded.LIST_CODES:
        return tuple(map(_canonical_value, encoded.elements(value)))
    if code in encoded.MAP_CODES:
        return frozenset(
            [(_canonical_value(key), _canonical_value(each)) for key, each in encoded.pairs(value)]
        )
    for codes in _INTEGERS:
        if code in codes:
            return codes, int.from_bytes(value[1:], signed=codes in _INTEGERS[2:])
    return encoded.BOOLEANS.get(value, value)


def _lenient_sections(data: bytes) -> layout.Sections:
    """RabbitMQ makes a string of any id or name of AMQP 0-9-1, also if it is not UTF-8. Here it is a binary."""
    sections = find_sections(data)
    if (at := layout.end_of(sections)) == len(data):
        return sections
    mended = bytearray(data)
    with suppress(LookupError, RecursionError):
        while data[at : at + 2] == b"\x00\x53" and data[at + 2] < layout.DATA:
            pos, at = at + 4 + 2 * encoded.WIDTHS[data[at + 3]], encoded.value_end(data, at)
            while pos < at:
                if data[pos] in encoded.TEXT_CODES:
                    mended[pos] &= 0xF0
                pos = encoded.value_end(data, pos)
    return find_sections(bytes(mended))
