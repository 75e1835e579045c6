"""A message with decoded sections (AMQP 1.0, 3.2), for management and filters. Queued messages are never decoded."""

from dataclasses import dataclass, field
from typing import Any, NamedTuple

from node.message.codec import skip
from node.protocols.amqp10.wire import layout
from node.protocols.amqp10.wire.codec import find_sections, transfer_frames
from node.protocols.amqp10.wire.errors import DecodeError
from node.protocols.amqp10.wire.reference import TRANSFER_HEAD_BYTES
from node.protocols.amqp10.wire.to_record import checked_sections
from node.protocols.amqp10.wire.types import Described, Ulong, decode, encode


class Header(NamedTuple):
    """Like `Properties`, it has the values of `types.py` as they came: nothing checks their types."""

    durable: Any = None
    priority: Any = None
    ttl: Any = None
    first_acquirer: Any = None
    delivery_count: Any = None


class Properties(NamedTuple):
    message_id: Any = None
    user_id: Any = None
    to: Any = None
    subject: Any = None
    reply_to: Any = None
    correlation_id: Any = None
    content_type: Any = None
    content_encoding: Any = None
    absolute_expiry_time: Any = None
    creation_time: Any = None
    group_id: Any = None
    group_sequence: Any = None
    reply_to_group_id: Any = None


@dataclass(slots=True)
class Message:
    header: Header = field(default_factory=Header)
    annotations: dict[Any, Any] = field(default_factory=dict)
    properties: Properties = field(default_factory=Properties)
    application_properties: dict[Any, Any] = field(default_factory=dict)
    body: list[Described] = field(default_factory=list)
    footer: dict[Any, Any] = field(default_factory=dict)

    @property
    def value(self) -> Any:
        """The joined data sections, or else the value of the body's first section. None without a body."""
        if self.body and self.body[0].descriptor == layout.DATA:
            return b"".join([section.value or b"" for section in self.body])
        return self.body[0].value if self.body else None


def value_body(value: Any) -> list[Described]:
    return [Described(Ulong(layout.VALUE), value)]


def data_body(data: bytes) -> list[Described]:
    return [Described(Ulong(layout.DATA), data)]


def decode_message(data: bytes) -> Message:
    """Raises DecodeError. Delivery annotations are dropped."""
    sections = [
        (code, decode(data, at, end)[0]) for code, _, at, end in checked_sections(data, find_sections)
    ]
    values = {code: value for code, value in sections if value}
    return Message(
        Header(*values.get(layout.HEADER, ())[: len(Header._fields)]),
        values.get(layout.ANNOTATIONS, {}),
        Properties(*values.get(layout.PROPERTIES, ())[: len(Properties._fields)]),
        values.get(layout.APPLICATION_PROPERTIES, {}),
        [Described(Ulong(code), value) for code, value in sections if layout.DATA <= code <= layout.VALUE],
        values.get(layout.FOOTER, {}),
    )


def encode_message(message: Message) -> bytes:
    """Empty sections are left out."""
    return b"".join(
        (
            _encode_section(layout.HEADER, _trim_trailing_nulls(message.header)),
            _encode_section(layout.ANNOTATIONS, message.annotations),
            _encode_section(layout.PROPERTIES, _trim_trailing_nulls(message.properties)),
            _encode_section(layout.APPLICATION_PROPERTIES, message.application_properties),
            *map(encode, message.body),
            _encode_section(layout.FOOTER, message.footer),
        )
    )


def filterable_properties(data: bytes, offset: int) -> tuple[Properties, dict[Any, Any], int]:
    """The properties and application properties that a consumer gets of a record, and the offset of the next.

    A section that cannot be decoded, such as a map with one key twice, counts as empty.
    """
    settled = redelivered = False
    message = transfer_frames(data, offset, 1, 0, 0, 0, settled, redelivered, 0, 0xFFFFFFFF)[0][
        TRANSFER_HEAD_BYTES:
    ]
    sections = find_sections(message)
    properties = _try_decode(layout.value_of(message, sections, layout.PROPERTIES)) or ()
    application = _try_decode(layout.value_of(message, sections, layout.APPLICATION_PROPERTIES)) or {}
    return Properties(*properties[: len(Properties._fields)]), application, skip(data, offset, 1)


def _try_decode(value: bytes) -> Any:
    try:
        return decode(value)[0]
    except DecodeError:
        return None


def _encode_section(code: int, value: Any) -> bytes:
    return encode(Described(Ulong(code), value)) if value else b""


def _trim_trailing_nulls(fields: tuple[Any, ...]) -> list[Any]:
    values = list(fields)
    while values and values[-1] is None:
        values.pop()
    return values
