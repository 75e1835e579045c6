"""ACK frames become ranges of message numbers."""

from typing import Final

from node.errors import AmqpError
from node.protocols.stomp.wire.errors import FrameRefused
from node.protocols.stomp.wire.frames import V12, Frame, natural, read_frame, skip_gap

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
        if ranges and ranges[-1][2] + 1 == number and ranges[-1][0] == prefix:
            ranges[-1] = (prefix, ranges[-1][1], number)
        else:
            ranges.append((prefix, number, number))
        offset = skip_gap(data, frame.end)
    return ranges, offset


def acked_id(frame: Frame, version: str) -> tuple[bytes, int]:
    """The prefix and the number of the message that an ACK or NACK names. Raises FrameRefused."""
    name = b"id" if version == V12 else b"message-id"
    front, separator, digits = frame.headers.get(name, b"").rpartition(ID_SEPARATOR)
    if not (separator and (number := natural(digits))):
        title = "Invalid header" if name in frame.headers else "Missing header"
        raise FrameRefused(
            title, f'"{frame.command.decode()}" must include a valid "{name.decode()}" header\n'
        )
    return front + separator, number


def _is_plain(frame: Frame) -> bool:
    return frame.command == b"ACK" and b"receipt" not in frame.headers and b"transaction" not in frame.headers
