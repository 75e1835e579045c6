"""A stored message as a line of JSON, and back. docs/reference/dump-files.md describes the fields."""

import json
import zlib
from binascii import b2a_base64
from functools import lru_cache
from json.encoder import encode_basestring
from typing import Any, Final

from node.cli.dumps import values
from node.cli.dumps.properties import CACHEABLE_BYTES_MAX, encode_properties, show_properties
from node.cli.dumps.values import BadValue
from node.limits import DELIVER_AT_MS_MAX
from node.message.content_header import ORIGINAL
from node.message.dumped import DumpedMessage
from node.message.records import joined_record, parts_of
lazy from node.cli.dumps.originals import with_edited_original  # few files need the codec of AMQP 1.0

CACHED_HEADS_MAX: Final = 256

_FIELDS: Final = (
    *("exchange", "routing_key", "properties", "payload", "payload_encoding", "deliver_at_ms", "dead_letter"),
    *("arrived_at_ms", "offset", "header_types", "exact_headers", "checksum"),
)
_KNOWN_FIELDS: Final = frozenset(_FIELDS)
_AMQP10_VALUE: Final = b"\x00\x53\x77"
"""Begins a body that is a value of AMQP 1.0, such as the text of a JMS message."""
_ENCODED_BODY_TYPE: Final = b"\x08amqp-1.0"

_to_json: Final = json.JSONEncoder(ensure_ascii=False, check_circular=False, separators=(",", ":")).encode


def line_of(message: DumpedMessage) -> bytes:
    """With its line feed."""
    address, properties, body, _ = parts_of(message.record, 0)
    show = _show_cached_head if len(properties) <= CACHEABLE_BYTES_MAX else _show_head
    parts = [show(address, properties), _show_payload(body, properties)]
    if message.deliver_at_ms:
        parts.append(b',"deliver_at_ms":%d' % message.deliver_at_ms)
    if message.is_dead_letter and b"x-death" in properties:
        parts.append(b',"dead_letter":true')
    if message.arrived_at_ms:
        parts.append(b',"arrived_at_ms":%d' % message.arrived_at_ms)
    if message.offset >= 0:
        parts.append(b',"offset":%d' % message.offset)
    if ORIGINAL in properties:
        parts.append(b',"checksum":%d' % _checksum_of(properties, body))
    parts.append(b"}\n")
    return b"".join(parts)


def _show_head(address: bytes, properties: bytes) -> bytes:
    """The line up to its payload."""
    key_at = 1 + address[0]
    route = {
        "exchange": values.show_text(address[1:key_at]),
        "routing_key": values.show_text(address[key_at + 1 :]),
    }
    return _to_json(route | show_properties(properties)).encode()[:-1]


_show_cached_head = lru_cache(CACHED_HEADS_MAX)(_show_head)


def _show_payload(body: bytes, properties: bytes) -> bytes:
    text, encoding = body, b"string"
    if body.startswith(_AMQP10_VALUE) and _ENCODED_BODY_TYPE in properties:
        content = body[5:] if body[3:4] == b"\xa1" else body[8:]
        if _amqp10_string(content) == body:
            text, encoding = content, b"amqp10-string"
    if 0 not in text:
        try:
            return b',"payload":%b,"payload_encoding":"%b"' % (
                encode_basestring(text.decode()).encode(),
                encoding,
            )
        except UnicodeDecodeError:
            pass
    return b',"payload":"%b","payload_encoding":"base64"' % b2a_base64(body, newline=False)


def _amqp10_string(text: bytes) -> bytes:
    head = b"\xa1" + len(text).to_bytes() if len(text) < 256 else b"\xb1" + len(text).to_bytes(4)
    return _AMQP10_VALUE + head + text


def _checksum_of(properties: bytes, body: bytes) -> int:
    """Tells whether a message with an original has been edited; see originals.py."""
    return zlib.crc32(body, zlib.crc32(properties))


def message_of(line: Any, *, queue: str) -> DumpedMessage:
    """The message of a parsed line. Without a routing key, it gets the name of its `queue`. Raises BadValue."""
    if not isinstance(line, dict):
        raise BadValue('a message is an object, such as {"payload": "text"}')
    if not line.keys() <= _KNOWN_FIELDS:
        unknown = next(name for name in line if name not in _KNOWN_FIELDS)
        raise BadValue(f"{unknown!r} is no field of a message, which has {', '.join(_FIELDS[:7])}")
    address = _encode_name(line, "exchange", "") + _encode_name(line, "routing_key", queue)
    properties, body = encode_properties(line), _read_payload(line)
    if ORIGINAL in properties and line.get("checksum") != _checksum_of(properties, body):
        properties = with_edited_original(properties, body)
    is_dead_letter = line.get("dead_letter")
    if is_dead_letter is not None and not isinstance(is_dead_letter, bool):
        raise BadValue("dead_letter must be true or false")
    return DumpedMessage(joined_record(address, properties, body), _read_time(line), bool(is_dead_letter))


def _encode_name(line: dict[str, Any], field: str, default: str) -> bytes:
    value = line.get(field)
    try:
        return values.encode_short_text(default if value is None else value)
    except BadValue as error:
        raise BadValue(f"{field} {error}") from None


def _read_payload(line: dict[str, Any]) -> bytes:
    payload, encoding = line.get("payload"), line.get("payload_encoding")
    if payload is None:
        raise BadValue('the message has no payload: an empty one is "payload": ""')
    if not isinstance(payload, str):
        raise BadValue("payload must be text in quotes: in jq, `.payload |= tojson` makes it so")
    try:
        if encoding is None or encoding == "string":
            return values.encode_text(payload)
        if encoding == "base64":
            return values.decode_base64(payload)
        if encoding == "amqp10-string":
            return _amqp10_string(values.encode_text(payload))
    except BadValue as error:
        remedy = ': for text, set payload_encoding to "string"' if encoding == "base64" else ""
        raise BadValue(f"payload {error}{remedy}") from None
    raise BadValue('payload_encoding must be "string", "base64" or "amqp10-string"')


def _read_time(line: dict[str, Any]) -> int:
    given = line.get("deliver_at_ms")
    if given is None:
        return 0
    if type(given) not in (int, float) or not 0 <= given <= DELIVER_AT_MS_MAX:
        raise BadValue("deliver_at_ms must be a number of milliseconds since 1970, up to the year 9999")
    return int(given)
