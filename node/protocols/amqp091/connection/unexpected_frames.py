"""The errors for frames that are out of sequence, such as a body without a header."""

from typing import Final

from node.errors import UnexpectedFrame
from node.message.content_header import frame_snippet
from node.protocols.amqp091.connection import states
from node.protocols.amqp091.wire.scan_items import ACK, BODY, HEADER, HEARTBEAT, METHOD, PUBLISH, Item

FRAME_TYPES: Final = {METHOD: 1, PUBLISH: 1, ACK: 1, HEADER: 2, BODY: 3, HEARTBEAT: 8}
"""The first octet of a frame, by the kind of item that `scan` makes of the frame."""


def unexpected(item: Item) -> UnexpectedFrame:
    if item[0] == METHOD:
        payload = item[2].to_bytes(4, "big") + item[3]
    elif item[0] in (HEADER, BODY, HEARTBEAT):
        payload = item[2]
    else:
        payload = b""
    return UnexpectedFrame(f"type {FRAME_TYPES[item[0]]}, {frame_snippet(payload)}")


def method_of(item: Item) -> tuple[int, int]:
    method_id = {PUBLISH: states.BASIC_PUBLISH, ACK: states.BASIC_ACK}.get(item[0])
    if method_id is None:
        assert item[0] == METHOD, "the other kinds are no methods"
        method_id = item[2]
    return method_id >> 16, method_id & 0xFFFF
