"""The frame codec in plain Python (AMQP 4.2.3, 4.2.6): the specification of `_codec.pyx`, and its fallback.

`scan` packs published frames into the records of `node.message`, and never raises on a client's bytes.
`content_frames` is its inverse. Tests compare this module with the compiled one.
"""

import struct
from typing import Final, Literal

from node.errors import FrameError
from node.message.content_header import (
    frame_fault,
    is_special,
    is_valid_header,
    without_amqp10_original,
)
from node.message.reference import RECORD_HEAD, address_end, check_range, record_at
from node.protocols.amqp091.wire.scan_items import (
    ACK,
    BODY,
    ERROR,
    FRAME_END,
    FRAME_OVERHEAD_BYTES,
    HEADER,
    HEARTBEAT,
    METHOD,
    PUBLISH,
    WAIT_BODY_BYTES_MAX,
    WAIT_BODY_FRAMES_MAX,
    WAIT_HEADER_BYTES_MAX,
    Item,
    publish_args,
)

_FRAME_METHOD: Final = 1
_FRAME_HEADER: Final = 2
_FRAME_BODY: Final = 3
_FRAME_HEARTBEAT: Final = 8
_FRAME_TYPES: Final = (_FRAME_METHOD, _FRAME_HEADER, _FRAME_BODY, _FRAME_HEARTBEAT)
_ITEM_KINDS: Final[dict[int, Literal[3, 4, 5]]] = {
    _FRAME_HEADER: HEADER,
    _FRAME_BODY: BODY,
    _FRAME_HEARTBEAT: HEARTBEAT,
}

_CLASS_BASIC: Final = 60
_BASIC_PUBLISH: Final = _CLASS_BASIC << 16 | 40
_BASIC_ACK: Final = _CLASS_BASIC << 16 | 80
_ACK_PAYLOAD_BYTES: Final = 13
_DELIVERY_TAG_MAX: Final = (1 << 64) - 1
_U32_MAX: Final = (1 << 32) - 1

_FRAME_HEAD: Final = struct.Struct(">BHI")
_ACK_ARGS: Final = struct.Struct(">QB")
_TAG: Final = struct.Struct(">Q")

_FLAGS_BYTES: Final = 1
_ADDRESS_BYTES_MAX: Final = 512

_NEEDS_MORE_BYTES: Final = -1
_FRAME_BY_FRAME: Final = -2

_Frame = tuple[int, int, int, int]
"""Type, channel, offset of the payload, offset after the payload (there is the end octet)."""


def scan(data: bytes, frame_max: int, run_bytes_max: int) -> tuple[list[Item], int]:
    """Parse a client's bytes into runs and frames.

    Published runs that follow each other on one channel are one item.

    Args:
        data: all bytes that were not consumed yet.
        frame_max: the negotiated size of a frame in bytes, 0 for no limit.
        run_bytes_max: most packed bytes of one run. A larger message is a run of its own.

    Returns:
        The items in order, and how many bytes they took. An ERROR item is always the last one, and takes all bytes.
    """
    items: list[Item] = []
    pos = 0
    while True:
        frame = _frame_at(data, pos, frame_max)
        if frame is None:
            return items, pos
        if isinstance(frame, str):
            items.append(_error_item(data, pos, frame))
            return items, len(data)
        frame_type, channel, start, end = frame
        if frame_type != _FRAME_METHOD:
            items.append((_ITEM_KINDS[frame_type], channel, data[start:end]))
            pos = end + 1
            continue
        method_id = int.from_bytes(data[start : start + 4], "big")
        after = _FRAME_BY_FRAME
        if method_id == _BASIC_PUBLISH and _are_valid_publish_args(data, start + 4, end):
            after = _scan_run(data, frame, frame_max, run_bytes_max, items)
        elif method_id == _BASIC_ACK and end - start == _ACK_PAYLOAD_BYTES:
            after = _scan_acks(data, frame, items)
        if after == _NEEDS_MORE_BYTES:
            return items, pos
        if after == _FRAME_BY_FRAME:
            items.append((METHOD, channel, method_id, data[start + 4 : end]))
            after = end + 1
        pos = after


