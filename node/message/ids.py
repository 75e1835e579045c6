"""What a person knows a message by: its destination, its ids, and its W3C trace context."""

import re
from typing import Final, NamedTuple

from node.limits import NAME_BYTES_MAX
from node.message.field_types import FieldValue
from node.message.records import Record, read_truncated
from node.message.trace_context import find_traceparent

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

    def has(self, wanted: str) -> bool:
        """Whether this is its message id, correlation id or trace id. It must not be empty."""
        return wanted in (self.message_id, self.correlation_id, self.traceparent[3:35])


def normalize_search_id(text: str) -> str:
    """The id that a person means: of a whole `traceparent`, its trace id."""
    return text[3:35] if _TRACEPARENT.fullmatch(text) else text


def may_have_id(data: bytes, wanted: str) -> bool:
    """A quick test of stored bytes. An id comes after the last byte of its length, or within a `traceparent`."""
    encoded = wanted.encode("utf-8", "surrogateescape")[:NAME_BYTES_MAX]
    is_whole = len(encoded) not in (32, NAME_BYTES_MAX)
    return (len(encoded).to_bytes() + encoded if is_whole else encoded) in data


def read_ids(data: bytes, offset: int) -> tuple[MessageIds, int]:
    """The ids of the record at `offset`, and the offset after it. Its body is not copied."""
    record, _, end = read_truncated(data, offset, 0)
    return ids_of(record), end


def ids_of(record: Record) -> MessageIds:
    properties = record.properties
    headers = properties.headers or {}
    traceparent = _id_text(find_traceparent(record.header))
    return MessageIds(
        record.exchange,
        record.routing_key,
        properties.message_id or _id_text(headers.get("x-message-id")),
        properties.correlation_id or _id_text(headers.get("x-correlation-id")),
        traceparent if _TRACEPARENT.fullmatch(traceparent) else "",
    )


def _id_text(value: FieldValue) -> str:
    """Other protocols put an id into a header if it is binary or long."""
    encoded = value.encode("utf-8", "surrogateescape") if isinstance(value, str) else value
    return encoded[:NAME_BYTES_MAX].decode("utf-8", "surrogateescape") if isinstance(encoded, bytes) else ""
