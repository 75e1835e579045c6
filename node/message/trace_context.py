"""Where a message has its W3C `traceparent`. The compiled codec looks in the same places."""

import re
from typing import Final

from node.message.content_header import ORIGINAL, find_header

_ANNOTATION: Final = re.compile(
    rb"\x0btraceparent(?:[\xa0\xa1\xa3]|[\xb0\xb1\xb3]\0\0\0)\x37(.{55})", re.DOTALL
)
"""In the encoding of AMQP 1.0: the key after its length, and a binary, a string or a symbol of 55 bytes."""


def find_traceparent(header: bytes) -> bytes:
    """The unchecked value in a valid content header. Empty: none.

    RabbitMQ's Java clients use message annotations. That for AMQP 1.0 writes `x-opt-traceparent`, which becomes a
    header. That for streams writes `traceparent`, which stays in the original. The original has no body, and is
    searched instead of parsed, so a pair in another of its maps counts too.
    """
    if b"traceparent" not in header:
        return b""
    if tagged := find_header(header, b"traceparent") or find_header(header, b"x-opt-traceparent"):
        return _untagged_string(tagged)
    found = _ANNOTATION.search(_untagged_string(find_header(header, ORIGINAL)))
    return found[1] if found else b""


def _untagged_string(tagged: bytes) -> bytes:
    return tagged[5:] if tagged.startswith((b"S", b"x")) else b""
