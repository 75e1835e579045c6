"""The bytes of a frame that is not complete. They are joined only when it may be: each time would be quadratic."""

from typing import Final

from node.protocols.stomp.wire.frames import Incomplete

GROWING_BYTES_MAX: Final = 1 << 20
"""A frame without content-length reserves memory as it grows, and from here on for the largest message. Otherwise
many of them could fill the input budget, and none could end."""

_ANYTHING: Final = Incomplete(0)


class ReceiveBuffer:
    __slots__ = ("_awaited", "_data")

    def __init__(self) -> None:
        self._data = bytearray()
        self._awaited = _ANYTHING

    @property
    def size_bytes(self) -> int:
        return len(self._data)

    @property
    def reserved_bytes(self) -> int:
        size_bytes = len(self._data)
        if self._awaited.ends and size_bytes <= GROWING_BYTES_MAX:
            return size_bytes
        return max(size_bytes, self._awaited.size_bytes)

    def keep(self, data: bytes, awaited: Incomplete = _ANYTHING) -> None:
        self._data += data
        self._awaited = awaited

    def take(self, data: bytes) -> bytes:
        """What was kept and `data`, or nothing while it is no use to read the frame again."""
        if not self._data:
            return data
        self._data += data
        if len(self._data) < self._awaited.size_bytes and not any(end in data for end in self._awaited.ends):
            return b""
        data = bytes(self._data)
        self.clear()
        return data

    def clear(self) -> None:
        self._data, self._awaited = bytearray(), _ANYTHING
