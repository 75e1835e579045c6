"""The bytes of a client that cannot be parsed yet: an incomplete frame, or what waits for the login."""

from typing import Final

GRADUAL_RESERVE_BYTES_MAX: Final = 1 << 20
"""A frame of unknown length reserves memory as it grows, and from here on for the largest one. Otherwise many of them
could fill the input budget, and none could end."""


class ReceiveBuffer:
    """A frame is handed out again only when it may be complete: to parse it at each read would be quadratic.

    Attributes:
        reserved_bytes: the memory that the frame will take.
    """

    __slots__ = ("_data", "_ends", "_needed_bytes", "reserved_bytes", "size_bytes")

    def __init__(self) -> None:
        self.keep(b"")

    def keep(self, data: bytes, needed_bytes: int = 0, ends: bytes = b"") -> None:
        """Replace the content by the start of a frame, which has `needed_bytes` in all, as far as that is known.

        With `ends`, that is its largest size, and any of these bytes may end it.
        """
        self._data: bytes | bytearray = data
        self._needed_bytes, self._ends = needed_bytes, ends
        self.size_bytes = size_bytes = len(data)
        is_growing = ends and size_bytes <= GRADUAL_RESERVE_BYTES_MAX
        self.reserved_bytes = size_bytes if is_growing or size_bytes > needed_bytes else needed_bytes

    def add(self, data: bytes) -> None:
        """The pieces are joined as they come, because thousands of tiny ones would take a multiple of their size."""
        kept = self._data if type(self._data) is bytearray else bytearray(self._data)
        kept += data
        self.keep(kept, self._needed_bytes, self._ends)  # type: ignore[arg-type]  # only this class sees it

    def take(self, data: bytes) -> bytes:
        """Take out the content followed by `data`. While the frame cannot be complete, add `data` and return b""."""
        if self.size_bytes + len(data) < self._needed_bytes and not (
            self._ends and any(end in data for end in self._ends)
        ):
            self.add(data)
            return b""
        data = b"".join((self._data, data))
        self.keep(b"")
        return data
