"""Where frames end, as far as their first bytes tell."""

from typing import Final

_FRAME_HEAD_BYTES: Final = 7
_FRAMES_SCANNED_MAX: Final = 4


def needed_bytes(data: bytes) -> int:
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
