"""Encodes notes as a request of OTLP's trace service.

The few fields are written by hand, so no SDK is needed. opentelemetry-proto has their numbers, which are stable.
"""

import struct
from collections.abc import Iterable, Mapping
from typing import Final

from node import __version__
from node.message.field_types import shown_text
from node.session.tracing.notes import TraceNote

Attributes = Mapping[str, str | int | bool]

_SERVER, _INTERNAL, _PRODUCER = 2, 1, 4
_OPERATIONS: Final = {
    "publish": ("publish", _SERVER),
    "wait": ("wait", _INTERNAL),
    "delivery": ("deliver", _PRODUCER),
}
"""For each kind of span, the first word of its name and its kind in OTLP."""
_STATUS_ERROR: Final = 2
_ERROR_OUTCOMES: Final = ("nacked", "refused")
"""Outcomes that are errors, beside the losses."""
_TEMPORARY_QUEUE_PREFIXES: Final = ("amq.gen-", "mqtt-subscription-")
"""Such names of queues stay out of the names of spans, by which backends group them."""
_VARINT, _FIXED64, _LENGTH_DELIMITED = 0, 1, 2
_NS_PER_MS: Final = 1_000_000


def is_sampled(note: TraceNote) -> bool:
    """Whether the producer records the trace. If not, the parent of the span would be missing."""
    return bool(note.ids.traceparent) and bool(int(note.ids.traceparent[-2:], 16) & 1)


def encode_request(resource: Attributes, notes: Iterable[TraceNote]) -> bytes:
    """Each note must end a span, and be sampled."""
    scope = _field(1, _field(1, "warren") + _field(2, __version__))
    spans = b"".join([_field(2, _span(note)) for note in notes])
    return _field(1, _field(1, _attributes(1, resource)) + _field(2, scope + spans))


def _span(note: TraceNote) -> bytes:
    span, ids = note.span, note.ids
    assert span is not None, "the tracer exports no other notes"
    operation, kind = _OPERATIONS[span.kind]
    destination = note.queue or ids.exchange or "amq.default"
    attributes = {
        "messaging.system": "rabbitmq",
        "messaging.operation.name": operation,
        "messaging.destination.name": destination,
        "messaging.rabbitmq.destination.routing_key": ids.routing_key,
        "messaging.message.id": ids.message_id,
        "messaging.message.conversation_id": ids.correlation_id,
        **{f"warren.{name}": value for name, value in note.details.items()},
        "warren.vhost": note.vhost,
        "warren.outcome": note.event,
    }
    _, trace_id, parent_id, _ = map(bytes.fromhex, ids.traceparent.split("-"))
    is_error = note.is_drop or note.event in _ERROR_OUTCOMES
    fields = (
        _field(1, trace_id),
        _field(2, span.id),
        _field(4, parent_id),
        _field(
            5,
            operation if destination.startswith(_TEMPORARY_QUEUE_PREFIXES) else f"{operation} {destination}",
        ),
        _field(6, kind),
        _time_field(7, span.since_ms),
        _time_field(8, max(note.at_ms, span.since_ms)),
        _attributes(9, attributes),
        _field(15, _field(2, note.event) + _field(3, _STATUS_ERROR)) if is_error else b"",
    )
    return b"".join(fields)


def _attributes(number: int, attributes: Attributes) -> bytes:
    pairs = [
        _field(1, name) + _field(2, _field(_value_field_number(value), value))
        for name, value in attributes.items()
        if value != ""
    ]
    return b"".join([_field(number, pair) for pair in pairs])


def _value_field_number(value: str | int | bool) -> int:
    """The number of the field that holds a value of this type."""
    return 1 if isinstance(value, str) else 2 if isinstance(value, bool) else 3


def _time_field(number: int, time_ms: int) -> bytes:
    return _varint(number << 3 | _FIXED64) + struct.pack("<Q", time_ms * _NS_PER_MS)


def _field(number: int, value: bytes | str | int) -> bytes:
    if isinstance(value, int):
        return _varint(number << 3 | _VARINT) + _varint(value % (1 << 64))
    # A collector refuses the whole request if one string is not UTF-8.
    data = shown_text(value).encode() if isinstance(value, str) else value
    return _varint(number << 3 | _LENGTH_DELIMITED) + _varint(len(data)) + data


def _varint(number: int) -> bytes:
    return bytes((number,)) if number < 0x80 else bytes((number & 0x7F | 0x80,)) + _varint(number >> 7)
