"""Unpacks and repacks the stored form of a message. Only messages whose properties the broker changes need it.

A record is `u32 head length | u32 body length | exchange | routing key | content header payload | body`.
"""

import struct
from typing import NamedTuple

from node.message.field_types import Reader, encode_shortstr
from node.message.properties import BasicProperties, decode_header, encode_header

_LENGTHS = struct.Struct(">II")
_CLASS_BASIC = 60
_HEADER_START = struct.Struct(">HHQ")  # class, weight, bytes of the body
_PROPERTIES_OFFSET = _HEADER_START.size


class Record(NamedTuple):
    """A message. `header` is the payload of its content header frame."""

    exchange: str
    routing_key: str
    header: bytes
    body: bytes

    @property
    def properties(self) -> BasicProperties:
        return decode_header(self.header)[1]


def read_record(data: bytes, offset: int) -> tuple[Record, int]:
    """Return the record at `offset`, and the offset after it. It is valid, because the codec has packed it."""
    head_bytes, body_bytes = _LENGTHS.unpack_from(data, offset)
    start = offset + _LENGTHS.size
    body_start = start + head_bytes
    reader = Reader(data, start, text_errors="surrogateescape")
    exchange, routing_key = reader.shortstr(), reader.shortstr()
    end = body_start + body_bytes
    return Record(exchange, routing_key, data[reader.offset : body_start], data[body_start:end]), end


def read_truncated(data: bytes, offset: int, body_bytes_max: int) -> tuple[Record, int, int]:
    """Like `read_record`, but copy only the beginning of the body. Its whole size comes before the next offset."""
    head_bytes, body_bytes = _LENGTHS.unpack_from(data, offset)
    body_start = offset + _LENGTHS.size + head_bytes
    record, _ = read_record(data[offset : body_start + min(body_bytes, body_bytes_max)], 0)
    return record, body_bytes, body_start + body_bytes


def destination_of(data: bytes) -> tuple[str, str]:
    """The exchange and the routing key of the first record."""
    key_at = _LENGTHS.size + 1 + data[_LENGTHS.size]
    exchange, key = data[_LENGTHS.size + 1 : key_at], data[key_at + 1 : key_at + 1 + data[key_at]]
    return exchange.decode(errors="surrogateescape"), key.decode(errors="surrogateescape")


def raw_fields_of(record: bytes) -> tuple[tuple[bytes, bytes], bytes, bytes]:
    """The exchange and the routing key, the content header, and the body of a single record."""
    key_at = _LENGTHS.size + 1 + record[_LENGTHS.size]
    header_at = key_at + 1 + record[key_at]
    body_at = _LENGTHS.size + _LENGTHS.unpack_from(record)[0]
    address = record[_LENGTHS.size + 1 : key_at], record[key_at + 1 : header_at]
    return address, record[header_at:body_at], record[body_at:]


def head_of(data: bytes) -> bytes:
    """The first record without its lengths and its body."""
    return data[_LENGTHS.size : _LENGTHS.size + _LENGTHS.unpack_from(data)[0]]


def stored_form(record: Record) -> bytes:
    head = encode_shortstr(record.exchange) + encode_shortstr(record.routing_key) + record.header
    return _LENGTHS.pack(len(head), len(record.body)) + head + record.body


def pack_record(exchange: str, routing_key: str, properties: BasicProperties, body: bytes) -> bytes:
    """Pack a message. Raises ValueError if a property does not fit its field."""
    header = encode_header(len(body), properties)
    head = encode_shortstr(exchange) + encode_shortstr(routing_key) + header
    return _LENGTHS.pack(len(head), len(body)) + head + body


def parts_of(data: bytes, offset: int) -> tuple[bytes, bytes, bytes, int]:
    """Split the record at `offset` into exchange and routing key, encoded properties, body, and the next offset."""
    head_bytes, body_bytes = _LENGTHS.unpack_from(data, offset)
    start = offset + _LENGTHS.size
    key_at = start + 1 + data[start]
    header_at = key_at + 1 + data[key_at]
    body_at = start + head_bytes
    end = body_at + body_bytes
    return data[start:header_at], data[header_at + _PROPERTIES_OFFSET : body_at], data[body_at:end], end


def joined_record(head: bytes, properties: bytes, body: bytes) -> bytes:
    size = _HEADER_START.size + len(properties)
    lengths = _LENGTHS.pack(len(head) + size, len(body))
    return b"".join((lengths, head, _HEADER_START.pack(_CLASS_BASIC, 0, len(body)), properties, body))