def content_frames(  # noqa: PLR0917 - the hot call of delivery; keywords cost as much as a message
    data: bytes,
    offset: int,
    count: int,
    channel: int,
    head: bytes,
    first_tag: int,
    flags: bytes,
    tail: bytes,
    frame_max: int,
) -> tuple[bytes, int]:
    """Make frames of basic.deliver, basic.return or basic.get-ok out of packed records.

    Args:
        head: class id, method id, and the arguments before the delivery tag.
        first_tag: delivery tag of the first record. Each next one is higher by 1. Negative: the method has no tag.
        flags: the arguments between the delivery tag and the exchange.
        tail: the arguments after the routing key.
        frame_max: the largest frame, 0 for no limit. A larger body is split into several frames, a header never.

    Returns:
        The frames, and the offset after the last record.

    Raises:
        ValueError: the data ends before the last record does, a record is malformed, or an argument is out of range.
    """
    check_range(data, offset, count)
    body_max = frame_max - FRAME_OVERHEAD_BYTES if frame_max else _U32_MAX
    if body_max < 1 or not 0 <= channel <= 0xFFFF or first_tag + count > 1 << 63:
        msg = f"channel {channel}, frame_max {frame_max}, first_tag {first_tag}"
        raise ValueError(msg)
    parts: list[bytes] = []
    for number in range(count):
        start, body_start, end = record_at(data, offset)
        header_start = address_end(data, start, body_start)
        tag = _TAG.pack(first_tag + number) if first_tag >= 0 else b""
        method = head + tag + flags + data[start:header_start] + tail
        parts.append(_encode_frame(_FRAME_METHOD, channel, method))
        header = data[header_start:body_start]
        # The original repeats the others, and must not be why a frame is too large.
        if len(header) > body_max:
            header = without_amqp10_original(header)
        parts.append(_encode_frame(_FRAME_HEADER, channel, header))
        parts.extend(
            _encode_frame(_FRAME_BODY, channel, data[start : min(start + body_max, end)])
            for start in range(body_start, end, body_max)
        )
        offset = end
    return b"".join(parts), offset


def _frame_at(data: bytes, pos: int, frame_max: int) -> _Frame | str | None:
    """The frame at `pos`. None if it is incomplete; the reason as text if it is malformed.

    Type and size are checked on arrival, so that the node never waits for a frame that it would reject.
    """
    if len(data) - pos < 7:
        return None
    frame_type, channel, size = _FRAME_HEAD.unpack_from(data, pos)
    if frame_type not in _FRAME_TYPES:
        return "unknown_frame"
    if frame_max and size > frame_max:
        # Strictly, a payload may have frame_max - 8 bytes. Like RabbitMQ, allow 8 bytes more.
        return f"{{frame_too_large,{size},{frame_max - FRAME_OVERHEAD_BYTES}}}"
    end = pos + 7 + size
    if end >= len(data):
        return None
    if data[end] != FRAME_END:
        return f"{{invalid_frame_end_marker,{data[end]}}}"
    if frame_type == _FRAME_METHOD and size < 4:
        return "unknown_frame"
    return frame_type, channel, pos + 7, end


def _error_item(data: bytes, pos: int, problem: str) -> Item:
    frame_type, channel, size = _FRAME_HEAD.unpack_from(data, pos)
    payload = b""
    if problem.startswith("{invalid") or (problem == "unknown_frame" and frame_type == _FRAME_METHOD):
        # The text quotes a frame only if all of it has come. So it does not depend on how the network cut the bytes.
        payload = data[pos + 7 : pos + 7 + size]
    return (ERROR, channel, FrameError.reply_code, frame_fault(frame_type, payload, problem))


def _are_valid_publish_args(data: bytes, pos: int, end: int) -> bool:
    """Whether the arguments are a ticket, an exchange, a routing key and flags, and nothing else."""
    pos += 2
    for _ in range(2):
        if pos >= end:
            return False
        pos += 1 + data[pos]
    return pos + 1 == end


