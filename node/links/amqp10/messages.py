"""Converts between AMQP 1.0 and a link's messages, which are records in parts, with their originals (ADR 75)."""

from collections.abc import Callable, Sequence
from typing import Any, Final

from node.limits import NAME_BYTES_MAX
from node.links.ends import Message
from node.message.content_header import ORIGINAL, header_fields, is_valid_header, with_header_fields
from node.message.field_types import encode_longstr
from node.message.properties import BasicProperties, decode_header, encode_header
from node.message.reference import RECORD_HEAD
from node.message.republish import ORIGINAL_CC, PER_DELIVERY_HEADERS, without_routes
from node.protocols.amqp10.wire import encoded, layout
from node.protocols.amqp10.wire.codec import find_sections, to_runs
from node.protocols.amqp10.wire.field_values import to_fields
from node.protocols.amqp10.wire.from_record import from_record, stored_at
from node.protocols.amqp10.wire.types import Symbol, encode

TIMESTAMP_ANNOTATION: Final = "x-opt-shovelled-timestamp"
_CC_ANNOTATION: Final = b"x-cc"
_PER_DELIVERY_ANNOTATIONS: Final = frozenset(name.encode() for name in PER_DELIVERY_HEADERS)

_Pairs = list[tuple[bytes, bytes]]


class Decoder:
    """A message's routing key is its subject. But RabbitMQ names the exchange and the key in annotations.

    At other brokers these annotations are a publisher's, who must not choose an exchange with the link's permissions.
    """

    def __init__(self, *, is_rabbitmq: bool) -> None:
        self._is_rabbitmq = is_rabbitmq
        self._last_payload_prefix = b"?"  # the last header and annotations, which neighbours mostly share
        self._exchange = b""
        self._key: bytes | None = None
        self._is_redelivered = False

    def decode(self, payloads: list[bytes]) -> list[Message]:
        """One that cannot be converted has a `fault`."""
        messages: list[Message] = []
        while len(messages) < len(payloads):
            runs, _, error = to_runs(payloads, len(messages), _route_by_subject)
            for arguments, count, data in runs:
                end, subject, route_bytes = 0, arguments[2:-1], len(arguments) - 1
                for payload in payloads[len(messages) : len(messages) + count]:
                    if not payload.startswith(self._last_payload_prefix):
                        self._read_prefix(payload)
                    head_bytes, body_bytes = RECORD_HEAD.unpack_from(data, end)
                    head_at = end + RECORD_HEAD.size
                    body_at = head_at + head_bytes
                    end = body_at + body_bytes
                    header, body = data[head_at + route_bytes : body_at], data[body_at:end]
                    key = subject if self._key is None else self._key
                    messages.append(Message(self._exchange, key, header, body, 0, 0, 0, self._is_redelivered))
            if error is not None:
                messages.append(faulty_message(f"the next message cannot be read: {error.text}"))
        return messages

    def _read_prefix(self, payload: bytes) -> None:
        sections = find_sections(payload)
        bare = [value_at for code, _, value_at, _ in sections if code > layout.ANNOTATIONS]
        self._last_payload_prefix = payload[: bare[0]] if bare else b"?"
        is_first, count = encoded.fields(layout.value_of(payload, sections, layout.HEADER), 5)[3:]
        self._is_redelivered = count[0] in encoded.UINT_CODES and encoded.unsigned(count) > 0
        if self._is_rabbitmq:  # the others do not set first-acquirer
            self._is_redelivered |= not encoded.NULLABLE_BOOLEANS.get(is_first)
            annotations = _annotations(payload, sections)
            exchange, key = [annotations.get(name) for name in (b"x-exchange", b"x-routing-key")]
            self._exchange = encoded.content(exchange)[:NAME_BYTES_MAX] if exchange else b""
            self._key = encoded.content(key)[:NAME_BYTES_MAX] if key else None


def faulty_message(fault: str) -> Message:
    return Message(b"", b"", encode_header(0, BasicProperties()), b"", 0, fault=fault)


def records_of(messages: Sequence[Message]) -> bytes:
    """For a destination. Its address is their whole route."""
    parts: list[bytes] = []
    for each in messages:
        exchange, key, header = each.exchange, each.routing_key, each.header
        if b"CC" in header or _CC_ANNOTATION in header:
            header = without_routes(_with_renamed_cc(header))
        head = b"%c%b%c%b%b" % (len(exchange), exchange, len(key), key, header)
        parts += (RECORD_HEAD.pack(len(head), len(each.body)), head, each.body)
    return b"".join(parts)


def stable_fields(message: Message) -> object:
    """What is the same in each delivery of a message."""
    if message.fault:
        return message
    stored = stored_at(records_of([message]), 0)
    payload = from_record(stored, redelivered=False, attempts=0, find_sections=find_sections)
    sections = find_sections(payload)
    annotations = _annotations(payload, sections)
    others = [payload[start:end] for code, start, _, end in sections if code != layout.ANNOTATIONS]
    return {name: annotations[name] for name in annotations.keys() - _PER_DELIVERY_ANNOTATIONS}, others


def annotate(message: Message, values: dict[str, Any]) -> None:
    """Set message annotations. Raises AmqpError if the content header is malformed."""
    decode_header(message.header)
    added = [(encode(Symbol(name)), encode(value)) for name, value in values.items()]
    headers = dict(header_fields(message.header))
    fields = to_fields(encoded.map_of(added))
    _edit_original(
        headers, lambda pairs: [each for each in pairs if encoded.text_of(each[0]) not in fields] + added
    )
    message.header = with_header_fields(message.header, list((headers | fields).items()))


def _with_renamed_cc(header: bytes) -> bytes:
    """Do in the original what `without_routes` does in the record."""

    def rename(pairs: _Pairs) -> _Pairs:
        by_name = {encoded.text_of(key) or key: (key, value) for key, value in pairs}
        if routes := by_name.pop(_CC_ANNOTATION, None):
            by_name[ORIGINAL_CC] = (encoded.encode_sized(encoded.SYMBOL, ORIGINAL_CC), routes[1])
        return list(by_name.values())

    if _CC_ANNOTATION not in header or not is_valid_header(header):
        return header
    headers = dict(header_fields(header))
    _edit_original(headers, rename)
    return with_header_fields(header, list(headers.items()))


def _edit_original(headers: dict[bytes, bytes], edit: Callable[[_Pairs], _Pairs]) -> None:
    """Change the message annotations in the original, if the headers have one."""
    if headers.get(ORIGINAL, b"").startswith(b"x"):
        original = headers[ORIGINAL][5:]
        sections = [each for each in find_sections(original)[:1] if each[0] == layout.ANNOTATIONS]
        pairs = edit(encoded.pairs(layout.value_of(original, sections, layout.ANNOTATIONS)))
        section = encoded.described(layout.ANNOTATIONS, encoded.map_of(pairs))
        headers[ORIGINAL] = b"x" + encode_longstr(section + original[layout.end_of(sections) :])


def _annotations(payload: bytes, sections: layout.Sections) -> dict[bytes, bytes]:
    pairs = encoded.pairs(layout.value_of(payload, sections, layout.ANNOTATIONS))
    return {encoded.text_of(key) or key: value for key, value in pairs}


def _route_by_subject(_to: str | None, subject: str | None, _jms_kind: int | None) -> bytes:
    """A subject that is too long is no key: a part of it could match other bindings."""
    key = (subject or "").encode()
    return b"\0%c%b\0" % (len(key), key) if len(key) <= NAME_BYTES_MAX else b"\0\0\0"
