"""Finds the sections of an encoded message (AMQP 1.0, 3.2), and cuts its body out and puts it back (ADR 75).

The **original** of a message is its bytes from the message annotations on, less the body of its record. That body is
the content of its data sections, or else all from its first amqp-value or amqp-sequence on.
"""

from collections.abc import Callable
from typing import Final

from node.protocols.amqp10.wire import encoded
from node.protocols.amqp10.wire.encoded import BINARY_CODES, LIST_CODES, MAP_CODES, NULL, WIDTHS

HEADER, DELIVERY_ANNOTATIONS, ANNOTATIONS, PROPERTIES, APPLICATION_PROPERTIES = range(0x70, 0x75)
DATA, SEQUENCE, VALUE, FOOTER = range(0x75, 0x79)

SECTIONS_MAX: Final = 4096
"""Of one message. Each costs about as much as a small message."""

type Sections = list[tuple[int, int, int, int]]
"""Of each section: its descriptor, and the offsets of its start, its value and its end."""
type SectionFinder = Callable[[bytes], Sections]
"""`find_sections`, or its compiled twin. Only it reads a whole body, so the compiled codec passes its own along when
it hands a message to the reference."""

CODES_BY_NAME: Final = {
    b"amqp:header:list": HEADER,
    b"amqp:delivery-annotations:map": DELIVERY_ANNOTATIONS,
    b"amqp:message-annotations:map": ANNOTATIONS,
    b"amqp:properties:list": PROPERTIES,
    b"amqp:application-properties:map": APPLICATION_PROPERTIES,
    b"amqp:data:binary": DATA,
    b"amqp:amqp-sequence:list": SEQUENCE,
    b"amqp:amqp-value:*": VALUE,
    b"amqp:footer:map": FOOTER,
}
_FORMAT_CODES_BY_SECTION: Final = {
    HEADER: LIST_CODES,
    PROPERTIES: LIST_CODES,
    DATA: BINARY_CODES,
    SEQUENCE: LIST_CODES,
}


def find_sections(message: bytes) -> Sections:
    """The sections, up to the first that is malformed or out of place. All their values are checked.

    Beyond the specification, as clients send it: the body may be missing, and the footer may come before it.
    """
    sections: Sections = []
    pos = last = 0
    has_footer = False
    while pos < len(message) and len(sections) < SECTIONS_MAX:
        try:
            code, value_at = _read_descriptor(message, pos)
            end = encoded.checked_end(message, value_at, len(message))
        except ValueError:
            break
        if code != VALUE and message[value_at] not in _FORMAT_CODES_BY_SECTION.get(code, MAP_CODES) + NULL:
            break
        if code == FOOTER and not has_footer:
            has_footer, last = True, FOOTER if last >= DATA else APPLICATION_PROPERTIES
        elif (last < code < FOOTER and last < DATA) or (code == last and code in (DATA, SEQUENCE)):
            last = code
        else:
            break
        sections.append((code, pos, value_at, end))
        pos = end
    return sections


def end_of(sections: Sections) -> int:
    """A message is valid if this is its length."""
    return sections[-1][3] if sections else 0


def value_of(message: bytes, sections: Sections, wanted: int) -> bytes:
    """The value of a section; null if there is none."""
    return next((message[value_at:end] for code, _, value_at, end in sections if code == wanted), NULL)


def cut_body(message: bytes, sections: Sections) -> tuple[bytes, bytes]:
    """The original of a message, and the body of its record."""
    original, body = [], []
    for code, start, value_at, end in sections:
        if code in (SEQUENCE, VALUE):
            body.append(message[start:])
            break
        if code == DATA:
            content_at = value_at + 1 + WIDTHS[message[value_at]]
            original.append(message[start:content_at])
            body.append(message[content_at:end])
        elif code >= ANNOTATIONS:
            original.append(message[start:end])
    return b"".join(original), b"".join(body)


def restore_body(original: bytes, body: bytes) -> bytes:
    """The inverse of `cut_body`. The result is not checked. Raises ValueError if the two do not fit together."""
    parts: list[bytes] = []
    pos = taken = 0
    has_data = False
    while pos < len(original):
        code, value_at = _read_descriptor(original, pos)
        size = 0
        if code == DATA and value_at < len(original) and original[value_at] in BINARY_CODES:
            end = value_at + 1 + WIDTHS[original[value_at]]
            has_data, size = True, int.from_bytes(original[value_at + 1 : end])
        elif value_at < len(original) and original[value_at] in LIST_CODES + MAP_CODES:
            end = encoded.value_end(original, value_at)
        else:
            end = encoded.checked_end(original, value_at, len(original))
        parts += (original[pos:end], body[taken : taken + size])
        pos, taken = end, taken + size
    if pos > len(original) or (has_data and taken != len(body)):
        raise ValueError("the original is that of another body")
    return b"".join((*parts, body[taken:]))


def _read_descriptor(data: bytes, pos: int) -> tuple[int, int]:
    """The code of the section at `pos`, and the offset of its value. Raises ValueError if it is none."""
    value_at = encoded.checked_end(data, pos + 1, len(data))
    value = data[pos + 1 : value_at]
    if value[0] in encoded.ULONG_CODES:
        code = encoded.unsigned(value)
    else:
        code = CODES_BY_NAME.get(encoded.content(value), 0) if value[0] in b"\xa3\xb3" else 0
    if data[pos] != encoded.DESCRIBED or not HEADER <= code <= FOOTER:
        raise ValueError("no section")
    return code, value_at
