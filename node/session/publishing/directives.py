"""Directives: the properties and headers of a special message that the broker acts on, such as x-delay and CC.

The codec flags the runs that have any. They are parsed once for each set of properties, and cached. The rules and
error texts are RabbitMQ's.
"""

import math
import re
from functools import lru_cache
from typing import NamedTuple

from node.broker.argument_tables import show
from node.broker.queue_arguments import EXPIRY_MS_MAX
from node.broker.queues.commands import pack_bcc_keys
from node.broker.queues.death_headers import routing_keys_in
from node.errors import PreconditionFailed
from node.limits import COPY_KEYS_MAX
from node.limits import DELIVER_AT_MS_MAX as DELIVER_AT_MS_MAX  # noqa: PLC0414 - part of this module
from node.message.content_header import DELIVERY_TIME_HEADER
from node.message.field_types import (
    Byte,
    FieldValue,
    Long,
    Reader,
    Short,
    Table,
    Timestamp,
    encode_shortstr,
    encode_value,
    type_name,
)
from node.message.identity import id_of
from node.message.properties import (
    AMQP10_ORIGINAL_HEADER,
    DirectiveProperties,
    decode_directives,
    decode_header,
    encode_header,
)
from node.session.access.access_control import has_tag
from node.session.clients.client import ClientSession
from node.session.publishing.bundle import NO_HEADER_OPTIONS, HeaderOptions
from node.session.publishing.publisher import Publisher
from node.session.topology import direct_reply

CACHED_MAX = 1024
"""Sets of properties whose directives are cached: most publishers use the same for each message."""
CACHEABLE_BYTES_MAX = 512
"""The longest of them, encoded."""
DELAY_MS_MAX = (1 << 32) - 1
"""As the plugin for delayed messages takes at most."""
DEDUP_ID_BYTES_MAX = 255

_new_tuple = tuple.__new__  # makes a named tuple in a third of the time
_PROPERTIES_OFFSET = 12
_DELAY_NAME = encode_shortstr("x-delay")
_SIGNED_TYPES: dict[type, type[int]] = {kind: kind for kind in (int, Long, Short, Byte)}
"""An x-delay of these types keeps its type when it is negated. Any other becomes a long."""
_ERLANG_ESCAPES = {
    ord(byte): "\\" + letter for byte, letter in zip('\b\t\n\v\f\r\x1b"\\', 'btnvfre"\\', strict=True)
}
"""How Erlang writes control characters and quotes in a string."""
_DELIVERY_TIME_PATTERN = re.compile(DELIVERY_TIME_HEADER + b"\x83(.{8})", re.DOTALL)
"""That key and its timestamp, in a map of AMQP 1.0."""
_INTEGER = re.compile(r"([+-]?[0-9]+)(.*)", re.DOTALL)


class Directives(NamedTuple):
    """The directives of one message.

    Args:
        header_options: for its queues; None: it has none.
        bcc: the routing keys of BCC, for `MessageOptions`.
        keys: the routing keys of CC and BCC.
        user_id: as the publisher claims; None: it claims nothing.
        is_rewritten: its properties are stored otherwise than they came: see `stored_header`.
        has_original_header: it has `AMQP10_ORIGINAL_HEADER`.
        headers: all of them, if it has an x-dedup-id. Do not change them.
        error: why it must be refused with 406, "": it is right.
    """

    header_options: HeaderOptions | None = None
    bcc: bytes = b""
    keys: tuple[str, ...] = ()
    user_id: str | None = None
    is_rewritten: bool = False
    has_original_header: bool = False
    headers: Table | None = None
    error: str = ""


def directives_of(session: ClientSession, header: bytes) -> Directives:
    """Parse the directives in a content header.

    Raises:
        PreconditionFailed: 406, a property has a value that it must not have, or names another user.
    """
    properties = header[_PROPERTIES_OFFSET:]
    directives = _parse_cached(properties) if len(properties) <= CACHEABLE_BYTES_MAX else _parse(properties)
    if directives.user_id is not None and directives.user_id != session.user:
        _check_impersonator(session, directives.user_id)
    if directives.error:
        raise PreconditionFailed(directives.error)
    if directives.has_original_header and not session.keeps_original:
        return directives._replace(is_rewritten=True)
    return directives