def _scan_run(data: bytes, method: _Frame, frame_max: int, run_bytes_max: int, items: list[Item]) -> int:
    """Add the run that begins with the basic.publish `method`. It joins the burst before it if the channel is the same.

    Returns the offset of the next item; _NEEDS_MORE_BYTES or _FRAME_BY_FRAME if there is no complete run.
    """
    _, channel, start, end = method
    head = data[start - 7 : end + 1]
    args = data[start + 6 : end]
    address = args[:-_FLAGS_BYTES]
    parts: list[bytes] = []
    count = run_bytes = pos = 0
    special = False
    after_method = end + 1
    while True:
        content = _scan_content(data, after_method, channel, frame_max)
        if isinstance(content, int):
            after = content
            break
        after, payload, body = content
        message_bytes = RECORD_HEAD.size + len(address) + len(payload) + len(body)
        if not count:
            special = is_special(payload)
        elif run_bytes + message_bytes > run_bytes_max or is_special(payload) != special:
            break
        parts += (RECORD_HEAD.pack(len(address) + len(payload), len(body)), address, payload, body)
        count += 1
        run_bytes += message_bytes
        pos = after
        if not data.startswith(head, pos):
            break
        after_method = pos + len(head)
    if not count:
        return after
    run = (publish_args(args, special=special), count, b"".join(parts))
    before = items[-1] if items else None
    if before is not None and before[0] == PUBLISH and before[1] == channel:
        before[2].append(run)
    else:
        items.append((PUBLISH, channel, [run]))
    return pos


def _scan_content(data: bytes, pos: int, channel: int, frame_max: int) -> tuple[int, bytes, bytes] | int:
    """The offset after the content that follows a basic.publish, its header and its body.

    Or _NEEDS_MORE_BYTES or _FRAME_BY_FRAME.
    """
    header = _frame_at(data, pos, frame_max)
    if header is None:
        return _classify_partial_frame(data, pos, channel, _FRAME_HEADER, WAIT_HEADER_BYTES_MAX)
    if isinstance(header, str) or header[:2] != (_FRAME_HEADER, channel):
        return _FRAME_BY_FRAME
    payload = data[header[2] : header[3]]
    if not is_valid_header(payload):
        return _FRAME_BY_FRAME
    body_size = missing = int.from_bytes(payload[4:12], "big")
    body: list[bytes] = []
    pos = header[3] + 1
    while missing:
        frame = _frame_at(data, pos, frame_max)
        if frame is None:
            is_small = body_size <= WAIT_BODY_BYTES_MAX and len(payload) <= WAIT_HEADER_BYTES_MAX
            if not is_small or len(body) > WAIT_BODY_FRAMES_MAX:
                return _FRAME_BY_FRAME
            return _classify_partial_frame(data, pos, channel, _FRAME_BODY, missing)
        if isinstance(frame, str) or frame[:2] != (_FRAME_BODY, channel) or frame[3] - frame[2] > missing:
            return _FRAME_BY_FRAME
        body.append(data[frame[2] : frame[3]])
        missing -= frame[3] - frame[2]
        pos = frame[3] + 1
    if body_size > _U32_MAX or len(payload) > _U32_MAX - _ADDRESS_BYTES_MAX:
        return _FRAME_BY_FRAME
    return pos, payload, b"".join(body)


def _classify_partial_frame(data: bytes, pos: int, channel: int, frame_type: int, bytes_max: int) -> int:
    """Return _NEEDS_MORE_BYTES if the incomplete frame at `pos` may become the frame that must come next,
    else _FRAME_BY_FRAME.
    """
    if len(data) - pos < 7:
        return _NEEDS_MORE_BYTES
    actual_type, actual_channel, size = _FRAME_HEAD.unpack_from(data, pos)
    is_due = actual_type == frame_type and actual_channel == channel and size <= bytes_max
    return _NEEDS_MORE_BYTES if is_due else _FRAME_BY_FRAME


def _scan_acks(data: bytes, method: _Frame, items: list[Item]) -> int:
    """Add the acknowledgement `method`, and those of its kind that follow without a gap. Returns the next offset."""
    _, channel, start, end = method
    first, bits = _ACK_ARGS.unpack_from(data, start + 4)
    pos = end + 1
    multiple = bool(bits & 1)
    head = data[start - 7 : start + 4]
    last = first
    while len(data) - pos >= FRAME_OVERHEAD_BYTES + _ACK_PAYLOAD_BYTES and data.startswith(head, pos):
        tag, bits = _ACK_ARGS.unpack_from(data, pos + 11)
        if (
            bits & 1 != multiple
            or last == _DELIVERY_TAG_MAX
            or tag != last + 1
            or data[pos + 20] != FRAME_END
        ):
            break
        last = tag
        pos += FRAME_OVERHEAD_BYTES + _ACK_PAYLOAD_BYTES
    items.append((ACK, channel, first, last, multiple))
    return pos


def _encode_frame(frame_type: int, channel: int, payload: bytes) -> bytes:
    return _FRAME_HEAD.pack(frame_type, channel, len(payload)) + payload + bytes((FRAME_END,))
