"""The messages of a published run, one by one. Most runs are never taken apart, because their plan is cached."""

import struct
from collections.abc import Callable
from typing import Any

from node.broker.exchanges.routable import random_integer
from node.message import codec
from node.message.properties import BasicProperties, decode_header, decode_only_headers
from node.message.published_run import SPECIAL_FLAG, PublishedRun, parse_destination

_LENGTHS = struct.Struct(">II")
_FLAGS_BYTES = 1


class Messages:
    """A cursor over the messages of a run. To an exchange it is the current message (`RoutableMessage`).

    Attributes:
        destination: exchange, routing key and the mandatory flag.
        is_current: the metadata is no older than they are.
        is_special: their properties have directives for the broker.
        left: how many there are from the current one on.
        was_inspected: a route depended on more than the routing key.
    """

    __slots__ = (
        "_address_bytes", "_offset", "_packed", "_random_bytes", "_start", "destination", "is_current",
        "is_special", "left", "was_inspected",
    )  # fmt: skip

    def __init__(
        self, run: PublishedRun, random_bytes: Callable[[int], bytes], *, is_current: bool = False
    ) -> None:
        self.is_current = is_current
        args, self.left, self._packed = run
        self.destination = parse_destination(args)
        self.is_special = bool(args[-1] & SPECIAL_FLAG)
        self._address_bytes = len(args) - _FLAGS_BYTES
        self._random_bytes = random_bytes
        self._offset = self._start = 0
        self.was_inspected = False

    def skip(self) -> None:
        self._offset = codec.skip(self._packed, self._offset, 1)
        self.left -= 1

    def take(self) -> bytes:
        """The records of all messages that were skipped since the last call."""
        start, self._start = self._start, self._offset
        return self._packed[start : self._offset]

    def header(self) -> bytes:
        """The content header of the current message."""
        size, _ = _LENGTHS.unpack_from(self._packed, self._offset)
        start = self._offset + _LENGTHS.size
        return self._packed[start + self._address_bytes : start + size]

    def rewritten(self, record: bytes, header: bytes) -> bytes:
        """A record of this run with another content header."""
        head_bytes, body_bytes = _LENGTHS.unpack_from(record)
        address = record[_LENGTHS.size : _LENGTHS.size + self._address_bytes]
        lengths = _LENGTHS.pack(len(address) + len(header), body_bytes)
        return b"".join((lengths, address, header, record[_LENGTHS.size + head_bytes :]))

    def headers(self) -> dict[str, Any]:
        self.was_inspected = True
        return decode_only_headers(self.header())

    def properties(self) -> BasicProperties:
        self.was_inspected = True
        return decode_header(self.header())[1]

    def random_below(self, bound: int) -> int:
        self.was_inspected = True
        return random_integer(self._random_bytes, bound)
