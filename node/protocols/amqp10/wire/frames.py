"""Protocol headers and frames (sections 2.2 and 2.3)."""

import struct
from typing import Any, NamedTuple

from node.errors import FrameError
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.composites import Composite, from_described, to_described
from node.protocols.amqp10.wire.errors import DecodeError
from node.protocols.amqp10.wire.types import decode, encode

SASL_HEADER = b"AMQP\x03\x01\x00\x00"
AMQP_HEADER = b"AMQP\x00\x01\x00\x00"
HEADER_BYTES = 8
"""Of a protocol header, and of a frame's header."""
FRAME_BYTES_MIN = 512
"""Each peer accepts frames of this size."""

_HEADER = struct.Struct(">IBBH")  # size, offset of the body in words, type, channel
_AMQP_FRAME_TYPE, _SASL_FRAME_TYPE = 0, 1
_BODY_TYPES: dict[int, tuple[type, ...]] = {
    _AMQP_FRAME_TYPE: (
        p.Transfer,
        p.Disposition,
        p.Flow,
        p.Attach,
        p.Detach,
        p.Begin,
        p.End,
        p.Open,
        p.Close,
    ),
    _SASL_FRAME_TYPE: (p.SaslMechanisms, p.SaslInit, p.SaslChallenge, p.SaslResponse, p.SaslOutcome),
}
EMPTY_FRAME = _HEADER.pack(HEADER_BYTES, 2, _AMQP_FRAME_TYPE, 0)


class Frame(NamedTuple):
    channel: int
    body: Any  # a performative; None: the frame is empty
    payload: bytes = b""


def encode_frame(channel: int, body: Composite, payload: bytes = b"") -> bytes:
    encoded = encode(to_described(body))
    frame_type = _SASL_FRAME_TYPE if type(body) in _BODY_TYPES[_SASL_FRAME_TYPE] else _AMQP_FRAME_TYPE
    return (
        _HEADER.pack(HEADER_BYTES + len(encoded) + len(payload), 2, frame_type, channel) + encoded + payload
    )


def needed_bytes(start: bytes) -> int:
    """How many bytes must be there until a frame's header can be checked, or after that until it is whole."""
    return int.from_bytes(start[:4]) if len(start) >= HEADER_BYTES else HEADER_BYTES


def frame_size(data: bytes, offset: int, bytes_max: int) -> int:
    """Check the header at `offset`, whose frame need not be whole. Raises FrameError."""
    header: tuple[int, ...] = _HEADER.unpack_from(data, offset)
    size, words, frame_type, _ = header
    if size > bytes_max:
        raise FrameError(f"a frame has {size} bytes, and the limit is {bytes_max}")
    if not HEADER_BYTES <= 4 * words <= size:
        raise FrameError(f"the body of a frame of {size} bytes cannot begin at byte {4 * words}")
    if frame_type not in _BODY_TYPES:
        raise FrameError(f"unknown frame type {frame_type}")
    return size


def decode_frame(data: bytes, offset: int = 0) -> Frame:
    """Read a whole frame that `frame_size` has checked. Raises Amqp10Error."""
    size, words, frame_type, channel = _HEADER.unpack_from(data, offset)
    start, end = offset + 4 * words, offset + size
    if start == end:
        return Frame(channel, None)
    return Frame(channel, *decode_body(data[start:end], frame_type))


def decode_body(data: bytes, frame_type: int = _AMQP_FRAME_TYPE) -> tuple[Any, bytes]:
    """The performative and the payload of a frame that is not empty. Raises Amqp10Error."""
    value, end = decode(data)
    body = from_described(value, _BODY_TYPES[frame_type])
    if body is None:
        raise DecodeError("the body of a frame is no performative")
    if end < len(data) and type(body) is not p.Transfer:
        raise DecodeError(f"a frame has bytes behind its {body.NAME}")
    return body, data[end:]
