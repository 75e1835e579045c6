"""The messages of a published run, one by one. Most runs are never taken apart, because a plan for them is known."""

import struct
from typing import TYPE_CHECKING, Any

from node.broker.exchanges.routable import random_integer
from node.message import codec
from node.message.properties import BasicProperties, decode_header, decode_only_headers
from node.message.published_run import SPECIAL_FLAG, parse_destination

if TYPE_CHECKING:
    from collections.abc import Callable

    from node.message.published_run import PublishedRun

_LENGTHS = struct.Struct(">II")
_FLAGS_BYTES = 1


class Messages:
    """The messages of a run, one after the other. To an exchange it is the one that stands first (`topology.message`).

    Args:
        run: where they are.
        draw: gives so many unpredictable bytes.

    Attributes:
        to: exchange, routing key, and whether to return what no queue takes.
        is_special: their properties ask something of the broker.
        left: how many there are from the first one on.
        asked: a route depended on more than the routing key.
    """

    __slots__ = ("_draw", "_exrk_bytes", "_offset", "_packed", "_start", "asked", "is_special", "left", "to")

    def __init__(self, run: "PublishedRun", draw: "Callable[[int], bytes]") -> None:
        args, self.left, self._packed = run
        self.to = parse_destination(args)
        self.is_special = bool(args[-1] & SPECIAL_FLAG)
        self._exrk_bytes = len(args) - _FLAGS_BYTES
        self._draw = draw
        self._offset = self._start = 0
        self.asked = False

    def skip(self) -> None:
        """Go to the next message."""
        self._offset = codec.skip(self._packed, self._offset, 1)
        self.left -= 1

    def take(self) -> bytes:
        """The records of all messages that were skipped since the last call."""
        start, self._start = self._start, self._offset
        return self._packed[start : self._offset]

    def header(self) -> bytes:
        """The content header of the first message."""
        size, _ = _LENGTHS.unpack_from(self._packed, self._offset)
        start = self._offset + _LENGTHS.size
        return self._packed[start + self._exrk_bytes : start + size]

    def rewritten(self, record: bytes, header: bytes) -> bytes:
        """A record of this run with another content header."""
        head_bytes, body_bytes = _LENGTHS.unpack_from(record)
        exrk = record[_LENGTHS.size : _LENGTHS.size + self._exrk_bytes]
        lengths = _LENGTHS.pack(len(exrk) + len(header), body_bytes)
        return b"".join((lengths, exrk, header, record[_LENGTHS.size + head_bytes :]))

    def headers(self) -> dict[str, Any]:
        """The headers of the first message."""
        self.asked = True
        return decode_only_headers(self.header())

    def properties(self) -> BasicProperties:
        """The properties of the first message."""
        self.asked = True
        return decode_header(self.header())[1]

    def random_below(self, bound: int) -> int:
        """A number below `bound`."""
        self.asked = True
        return random_integer(self._draw, bound)