def stored_header(publisher: Publisher, header: bytes) -> bytes:
    """The content header that is stored for a message whose properties are rewritten.

    BCC and a client's own `AMQP10_ORIGINAL_HEADER` are removed, and direct replies get an address.

    Raises:
        PreconditionFailed: 406, it asks for a direct reply, and its publisher has no consumer for it.
    """
    size_bytes, properties = decode_header(header)
    if properties.reply_to == direct_reply.QUEUE:
        if not publisher.reply_to:
            raise PreconditionFailed("fast reply consumer does not exist")
        properties.reply_to = publisher.reply_to
    if properties.headers is not None:
        properties.headers.pop("BCC", None)
        if not publisher.session.keeps_original:
            properties.headers.pop(AMQP10_ORIGINAL_HEADER, None)
    return encode_header(size_bytes, properties)


def with_negated_delay(header: bytes, delay_ms: int) -> bytes:
    """The content header that is stored for a message with an x-delay of `delay_ms`.

    Its consumer gets the negative value, as from RabbitMQ's plugin. So the message does not wait again when the
    consumer publishes it with the same headers.
    """
    before, name, after = header.partition(_DELAY_NAME)
    if _DELAY_NAME not in after:  # the name is there once, so this is the field itself
        reader = Reader(after)
        kind = type(reader.value())
        if kind in _SIGNED_TYPES:  # no length changes, and no other property is decoded
            return b"".join(
                (before, name, encode_value(_SIGNED_TYPES[kind](-delay_ms)), after[reader.offset :])
            )
    size_bytes, properties = decode_header(header)
    assert properties.headers is not None, "x-delay is among them"
    kind = type(properties.headers["x-delay"])
    properties.headers["x-delay"] = _SIGNED_TYPES.get(kind, Long)(-delay_ms)
    return encode_header(size_bytes, properties)


def cc_routing_keys(headers: Table) -> tuple[str, ...]:
    """The routing keys that a message has beside its own, in CC and BCC. Raises 406 for no list, or a long one."""
    return _routing_keys(headers, "CC") + _routing_keys(headers, "BCC")


def _check_impersonator(session: ClientSession, claimed: str) -> None:
    if not has_tag(session, "impersonator"):
        raise PreconditionFailed(
            f"user_id property set to '{claimed}' but authenticated user was '{session.user}'"
        )


def _parse(properties: bytes) -> Directives:
    """Parse encoded properties. An error is returned, not raised, because a wrong user id takes precedence."""
    decoded = decode_directives(properties)
    try:
        return _validate(decoded)
    except PreconditionFailed as error:
        return Directives(user_id=decoded.user_id, error=error.text)


_parse_cached = lru_cache(CACHED_MAX)(_parse)


def _validate(properties: DirectiveProperties) -> Directives:
    if properties.expiration is not None:
        check_expiration(properties.expiration)
    headers = properties.headers or {}
    # A message with an id is never in the cache, so what it lacks must cost no call.
    cc = _routing_keys(headers, "CC") if "CC" in headers else ()
    bcc = _routing_keys(headers, "BCC") if "BCC" in headers else ()
    delay_ms = _milliseconds(headers, "x-delay", DELAY_MS_MAX) if "x-delay" in headers else 0
    deliver_at_ms = (
        _milliseconds(headers, "x-deliver-at", DELIVER_AT_MS_MAX) if "x-deliver-at" in headers else 0
    )
    if "x-opt-delivery-time" in headers:
        deliver_at_ms = max(deliver_at_ms, _delivery_time_ms(headers))
    options = _new_tuple(HeaderOptions, (_dedup_id(headers), delay_ms, deliver_at_ms, b""))
    fields = (
        options if options != NO_HEADER_OPTIONS else None,
        pack_bcc_keys(bcc) if bcc else b"",
        cc + bcc,
        properties.user_id,
        "BCC" in headers or properties.reply_to == direct_reply.QUEUE,
        AMQP10_ORIGINAL_HEADER in headers,
        headers if options.dedup_id else None,
        "",
    )
    return _new_tuple(Directives, fields)


