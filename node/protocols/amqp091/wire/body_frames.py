"""The frames of a large body, read and written as views. The codec would copy each of their bytes (ADR 92).

A view keeps all of its object in memory, while budgets count only its own bytes. So a view is kept only of an object
that has little else.
"""

import struct
from typing import Final

from node.connection.lifecycle import Chunks, ReceiveBuffer
from node.connection.pieces import PIECE_BYTES_MIN, Piece
from node.message.reference import RECORD_HEAD, record_at
from node.protocols.amqp091.wire.scan_items import FRAME_END, FRAME_OVERHEAD_BYTES

SHARED_BODY_BYTES_MIN: Final = 256 << 10
SHARED_FRAME_BYTES_MIN: Final = 32 << 10
"""For a smaller body, or one in smaller frames, a copy costs less than the views."""
FOREIGN_BYTES_DIVISOR: Final = 16
"""Beside a shared body, its entry has at most one of so many parts of the body's size."""

_HEAD: Final = struct.Struct(">BHI")
_FRAME_BODY: Final = 3
_END: Final = bytes((FRAME_END,))


def body_channel(start: Piece) -> int:
    """The channel of the body frame that begins so. 0: it is another frame, or too little of it is here."""
    return start[1] << 8 | start[2] if len(start) >= _HEAD.size and start[0] == _FRAME_BODY else 0


def take_payloads(
    buffer: ReceiveBuffer, data: bytes, missing_bytes: int, frame_max: int
) -> tuple[list[Piece], bytes]:
    """Read the body frame in the buffer to its end, and the large ones of its channel that follow.

    It stops at a frame that is empty, malformed or exceeds `missing_bytes`, and leaves it to `scan` and its errors.

    Returns:
        The pieces of the payloads, and the bytes for `scan`. An incomplete body frame is in the buffer instead.
    """
    _, channel, size_bytes = _HEAD.unpack_from(buffer.pieces[0])
    end = _HEAD.size + size_bytes - buffer.size_bytes
    if not 0 < size_bytes <= missing_bytes or not 0 <= end < len(data) or data[end] != FRAME_END:
        return [], buffer.take(data)
    view = memoryview(data)
    kept = [memoryview(buffer.pieces[0])[_HEAD.size :], *buffer.pieces[1:]]
    payloads: list[Piece] = [view[:end]]
    buffer.keep(b"")
    missing_bytes, start = missing_bytes - size_bytes, end + 1
    while missing_bytes and len(data) - start >= _HEAD.size:
        kind, number, size_bytes = _HEAD.unpack_from(data, start)
        bytes_max = min(missing_bytes, frame_max or missing_bytes)
        if kind != _FRAME_BODY or number != channel or not PIECE_BYTES_MIN <= size_bytes <= bytes_max:
            break
        end = start + _HEAD.size + size_bytes
        if end >= len(data):
            # The channel may be closed before the frame ends. Then nothing else of this read is counted.
            buffer.keep(view[start:] if 4 * start <= 3 * len(data) else data[start:], end + 1 - start)
            return kept + payloads, b""
        if data[end] != FRAME_END:
            break
        payloads.append(view[start + _HEAD.size : end])
        missing_bytes, start = missing_bytes - size_bytes, end + 1
    if missing_bytes and len(data) - start >= _HEAD.size:  # the message would keep other frames in memory
        payloads = [*map(bytes, payloads)]
    return kept + payloads, data[start:]


def detach_body(data: bytes, offset: int, channel: int, frame_max: int) -> tuple[bytes, int, Chunks]:
    """Returns the record at `offset` without its body, its offset, and the body's frames, which refer to `data`.

    If a copy is cheaper, the record keeps its body, and there are no frames.
    """
    head_at, body_at, end = record_at(data, offset)
    size_bytes = end - body_at
    if (
        len(data) - size_bytes
    ) * FOREIGN_BYTES_DIVISOR > size_bytes or 0 < frame_max < SHARED_FRAME_BYTES_MIN:
        return data, offset, []
    step = frame_max - FRAME_OVERHEAD_BYTES if frame_max else size_bytes
    body, frames, before = memoryview(data)[body_at:end], Chunks(), b""
    for start in range(0, size_bytes, step):
        payload = body[start : start + step]
        frames += (before + _HEAD.pack(_FRAME_BODY, channel, len(payload)), payload)
        before = _END
    frames.append(_END)
    return RECORD_HEAD.pack(body_at - head_at, 0) + data[head_at:body_at], 0, frames
