"""The hot path in plain Python (AMQP 1.0, 2.3 and 2.7): the specification of `_codec.pyx`, and its fallback.

`scan` joins frames, `to_runs` packs their messages into records, and `transfer_frames` is the inverse of both. None
has state, and none raises on a client's bytes. Tests compare this module with the compiled one.
"""

import struct
from collections.abc import Callable
from typing import Final

from node.errors import SoftError
from node.limits import RUN_BYTES_MAX_DEFAULT
from node.message.published_run import SPECIAL_FLAG, PublishedRun
from node.message.records import joined_record
from node.message.reference import check_range
from node.protocols.amqp10.wire import encoded
from node.protocols.amqp10.wire.encoded import FALSE, NULL, NULLABLE_BOOLEANS, TRUE, UINT_CODES, unsigned
from node.protocols.amqp10.wire.from_record import from_record, stored_at
from node.protocols.amqp10.wire.layout import find_sections
from node.protocols.amqp10.wire.scan_items import ACCEPTED, ERROR, FRAME, TRANSFERS, Item
from node.protocols.amqp10.wire.to_record import to_record

__all__ = ["find_sections", "frame_fault", "message_frames", "scan", "to_runs", "transfer_frames"]

type Destination = bytes | Callable[[str | None, str | None, int | None], bytes]
"""The arguments of a run, or a function that finds them by `to`, `subject` and `jms_kind`, or raises why not."""

_FRAME_HEAD: Final = struct.Struct(">IBBH")  # size, offset of the body in words, type, channel
_TRANSFER: Final = b"\x00\x53\x14"
_DISPOSITION: Final = b"\x00\x53\x15"
_ACCEPTED_STATES: Final = tuple(
    encoded.described(0x24, empty) for empty in (b"\x45", encoded.short_list_of(()), encoded.list_of(()))
)
_TAG_BYTES_MAX: Final = 32
TRANSFER_HEAD_BYTES: Final = 33


def scan(data: bytes, frame_max: int) -> tuple[list[Item], int]:
    """The items in a client's bytes, and how many bytes they took. An ERROR is the last item, and takes all."""
    items: list[Item] = []
    pos = 0
    while len(data) - pos >= _FRAME_HEAD.size:
        size, words, frame_type, channel = _FRAME_HEAD.unpack_from(data, pos)
        if fault := frame_fault(size, words, frame_type, frame_max):
            return [*items, (ERROR, fault)], len(data)
        if pos + size > len(data):
            break
        body = data[pos + 4 * words : pos + size]
        if not (_add_transfer(items, channel, body) or _add_accepted(items, channel, body)):
            items.append((FRAME, channel, body))
        pos += size
    return items, pos


def frame_fault(size: int, words: int, frame_type: int, frame_max: int) -> str:
    if size > frame_max:
        return f"a frame has {size} bytes, more than {frame_max}"
    if not _FRAME_HEAD.size <= 4 * words <= size:
        return f"a frame of {size} bytes has the data offset {words}"
    return f"a frame has the type {frame_type}" if frame_type else ""


def _add_transfer(items: list[Item], channel: int, body: bytes) -> bool:
    if not (end := _performative_end(body, _TRANSFER)):
        return False
    handle, delivery_id, tag, message_format, settled, more, mode, state, resume, aborted = encoded.fields(
        body[3:end], 10
    )
    if not (
        all(field[0] in UINT_CODES for field in (handle, delivery_id, message_format))
        and tag[0] in encoded.BINARY_CODES
        and len(encoded.content(tag)) <= _TAG_BYTES_MAX
        and not unsigned(message_format)
        and settled in NULLABLE_BOOLEANS
        and all(NULLABLE_BOOLEANS.get(field) is False for field in (more, resume, aborted))
        and mode in (NULL, b"\x50\x00")
        and state == NULL
    ):
        return False
    link, number, is_settled = unsigned(handle), unsigned(delivery_id), NULLABLE_BOOLEANS[settled]
    last = items[-1] if items else None
    if last and last[0] == TRANSFERS and last[1:5] == (channel, link, number - len(last[5]), is_settled):
        last[5].append(body[end:])
    else:
        items.append((TRANSFERS, channel, link, number, is_settled, [body[end:]]))
    return True


