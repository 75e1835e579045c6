"""Stored records become MESSAGE frames."""

from typing import NamedTuple

from node.message.records import parts_of
from node.protocols.stomp.wire.frames import V12, escape, header_line, header_lines
from node.protocols.stomp.wire.properties import decode_properties


class Template(NamedTuple):
    """What all frames of a subscription share, escaped. A message id is `id_prefix` and a number."""

    version: str
    start: bytes
    id_prefix: bytes
    has_ack: bool


def template_of(version: str, subscription: bytes | None, id_prefix: bytes, *, needs_ack: bool) -> Template:
    line = b"" if subscription is None else header_line(b"subscription", subscription, version)
    return Template(version, b"MESSAGE\n" + line, escape(id_prefix, version), needs_ack and version == V12)


def message_frames(
    data: bytes, offset: int, count: int, template: Template, first_number: int, *, is_redelivered: bool
) -> list[bytes]:
    """A frame for each of `count` records. Neighbours mostly share their address, and often their properties."""
    version, start, id_prefix, has_ack = template
    redelivered = b"true" if is_redelivered else b"false"
    last_address = last_properties = destination = lines = b""
    frames = []
    for number in range(first_number, first_number + count):
        address, properties, body, offset = parts_of(data, offset)
        if address != last_address:
            last_address, destination = address, escape(destination_of(address), version)
        if properties != last_properties:
            last_properties, lines = properties, header_lines(decode_properties(properties), version)
        ack = b"ack:%b%d\n" % (id_prefix, number) if has_ack else b""
        frames.append(
            b"%bdestination:%b\nmessage-id:%b%d\nredelivered:%b\n%b%bcontent-length:%d\n\n%b\0\n"
            % (start, destination, id_prefix, number, redelivered, ack, lines, len(body), body)
        )
    return frames


def destination_of(address: bytes) -> bytes:
    """The destination by which a SEND reaches an encoded exchange and routing key."""
    exchange = address[1 : 1 + address[0]].replace(b"/", b"%2F")
    key = address[2 + address[0] :].replace(b"/", b"%2F")
    if not exchange:
        return b"/queue/" + key
    if exchange == b"amq.topic":
        return b"/topic/" + key
    return b"/exchange/%b/%b" % (exchange, key) if key else b"/exchange/" + exchange
