"""Maps a record to a message of AMQP 1.0: its original, or else what RabbitMQ converts its properties to (ADR 75).

The result is well-formed whatever a publisher of any protocol or release has stored.
"""

import re
from typing import Any, Final, NamedTuple
from urllib.parse import quote_from_bytes

from node.message.content_header import ORIGINAL, header_fields, priority_and_ttl
from node.message.field_types import Reader
from node.message.properties import BasicProperties, decode_header
from node.message.reference import address_end, record_at
from node.protocols.amqp10.wire import encoded, layout
from node.protocols.amqp10.wire.encoded import BINARY, FALSE, NULL, SYMBOL, TRUE, described, encode_sized
from node.protocols.amqp10.wire.errors import DecodeError
from node.protocols.amqp10.wire.field_values import (
    from_field,
    string_of,
    string_or_binary,
    symbol_of,
    timestamp_of,
)
from node.protocols.amqp10.wire.layout import SectionFinder
from node.protocols.amqp10.wire.to_record import ENCODED_BODY_TYPE, QUEUE_ADDRESS_PREFIX, user_of

_UINT_MAX: Final = 0xFFFFFFFF
_UUID_URN_PATTERN: Final = re.compile(rb"urn:uuid:[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_BROKER_HEADER_PATTERN: Final = re.compile(
    rb"x-(stream-offset|(delivery|acquired)-count|dedup-stamp|delay|death|received-from|shovelled(-timestamp)?)\Z"
    rb"|x-(first|last)-death-|x-original-(exchange|routing-key|stream-offset)\Z"
)
"""What the broker or a link writes after a publish. It counts more than the original."""
_ROUTE_ANNOTATIONS: Final = (b"x-exchange", b"x-routing-key")
_REPLY_TO_TOPIC: Final = b"x-reply-to-topic"
_HIDDEN_HEADERS: Final = frozenset((ORIGINAL, _REPLY_TO_TOPIC, *_ROUTE_ANNOTATIONS))


class StoredRecord(NamedTuple):
    """A record in its parts. `headers` has tagged values, and `end` is the offset of the next record."""

    route: tuple[bytes, bytes]
    header: bytes
    properties: BasicProperties
    headers: dict[bytes, bytes]
    body: bytes
    end: int


def stored_at(data: bytes, offset: int) -> StoredRecord:
    start, body_at, end = record_at(data, offset)
    header_at = address_end(data, start, body_at)
    key_at, header = start + 1 + data[start], data[header_at:body_at]
    route = data[start + 1 : key_at], data[key_at + 1 : header_at]
    return StoredRecord(
        route, header, decode_header(header)[1], dict(header_fields(header)), data[body_at:end], end
    )


def from_record(
    stored: StoredRecord,
    *,
    redelivered: bool,
    attempts: int,
    find_sections: SectionFinder = layout.find_sections,
) -> bytes:
    """A message with a new header section, whose delivery-count is `attempts`."""
    headers, kept = stored.headers, []
    added = dict(zip(_ROUTE_ANNOTATIONS, map(string_or_binary, stored.route), strict=True))
    if restored := _original_sections(stored, find_sections):
        annotations, bare = restored
        added |= _annotations({name: headers[name] for name in headers if _BROKER_HEADER_PATTERN.match(name)})
        for key, value in encoded.pairs(annotations):
            name = encoded.text_of(key) or b""
            if name not in added and not _BROKER_HEADER_PATTERN.match(name):
                kept.append((key, value))
    else:
        bare = (
            _properties_section(stored)
            + _application_properties(headers)
            + _body_sections(stored, find_sections)
        )
        added |= _annotations(headers)
        if (kind := _bytes(stored.properties.type)) is not None:
            added[b"x-basic-type"] = string_or_binary(kind)
    entries = [(encode_sized(SYMBOL, name), value) for name, value in added.items()] + kept
    header = _header_section(
        stored, attempts, is_first=not (redelivered or attempts or b"x-death" in headers)
    )
    return header + described(layout.ANNOTATIONS, encoded.map_of(entries)) + bare


def _original_sections(stored: StoredRecord, find_sections: SectionFinder) -> tuple[bytes, bytes] | None:
    """The annotations of the original, and all sections after them. None: there is none that can be trusted.

    Links and release 0.4 let a client write the header. So it is checked, and its user-id must be the verified one.
    """
    tagged = stored.headers.get(ORIGINAL, b"")
    if not tagged.startswith(b"x"):
        return None
    try:
        message = layout.restore_body(tagged[5:], stored.body)
        sections = find_sections(message)
        user = user_of(encoded.fields(layout.value_of(message, sections, layout.PROPERTIES), 2)[1])
    except ValueError, DecodeError:
        return None
    if layout.end_of(sections) != len(message) or user != (_bytes(stored.properties.user_id) or b""):
        return None
    bare_at = next((start for code, start, _, _ in sections if code > layout.ANNOTATIONS), len(message))
    return layout.value_of(message, sections, layout.ANNOTATIONS), message[bare_at:]


def _header_section(stored: StoredRecord, attempts: int, *, is_first: bool) -> bytes:
    priority, ttl_ms = priority_and_ttl(stored.header)
    values = (
        TRUE if stored.properties.delivery_mode == 2 else FALSE,
        NULL if stored.properties.priority is None else bytes((encoded.UBYTE, priority)),
        NULL if ttl_ms < 0 else encoded.uint(min(ttl_ms, _UINT_MAX)),
        TRUE if is_first else FALSE,
        encoded.uint(attempts),
    )
    return described(layout.HEADER, encoded.short_list_of(values))


