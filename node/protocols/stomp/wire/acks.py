"""ACK frames become ranges of message numbers."""

from typing import Final

from node.errors import AmqpError
from node.limits import STOMP_HEAD_BYTES_MAX
from node.message.field_types import LONG_MAX
from node.protocols.stomp.wire.errors import FrameRefused
from node.protocols.stomp.wire.frames import DIGITS_MAX, V12, Frame, parse_unsigned, read_frame, skip_gap

ID_SEPARATOR: Final = b"@@"

AckRange = tuple[bytes, int, int]
"""The prefix of a subscription's message ids, and the first and the last of neighbouring numbers."""


def scan_acks(data: bytes, offset: int, version: str) -> tuple[list[AckRange], int]:
    """The plain ACKs from `offset` on, and the offset behind them.

    It raises nothing. It stops before a frame that is incomplete or wrong, or has a receipt, transaction or body.
    """
    ranges: list[AckRange] = []
    while data.startswith(b"ACK", offset):
        try:
            frame = read_frame(data, offset, version, 0)
            if not isinstance(frame, Frame) or not _is_plain(frame):
                break
            prefix, number = acked_id(frame, version)
        except AmqpError:
            break
        end = skip_gap(data, frame.end)
        last, offset = _skip_consecutive_acks(data, offset, end, version, prefix=prefix, number=number)
        if ranges and ranges[-1][2] + 1 == number and ranges[-1][0] == prefix:
            number = ranges.pop()[1]
        ranges.append((prefix, number, last))
    return ranges, offset


def _skip_consecutive_acks(
    data: bytes, start: int, end: int, version: str, *, prefix: bytes, number: int
) -> tuple[int, int]:
    """Frames that repeat the one from `start` to `end` with the next numbers need no parsing.

    Returns the last number, and the offset behind its frame.
    """
    label = b"\n%b:" % _id_header(version)
    id_at, message_id = data.index(label, start) + len(label), b"%b%d" % (prefix, number)
    is_near_limit = end - start > STOMP_HEAD_BYTES_MAX - DIGITS_MAX
    if is_near_limit or b"\\" in prefix or not data.startswith(message_id, id_at):
        return number, end
    before, after = data[start:id_at] + prefix, data[id_at + len(message_id) : end]
    while number < LONG_MAX and data.startswith(successor := b"%b%d%b" % (before, number + 1, after), end):
        number += 1
        end += len(successor)
    return number, skip_gap(data, end)


def acked_id(frame: Frame, version: str) -> tuple[bytes, int]:
    """The prefix and the number of the message that an ACK or NACK names. Raises FrameRefused."""
    name = _id_header(version)
    front, separator, digits = frame.headers.get(name, b"").rpartition(ID_SEPARATOR)
    if not (separator and (number := parse_unsigned(digits))):
        title = "Invalid header" if name in frame.headers else "Missing header"
        raise FrameRefused(
            title, f'"{frame.command.decode()}" must include a valid "{name.decode()}" header\n'
        )
    return front + separator, number


def _id_header(version: str) -> bytes:
    return b"id" if version == V12 else b"message-id"


def _is_plain(frame: Frame) -> bool:
    return frame.command == b"ACK" and b"receipt" not in frame.headers and b"transaction" not in frame.headers
