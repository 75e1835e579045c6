"""Carries the edits of a line into the original of a message of AMQP 1.0 or of the stream protocol (ADR 75).

Consumers of these protocols get the original, and would not see a changed header. What no edit has touched stays, such
as the subject, or a value that AMQP 0-9-1 has no type for.
"""

from typing import Final

from node.errors import SoftError
from node.message.content_header import ORIGINAL, header_fields, with_header_fields
from node.message.field_types import encode_longstr
from node.message.records import joined_record
from node.protocols.amqp10.wire import encoded, layout
from node.protocols.amqp10.wire.encoded import NULL, described
from node.protocols.amqp10.wire.from_record import StoredRecord, from_record, stored_at
from node.protocols.amqp10.wire.sections import Properties
from node.protocols.amqp10.wire.to_record import to_record

_NO_ADDRESS: Final = bytes(2)
_PROPERTIES_AT: Final = 12
_SOURCES: Final = {
    "message_id": ("message_id", b"x-message-id"),
    "user_id": ("user_id", None),
    "reply_to": ("reply_to", None),
    "correlation_id": ("correlation_id", b"x-correlation-id"),
    "content_type": ("content_type", None),
    "content_encoding": ("content_encoding", None),
    "creation_time": ("timestamp", None),
    "group_id": ("app_id", None),
}
"""The property and the header of a record that stand for a property of AMQP 1.0."""
_ADDED_AT_DELIVERY: Final = (b"x-exchange", b"x-routing-key", b"x-opt-deaths")


def with_edited_original(properties: bytes, body: bytes) -> bytes:
    """The encoded properties of an edited message, with an original that agrees with them and with the body."""
    edited = _stored(properties, body)
    tagged = edited.headers.get(ORIGINAL, b"")
    if not tagged.startswith(b"x") or not tagged[5:]:
        return properties
    others = [field for field in header_fields(edited.header) if field[0] != ORIGINAL]
    plain = _stored(with_header_fields(edited.header, others)[_PROPERTIES_AT:], body)
    try:
        original = _merge(_sections_before_body(tagged[5:]), plain)
    except ValueError, SoftError:  # no consumer would get such an original
        return plain.header[_PROPERTIES_AT:]
    fields = [
        (name, b"x" + encode_longstr(original) if name == ORIGINAL else value)
        for name, value in header_fields(edited.header)
    ]
    return with_header_fields(edited.header, fields)[_PROPERTIES_AT:]


def _stored(properties: bytes, body: bytes) -> StoredRecord:
    return stored_at(joined_record(_NO_ADDRESS, properties, body), 0)


def _sections_before_body(message: bytes) -> dict[int, bytes]:
    """Their values. In an original, the first data section is cut off, so the search ends there."""
    sections = layout.find_sections(message)
    return {code: message[value_at:end] for code, _, value_at, end in sections if code < layout.DATA}


def _merge(sections: dict[int, bytes], edited: StoredRecord) -> bytes:
    """The new original. It leaves out the footer, whose checksums and signatures are those of the old message."""
    first = _stored(to_record(_joined(sections)).properties, b"")
    converted = from_record(edited, redelivered=False, attempts=0)
    fresh = _sections_before_body(converted)
    body = converted[len(_joined(fresh)) :]
    changed = {
        name
        for name in first.headers.keys() | edited.headers.keys()
        if first.headers.get(name) != edited.headers.get(name)
    }
    if b"CC" in changed:
        changed.add(b"x-cc")
    if first.properties.type != edited.properties.type and not body.startswith(edited.body):
        changed.add(b"x-basic-type")
    if layout.HEADER in sections and _header_of(first) != _header_of(edited):
        sections[layout.HEADER] = fresh[layout.HEADER]
    _merge_maps(sections, fresh, changed)
    old, new = [
        encoded.fields(each.get(layout.PROPERTIES, NULL), len(Properties._fields))
        for each in (sections, fresh)
    ]
    merged = [
        new[at] if name in _SOURCES and _has_changed(name, first, edited, changed) else old[at]
        for at, name in enumerate(Properties._fields)
    ]
    if merged != old:
        sections[layout.PROPERTIES] = encoded.list_of(merged)
    return _joined(sections) + layout.cut_body(body, layout.find_sections(body))[0]


def _header_of(stored: StoredRecord) -> tuple[object, ...]:
    return stored.properties.delivery_mode, stored.properties.priority, stored.properties.expiration


def _has_changed(name: str, first: StoredRecord, edited: StoredRecord, headers: set[bytes]) -> bool:
    source, header = _SOURCES[name]
    return header in headers or getattr(first.properties, source) != getattr(edited.properties, source)


def _merge_maps(sections: dict[int, bytes], fresh: dict[int, bytes], changed: set[bytes]) -> None:
    """A changed header stays in the section that has had it. A new one goes where the conversion puts it."""
    codes = (layout.ANNOTATIONS, layout.APPLICATION_PROPERTIES)
    old = {code: encoded.pairs(sections.get(code, NULL)) for code in codes}
    new = {code: encoded.pairs(fresh.get(code, NULL)) for code in codes}
    values = {encoded.text_of(key): value for code in codes for key, value in new[code]}
    present = {encoded.text_of(key) for code in codes for key, _ in old[code]}
    added = changed - present - set(_ADDED_AT_DELIVERY)
    for code in codes:
        entries = []
        for key, value in old[code]:
            name = encoded.text_of(key)
            if name not in changed:
                entries.append((key, value))
            elif name in values:
                entries.append((key, values[name]))
        entries += [(key, value) for key, value in new[code] if encoded.text_of(key) in added]
        if entries != old[code]:
            sections[code] = encoded.map_of(entries)


def _joined(sections: dict[int, bytes]) -> bytes:
    return b"".join([described(code, sections[code]) for code in sorted(sections)])
