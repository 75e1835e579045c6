"""The buffer for bytes of a client that do not make a whole frame yet."""

from typing import Final

_FRAME_HEAD_BYTES: Final = 7
_FRAMES_SCANNED_MAX: Final = 4


class ReceiveBuffer:
    """Bytes left over between two calls of `Connection.receive_data`.

    The pieces of a large frame are joined once, when it is complete: to join them on each read would be quadratic.
    """

    __slots__ = ("_needed_bytes", "_parts", "size_bytes")

    def __init__(self) -> None:
        self._parts: list[bytes] = []
        self._needed_bytes = 0  # with fewer bytes, the next frame is not complete
        self.size_bytes = 0

    def add(self, data: bytes) -> None:
        if data:
            self._parts.append(data)
            self.size_bytes += len(data)

    def take(self) -> bytes:
        """Take all bytes, or none while the next frame is incomplete. Put back what you do not use."""
        if self.size_bytes < self._needed_bytes:
            return b""
        data = self._parts[0] if len(self._parts) == 1 else b"".join(self._parts)
        self.clear()
        return data

    def put_back(self, data: bytes, offset: int) -> None:
        """Put back the bytes from `offset` on. Nothing may have been added since `take`."""
        if offset < len(data):
            rest = data[offset:] if offset else data
            self._parts = [rest]
            self.size_bytes = len(rest)

    def put_back_incomplete(self, data: bytes, offset: int) -> None:
        """Put back the bytes from `offset` on, which `scan` could not use yet. There is at least one."""
        self.put_back(data, offset)
        self._needed_bytes = _needed_bytes(self._parts[0])

    def clear(self) -> None:
        self._parts = []
        self._needed_bytes = 0
        self.size_bytes = 0


def _needed_bytes(data: bytes) -> int:
    """How many bytes must be there until the first incomplete frame is complete."""
    offset = 0
    for _ in range(_FRAMES_SCANNED_MAX):
        end = frame_end(data, offset)
        if end > len(data):
            return end
        offset = end
    return len(data) + 1


def frame_end(data: bytes, offset: int) -> int:
    """The offset after the frame at `offset`. If not even its first 7 bytes are there, the offset after those."""
    body = offset + _FRAME_HEAD_BYTES
    if body > len(data):
        return body
    return body + int.from_bytes(data[offset + 3 : body], "big") + 1