def _annotations(headers: dict[bytes, bytes]) -> dict[bytes, bytes]:
    found = {}
    for name, tagged in headers.items():
        is_shown = name.startswith(b"x-") and name.isascii() and not name.startswith(b"x-mqtt-")
        if name == b"x-death" and (deaths := _encode_deaths(tagged)):
            found[b"x-opt-deaths"] = deaths
        elif name == b"CC" and tagged.startswith(b"A"):
            found[b"x-cc"] = from_field(tagged) or NULL
        elif is_shown and name not in _HIDDEN_HEADERS and (value := from_field(tagged)):
            found.setdefault(name, value)
    return found


def _encode_deaths(tagged: bytes) -> bytes | None:
    """None: the header is not as a broker writes it."""
    tables: Any = Reader(tagged, text_errors="surrogateescape").value()
    try:
        return encoded.array_of(b"\xd1", [_encode_death(table)[1:] for table in tables]) if tables else None
    except TypeError, LookupError, AttributeError, ValueError, OverflowError:
        return None


def _encode_death(table: Any) -> bytes:
    """x-death has only the time of the first death, which stands for the last one too."""
    time = timestamp_of(table["time"]) or NULL
    keys = [_valid_utf8(key) for key in table["routing-keys"]]
    entries = {
        b"queue": encode_sized(encoded.STRING, _valid_utf8(table["queue"])),
        b"reason": encode_sized(SYMBOL, table["reason"].encode("ascii")),
        b"count": b"\x80" + table["count"].to_bytes(8),
        b"first-time": time,
        b"last-time": time,
        b"exchange": encode_sized(encoded.STRING, _valid_utf8(table["exchange"])),
        b"routing-keys": encoded.array_of(b"\xb1", [len(key).to_bytes(4) + key for key in keys]),
    }
    if "original-expiration" in table:
        entries = {b"ttl": encoded.uint(min(int(table["original-expiration"]), _UINT_MAX)), **entries}
    return encoded.map_of((encode_sized(SYMBOL, name), value) for name, value in entries.items())


def _properties_section(stored: StoredRecord) -> bytes:
    properties = stored.properties
    user = _bytes(properties.user_id)
    values = (
        _encode_id(_bytes(properties.message_id)),
        None if user is None else encode_sized(BINARY, user),
        None,  # to
        None,  # subject
        string_of(_reply_address(stored)),
        _correlation_id(stored),
        symbol_of(_bytes(properties.content_type)),
        symbol_of(_bytes(properties.content_encoding)),
        None,  # absolute-expiry-time
        timestamp_of(properties.timestamp),
        string_of(_bytes(properties.app_id)),
    )
    return (
        described(layout.PROPERTIES, encoded.list_of([value or NULL for value in values]))
        if any(values)
        else b""
    )


def _encode_id(text: bytes | None) -> bytes | None:
    if text is not None and _UUID_URN_PATTERN.fullmatch(text):
        return encoded.UUID.to_bytes() + bytes.fromhex(text[9:].replace(b"-", b"").decode())
    return None if text is None else string_or_binary(text)


def _correlation_id(stored: StoredRecord) -> bytes | None:
    """That of an MQTT request is binary. So is one that had to go into a header; short text there is no such id."""
    text, tagged = _bytes(stored.properties.correlation_id), stored.headers.get(b"x-correlation-id", b"")
    if text is not None:
        return (
            encode_sized(BINARY, text)
            if _REPLY_TO_TOPIC in stored.headers and not _UUID_URN_PATTERN.fullmatch(text)
            else _encode_id(text)
        )
    is_binary = tagged.startswith(b"S") and string_or_binary(tagged[5:])[0] != encoded.STRING
    return encode_sized(BINARY, tagged[5:]) if is_binary or tagged.startswith(b"x") else None


def _reply_address(stored: StoredRecord) -> bytes | None:
    queue, topic = _bytes(stored.properties.reply_to), stored.headers.get(_REPLY_TO_TOPIC, b"")
    if queue is not None:
        return QUEUE_ADDRESS_PREFIX + quote_from_bytes(queue, "").encode()
    return (
        b"/exchanges/amq.topic/" + quote_from_bytes(topic[5:], "").encode()
        if topic.startswith(b"S")
        else None
    )


def _application_properties(headers: dict[bytes, bytes]) -> bytes:
    """Their values are simple (3.2.5), so tables and arrays are left out."""
    entries = [
        (key, value)
        for name, tagged in headers.items()
        if not name.startswith(b"x-") and tagged[0] not in b"AF"
        if (key := string_of(name)) and (value := from_field(tagged))
    ]
    return described(layout.APPLICATION_PROPERTIES, encoded.map_of(entries)) if entries else b""


def _body_sections(stored: StoredRecord, find_sections: SectionFinder) -> bytes:
    """A body that only claims to be encoded sections is data."""
    body = stored.body
    sections = find_sections(body) if _bytes(stored.properties.type) == ENCODED_BODY_TYPE else []
    if sections and layout.DATA <= sections[0][0] <= layout.VALUE and layout.end_of(sections) == len(body):
        return body
    return described(layout.DATA, encoded.sized_head(BINARY, len(body))) + body


def _bytes(text: str | None) -> bytes | None:
    return None if text is None else text.encode(errors="surrogateescape")


def _valid_utf8(text: str | bytes) -> bytes:
    return (text.decode(errors="replace") if isinstance(text, bytes) else text).encode(errors="replace")
