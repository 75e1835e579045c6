"""Cuts a frame that arrives in several reads into one fragment for each read, as RFC 6455 (5.4) allows.

`websockets` holds a frame back until it is whole. A client could then park a large one here, even before its login,
where no limit of the session sees it. As fragments, the bytes reach the session as they come, like those of TCP.
Nothing is validated here: a bad frame becomes bad fragments, which `websockets` refuses.
"""

import struct
from typing import Final

_FIN: Final = 0x80
_MASKED: Final = 0x80
_MASK_BYTES: Final = 4
_SHORT_MAX: Final = 125
"""The longest payload whose length fits in the second byte. Control frames, which must stay whole, are no longer."""
_LENGTH_BYTES: Final = {126: 2, 127: 8}
_SHORT_HEADER, _MEDIUM_HEADER, _LONG_HEADER = (
    struct.Struct(">BB4s"),
    struct.Struct(">BBH4s"),
    struct.Struct(">BBQ4s"),
)


class Fragmenter:
    """For the frames of one client."""

    __slots__ = ("_first_byte", "_left_bytes", "_mask", "_partial_frame")

    def __init__(self) -> None:
        self._partial_frame = b""  # the start of a header, or of a short frame
        self._left_bytes = 0  # of the payload of the frame that is being cut
        self._first_byte = 0  # of its last fragment
        self._mask = b""  # of its next fragment

    def cut(self, data: bytes) -> bytes:
        """Take the next bytes of the stream, and return whole frames."""
        rest_of_frame = b""
        if self._left_bytes:
            payload, data = data[: self._left_bytes], data[self._left_bytes :]
            rest_of_frame = self._fragment(payload)
        data, self._partial_frame = self._partial_frame + data, b""
        start, size = 0, len(data)
        while start + 1 < size:
            if not data[start + 1] & _MASKED:
                return rest_of_frame + data  # it ends the connection
            length = data[start + 1] & ~_MASKED
            mask_at = start + 2 + _LENGTH_BYTES.get(length, 0)
            payload_at = mask_at + _MASK_BYTES
            if length > _SHORT_MAX:
                length = int.from_bytes(data[start + 2 : mask_at])
            if payload_at + length <= size:
                start = payload_at + length
            elif payload_at >= size or length <= _SHORT_MAX:
                break
            else:
                self._first_byte, self._mask, self._left_bytes = data[start], data[mask_at:payload_at], length
                return rest_of_frame + data[:start] + self._fragment(data[payload_at:])
        self._partial_frame = data[start:]
        return rest_of_frame + data[:start]

    def _fragment(self, payload: bytes) -> bytes:
        size, mask = len(payload), self._mask
        self._left_bytes -= size
        first_byte = self._first_byte & ~_FIN if self._left_bytes else self._first_byte
        self._first_byte &= _FIN  # opcode 0: a continuation
        self._mask = mask[size % _MASK_BYTES :] + mask[: size % _MASK_BYTES]
        if size <= _SHORT_MAX:
            return _SHORT_HEADER.pack(first_byte, _MASKED | size, mask) + payload
        if size < 1 << 16:
            return _MEDIUM_HEADER.pack(first_byte, _MASKED | 126, size, mask) + payload
        return _LONG_HEADER.pack(first_byte, _MASKED | 127, size, mask) + payload
