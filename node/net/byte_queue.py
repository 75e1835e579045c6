"""Bytes on their way between two ends in one process."""

from collections import deque


class ByteQueue:
    """It keeps what it is given, and copies only what is taken."""

    __slots__ = ("_parts", "size_bytes")

    def __init__(self) -> None:
        self._parts: deque[bytes | memoryview] = deque()
        self.size_bytes = 0

    def add(self, data: bytes | memoryview) -> None:
        self._parts.append(data)
        self.size_bytes += len(data)

    def take(self, bytes_max: int) -> bytes:
        parts, left_bytes = [], bytes_max
        while self._parts and left_bytes:
            data = self._parts.popleft()
            if len(data) > left_bytes:
                view = memoryview(data)
                data = view[:left_bytes]
                self._parts.appendleft(view[left_bytes:])
            parts.append(data)
            left_bytes -= len(data)
        self.size_bytes -= bytes_max - left_bytes
        return b"".join(parts)
