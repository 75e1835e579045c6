"""Frames that a connection cannot take: where an incomplete one ends, and the error for one out of sequence."""

from typing import Final

from node.errors import UnexpectedFrame
from node.message.content_header import frame_snippet
from node.protocols.amqp091.connection import states
from node.protocols.amqp091.wire.scan_items import ACK, BODY, HEADER, HEARTBEAT, METHOD, PUBLISH, Item

FRAME_TYPES: Final = {METHOD: 1, PUBLISH: 1, ACK: 1, HEADER: 2, BODY: 3, HEARTBEAT: 8}
"""The first octet of a frame, by the kind of item that `scan` makes of the frame."""
_FRAME_HEAD_BYTES: Final = 7
_FRAMES_SCANNED_MAX: Final = 4


def needed_bytes(data: bytes) -> int:
    """How many bytes must be there until the first incomplete frame is complete."""
    offset = 0
    for _ in range(_FRAMES_SCANNED_MAX):
        end = frame_end(data, offset)
        if end > len(data):
            return end
        offset = end
    return len(data) + 1


def frame_end(data: bytes, offset: int) -> int:
    """The offset after the frame at `offset`. If not even its first 7 bytes are there, the offset after those."""
    body = offset + _FRAME_HEAD_BYTES
    if body > len(data):
        return body
    return body + int.from_bytes(data[offset + 3 : body], "big") + 1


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
