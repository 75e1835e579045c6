"""Finds the host name that a client of TLS has dialled (SNI, RFC 6066) in its first record.

`ssl` tells the name only to a callback. With one, a name that is not ASCII fails, and prints a traceback.
"""

import re
from typing import Final

_RECORD_HEAD_BYTES: Final = 5
_SESSION_ID_AT: Final = _RECORD_HEAD_BYTES + 4 + 2 + 32  # behind the head, version and random of ClientHello
_SNI_EXTENSION_TYPE: Final = bytes(2)
_HOST_PATTERN: Final = re.compile(rb"[A-Za-z0-9._-]{1,255}")


def server_name(received: bytes) -> str | None:
    """None: the first record is not whole yet. "": it names no host."""
    if len(received) < _RECORD_HEAD_BYTES + int.from_bytes(received[3:_RECORD_HEAD_BYTES]):
        return None
    at = _SESSION_ID_AT
    for length_bytes in (1, 2, 1):  # the session id, the cipher suites, the compression methods
        _, at = _read_vector(received, at, length_bytes)
    extensions, at = _read_vector(received, at, 2)[0], 0
    while at < len(extensions):
        kind, (content, at) = extensions[at : at + 2], _read_vector(extensions, at + 2, 2)
        if kind == _SNI_EXTENSION_TYPE:
            name, _ = _read_vector(
                content, 3, 2
            )  # behind the length of the list, and the type of its one name
            return name.decode() if _HOST_PATTERN.fullmatch(name) else ""
    return ""


def _read_vector(data: bytes, at: int, length_bytes: int) -> tuple[bytes, int]:
    """The bytes behind a length, and where they end. One that is cut off is empty."""
    start = at + length_bytes
    end = start + int.from_bytes(data[at:start])
    return data[start:end] if end <= len(data) else b"", end