def check_expiration(text: str) -> None:
    """Raises 406 with the term that RabbitMQ gives as the reason."""
    match = _INTEGER.fullmatch(text)
    if match is None:
        reason = "no_integer"
    elif match[2]:
        reason = f"{{leftover_string,{_erlang_string(match[2])}}}"
    else:
        ttl_ms = int(match[1])
        if 0 <= ttl_ms <= EXPIRY_MS_MAX:
            return
        reason = f"{{value_negative,{ttl_ms}}}" if ttl_ms < 0 else f"{{value_too_large,{ttl_ms}}}"
    lead = f"invalid expiration '{text}'"
    raise PreconditionFailed(f"{lead}: {reason}").explained(
        "expiration", "expected whole milliseconds without separators, from 0 to ten years", lead=lead
    )


def _erlang_string(text: str) -> str:
    """A list of bytes as Erlang prints it: as text where all of it is printable Latin-1, else as numbers."""
    encoded = text.encode("utf-8", "surrogateescape")
    if all(byte in _ERLANG_ESCAPES or 32 <= byte < 127 or byte >= 160 for byte in encoded):
        shown = encoded.decode("latin-1").translate(_ERLANG_ESCAPES).encode("latin-1")
        return f'"{shown.decode("utf-8", "surrogateescape")}"'
    return f"[{','.join(map(str, encoded))}]"


def _routing_keys(headers: Table, name: str) -> tuple[str, ...]:
    """The further routing keys in one of the headers CC and BCC: elements that are no text are ignored."""
    if name not in headers:
        return ()
    value = headers[name]
    if not isinstance(value, list):
        kind = type_name(value)
        raise PreconditionFailed(f'invalid message: {{unacceptable_type_in_header,"{name}",{kind}}}')
    if len(value) > COPY_KEYS_MAX:
        raise PreconditionFailed(f"invalid message: header {name} has more than {COPY_KEYS_MAX} entries")
    return tuple(dict.fromkeys(routing_keys_in(value)))


def _milliseconds(headers: Table, name: str, value_max: int) -> int:
    """The time in this header: a positive number, also one written as text. Else 0, as for RabbitMQ's plugin."""
    value = headers[name]
    if isinstance(value, Timestamp):  # a moment in seconds, which is no duration
        time_ms = value * 1000 if name == "x-deliver-at" else 0
    else:
        time_ms = parse_integer(value) or 0
    if time_ms > value_max:
        raise PreconditionFailed(f"invalid {name} '{show(value)}': {{value_too_large,{time_ms}}}")
    return max(0, time_ms)


def _delivery_time_ms(headers: Table) -> int:
    """0 for a value that is no time: a link could never pass a message that is refused.

    A timestamp of AMQP 1.0 is cut to seconds in its header. The original has the milliseconds.
    """
    value, original = headers["x-opt-delivery-time"], headers.get(AMQP10_ORIGINAL_HEADER)
    if isinstance(value, Timestamp):
        exact = map(
            int.from_bytes, _DELIVERY_TIME_PATTERN.findall(original if isinstance(original, bytes) else b"")
        )
        time_ms = next((each for each in exact if each // 1000 == value), value * 1000)
    else:
        time_ms = parse_integer(value) or 0
    return time_ms if 0 < time_ms <= DELIVER_AT_MS_MAX else 0


def parse_integer(value: FieldValue) -> int | None:
    if isinstance(value, bytes):
        value = value.decode("latin-1")
    if isinstance(value, str):
        match = _INTEGER.fullmatch(value) if len(value) <= 255 else None
        return int(value) if match is not None and not match[2] else None
    if isinstance(value, float):
        return int(value) if math.isfinite(value) else None
    return int(value) if isinstance(value, int) and not isinstance(value, bool) else None


def _dedup_id(headers: Table) -> bytes:
    if "x-dedup-id" not in headers:
        return b""
    name = id_of(headers["x-dedup-id"])
    if len(name) > DEDUP_ID_BYTES_MAX:
        raise PreconditionFailed(f"invalid x-dedup-id: longer than {DEDUP_ID_BYTES_MAX} bytes")
    return name
