"""What a person knows a message by: its destination, its ids, and its W3C trace context."""

import re
from typing import Final, NamedTuple

from node.limits import NAME_BYTES_MAX
from node.message.field_types import FieldValue
from node.message.records import read_truncated

_TRACEPARENT: Final = re.compile(r"00-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}")


class MessageIds(NamedTuple):
    """Each has at most `NAME_BYTES_MAX` bytes. "": the message has none. `traceparent` is valid."""

    exchange: str
    routing_key: str
    message_id: str = ""
    correlation_id: str = ""
    traceparent: str = ""

    @property
    def trace_id(self) -> str:
        return self.traceparent[3:35]


def read_ids(data: bytes, offset: int) -> tuple[MessageIds, int]:
    """The ids of the record at `offset`, and the offset after it. Its body is not copied."""
    record, _, end = read_truncated(data, offset, 0)
    properties = record.properties
    headers = properties.headers or {}
    traceparent = _text(headers.get("traceparent"))
    ids = MessageIds(
        record.exchange,
        record.routing_key,
        properties.message_id or _text(headers.get("x-message-id")),
        properties.correlation_id or _text(headers.get("x-correlation-id")),
        traceparent if _TRACEPARENT.fullmatch(traceparent) else "",
    )
    return ids, end


def _text(value: FieldValue) -> str:
    """AMQP 1.0 and MQTT put an id into a header if it is binary or long."""
    encoded = value.encode("utf-8", "surrogateescape") if isinstance(value, str) else value
    return encoded[:NAME_BYTES_MAX].decode("utf-8", "surrogateescape") if isinstance(encoded, bytes) else ""
