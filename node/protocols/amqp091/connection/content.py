"""Published messages that arrive frame by frame (AMQP 4.2.6), and the arguments of basic.publish.

Most messages never come here, because the codec returns whole runs. This module handles large messages, whose frames
arrive one by one, and malformed ones, so that each gets the right error.
"""

import struct
from typing import Final

from node.connection.pieces import Piece, add_piece
from node.errors import AmqpNotImplemented, FrameError, PreconditionFailed, ResourceError, UnexpectedFrame
from node.limits import ASSEMBLY_MESSAGES_MAX, MESSAGE_SIZE_BYTES_MAX
from node.message.codec import check_header, is_special
from node.message.content_header import without_amqp10_original
from node.message.published_run import Destination, PublishedRun, parse_destination
from node.message.reference import address_end, record_at
from node.protocols.amqp091.wire.scan_items import publish_args

_RECORD: Final = struct.Struct(">II")
_CLASS_BASIC: Final = 60
_FLAGS_BYTES: Final = 1
IMMEDIATE: Final = 2


def parse_publish(args: bytes) -> Destination:
    """Decode the arguments of basic.publish without the ticket. Raises 501 if malformed, 540 for `immediate`."""
    destination = parse_destination(args)
    if args[-1] & IMMEDIATE:
        msg = "immediate=true"
        raise AmqpNotImplemented(msg)
    return destination


class AssemblyBudget:
    """Bounds a connection's partly received messages: `used_bytes` so far, `partial_bytes` when complete.

    A record of up to `unchecked_bytes_max` cannot fail `check_record`.
    """

    __slots__ = (
        "_header_bytes_max",
        "message_size_bytes_max",
        "partial_bytes",
        "unchecked_bytes_max",
        "used_bytes",
    )

    def __init__(self, message_size_bytes_max: int) -> None:
        self.message_size_bytes_max = self.unchecked_bytes_max = message_size_bytes_max
        self._header_bytes_max = 0
        self.used_bytes = 0
        self.partial_bytes = 0

    def limit_headers(self, bytes_max: int) -> None:
        """For a link, whose frames are larger than those of the consumers. Originals do not count."""
        self._header_bytes_max = bytes_max
        self.unchecked_bytes_max = min(self.unchecked_bytes_max, bytes_max)

    def check_record(self, record: bytes) -> None:
        """Like `check_size`, and for the properties too."""
        head_at, body_at, end = record_at(record, 0)
        self.check_size(end - body_at)
        if 0 < (bytes_max := self._header_bytes_max) < body_at - head_at:
            header = record[address_end(record, head_at, body_at) : body_at]
            if len(without_amqp10_original(header)) > bytes_max:
                msg = f"the message's properties exceed {bytes_max} bytes: raise frame_size_bytes_max"
                raise PreconditionFailed(msg)

    def check_size(self, body_bytes: int) -> None:
        """Raise 406 if a body is too large, and 501 if its size is impossible."""
        if body_bytes > MESSAGE_SIZE_BYTES_MAX:
            msg = f"content body size {body_bytes} exceeds maximum allowed size {MESSAGE_SIZE_BYTES_MAX}"
            raise FrameError(msg)
        if body_bytes > self.message_size_bytes_max:
            msg = (
                f"message size {body_bytes} is larger than configured max size {self.message_size_bytes_max} "
                "(message_size_bytes_max)"
            )
            raise PreconditionFailed(msg)

    def take(self, count: int) -> None:
        """Reserve received bytes. Raises 506 if the budget is exceeded."""
        bytes_max = self.message_size_bytes_max * ASSEMBLY_MESSAGES_MAX
        if self.used_bytes + count > bytes_max:
            msg = f"unfinished contents of this connection exceed {bytes_max} bytes"
            raise ResourceError(msg)
        self.used_bytes += count


class Assembly:
    """A message whose header or body is still arriving. `args`: of its valid basic.publish, from the exchange on."""

    __slots__ = ("_body_bytes", "_budget", "_header", "_pieces", "_received_bytes", "_reserved_bytes", "args")

    def __init__(self, args: bytes, budget: AssemblyBudget) -> None:
        self.args = args
        self._budget = budget
        self._header: bytes | None = None
        self._pieces: list[Piece] = []  # of the body
        self._received_bytes = 0
        self._body_bytes = 0
        self._reserved_bytes = 0

    @property
    def missing_bytes(self) -> int:
        """Of the body; 0 until the header has come."""
        return self._body_bytes - self._received_bytes

    def add_header(self, payload: bytes) -> bool:
        """Take the header frame. Returns whether the message is complete. Raises 505, 501, 502, 406, 506."""
        if self._header is not None:
            raise self.wrong_frame_error()
        class_id = int.from_bytes(payload[:2], "big")
        if len(payload) >= 2 and class_id != _CLASS_BASIC:
            msg = f"expected content header for class {_CLASS_BASIC}, got one for class {class_id} instead"
            raise UnexpectedFrame(msg)
        body_bytes = check_header(payload)
        self._budget.check_size(body_bytes)
        self._reserve_bytes(len(payload))
        self._header = payload
        self._body_bytes = body_bytes
        self._budget.partial_bytes += body_bytes
        return body_bytes == 0

    def add_body(self, *pieces: Piece) -> bool:
        """Take the payload of body frames. Returns whether the message is complete. Raises 505, 501, 506."""
        if self._header is None:
            raise self.wrong_frame_error()
        size_bytes = sum(map(len, pieces))
        if size_bytes > self.missing_bytes:
            msg = "content body frame exceeds remaining content size"
            raise FrameError(msg)
        self._reserve_bytes(size_bytes)
        self._received_bytes += size_bytes
        for piece in pieces:
            add_piece(self._pieces, piece)
        return self._received_bytes == self._body_bytes

    def wrong_frame_error(self) -> UnexpectedFrame:
        if self._header is None:
            return UnexpectedFrame(
                f"expected content header for class {_CLASS_BASIC}, got non content header frame instead"
            )
        return UnexpectedFrame("expected content body, got non content body frame instead")

    def run(self) -> PublishedRun:
        assert self._header is not None and self._received_bytes == self._body_bytes, "incomplete"
        address = self.args[:-_FLAGS_BYTES]
        lengths = _RECORD.pack(len(address) + len(self._header), self._body_bytes)
        packed = b"".join((lengths, address, self._header, *self._pieces))
        return publish_args(self.args, special=is_special(self._header)), 1, packed

    def release(self) -> None:
        """Return the bytes to the budget, when the message is complete or its channel has closed."""
        self._budget.used_bytes -= self._reserved_bytes
        self._budget.partial_bytes -= self._body_bytes
        self._reserved_bytes = self._body_bytes = 0

    def _reserve_bytes(self, count: int) -> None:
        self._budget.take(count)
        self._reserved_bytes += count