def _add_accepted(items: list[Item], channel: int, body: bytes) -> bool:
    if not body or _performative_end(body, _DISPOSITION) != len(body):
        return False
    is_receiver, first, last, settled, state = encoded.fields(body[3:], 5)
    last = first if last == NULL else last
    if not (
        NULLABLE_BOOLEANS.get(is_receiver)
        and NULLABLE_BOOLEANS.get(settled)
        and state in _ACCEPTED_STATES
        and first[0] in UINT_CODES
        and last[0] in UINT_CODES
        and unsigned(first) <= unsigned(last)
    ):
        return False
    before = items[-1] if items else None
    if before and before[0] == ACCEPTED and before[1] == channel and before[3] + 1 == unsigned(first):
        items[-1] = (ACCEPTED, channel, before[2], unsigned(last))
    else:
        items.append((ACCEPTED, channel, unsigned(first), unsigned(last)))
    return True


def _performative_end(body: bytes, descriptor: bytes) -> int:
    """0: the body does not begin with a well-formed list that has this descriptor."""
    if not body.startswith((descriptor + b"\xc0", descriptor + b"\xd0")):
        return 0
    try:
        return encoded.checked_end(body, 3, len(body))
    except ValueError:
        return 0


def to_runs(
    messages: list[bytes], start: int, destination: Destination
) -> tuple[list[PublishedRun], int, SoftError | None]:
    """Pack the messages from index `start` on, up to the first that is refused.

    A function as `destination` is asked once for neighbours with the same `to`, `subject` and `jms_kind`.

    Returns:
        The runs, the index after their last message, and why the message there is refused.
    """
    runs: list[tuple[bytes, list[bytes]]] = []
    target, asked, run_bytes, error = b"", None, 0, None
    try:
        for message in messages[start:]:
            to, subject, jms_kind, properties, body, is_special = to_record(message)
            if asked != (to, subject, jms_kind):
                target = destination if isinstance(destination, bytes) else destination(to, subject, jms_kind)
                asked = to, subject, jms_kind
            args = target[:-1] + (target[-1] | SPECIAL_FLAG * is_special).to_bytes()
            record = joined_record(target[:-1], properties, body)
            if not runs or runs[-1][0] != args or run_bytes + len(record) > RUN_BYTES_MAX_DEFAULT:
                runs.append((args, []))
                run_bytes = 0
            runs[-1][1].append(record)
            run_bytes += len(record)
            start += 1
    except SoftError as refusal:
        error = refusal.with_traceback(None)
    return [(args, len(records), b"".join(records)) for args, records in runs], start, error


def transfer_frames(  # noqa: PLR0917 - the hot call of delivery; keywords cost as much as a message
    data: bytes,
    offset: int,
    count: int,
    channel: int,
    handle: int,
    first_id: int,
    settled: bool,
    redelivered: bool,
    attempts: int,
    frame_max: int,
) -> tuple[bytes, int, int]:
    """Make transfers out of `count` records. Their delivery ids rise from `first_id` and wrap, and are their tags too.

    Returns:
        The frames, their number, and the bytes of the largest message.

    Raises:
        ValueError: the data ends before the last record does, or `frame_max` leaves no room.
    """
    check_range(data, offset, count)
    frames: list[bytes] = []
    largest = 0
    for number in range(count):
        stored = stored_at(data, offset)
        message = from_record(stored, redelivered=redelivered, attempts=attempts)
        frames += message_frames(message, channel, handle, first_id + number, settled, frame_max)
        offset, largest = stored.end, max(largest, len(message))
    return b"".join(frames), len(frames), largest


def message_frames(  # noqa: PLR0917 - as `transfer_frames`
    message: bytes,
    channel: int,
    handle: int,
    delivery_id: int,
    settled: bool,
    frame_max: int,
) -> list[bytes]:
    """The transfers of one encoded message."""
    room = frame_max - TRANSFER_HEAD_BYTES
    if room < 1:
        raise ValueError(f"frame_max {frame_max}")
    number = encoded.uint(delivery_id & 0xFFFFFFFF)
    values = (
        encoded.uint(handle),
        number,
        encoded.encode_sized(encoded.BINARY, number[1:]),
        b"\x43",
        TRUE if settled else FALSE,
    )
    frames = []
    for pos in range(0, len(message) or 1, room):
        more = TRUE if pos + room < len(message) else FALSE
        body = _TRANSFER + encoded.short_list_of((*values, more)) + message[pos : pos + room]
        frames.append(_FRAME_HEAD.pack(_FRAME_HEAD.size + len(body), 2, 0, channel) + body)
    return frames
