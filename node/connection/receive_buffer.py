"""The buffer for bytes of a client that do not make a whole frame yet."""

from collections.abc import Callable


class ReceiveBuffer:
    """Bytes left over between two calls of `Connection.receive_data`.

    The pieces of a large frame are joined once, when it is complete: to join them on each read would be quadratic.
    `measure` gets the bytes that are left over, and returns how many must be there before it is worth another scan.
    """

    __slots__ = ("_measure", "_needed_bytes", "_parts", "size_bytes")

    def __init__(self, measure: Callable[[bytes], int]) -> None:
        self._measure = measure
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
        self._needed_bytes = self._measure(self._parts[0])

    def clear(self) -> None:
        self._parts = []
        self._needed_bytes = 0
        self.size_bytes = 0
