"""A message outside its queue, on its way to or from a file, and the bytes in which many of them travel over HTTP."""

import struct
from collections.abc import Iterator
from typing import Final, NamedTuple

BATCH_MESSAGES_MAX: Final = 1000
BATCH_BYTES_MAX: Final = 1 << 20
"""Of one request of a load. A larger message travels alone."""

_HEAD: Final = struct.Struct(">IQ?Qq")
"""The length of the record, and the other fields of a `DumpedMessage`. The record follows."""


class DumpedMessage(NamedTuple):
    """A stored message, and what its queue knows beside it.

    Args:
        record: in the stored form of records.py.
        deliver_at_ms: when its delay ends; 0: it is not delayed.
        is_dead_letter: it came as one, so a broker wrote its x-death.
        arrived_at_ms: when it came into its queue; 0: unknown. Like `offset`, it is only for those who read the file.
        offset: in a stream or among retained messages; -1: it has none.
    """

    record: bytes
    deliver_at_ms: int = 0
    is_dead_letter: bool = False
    arrived_at_ms: int = 0
    offset: int = -1


def pack_message(message: DumpedMessage) -> bytes:
    return _HEAD.pack(len(message.record), *message[1:]) + message.record


def unpack_messages(data: bytes, at: int = 0) -> Iterator[DumpedMessage]:
    """Raises ValueError if the data ends within a message. The records are not checked."""
    while at < len(data):
        start = at + _HEAD.size
        if start > len(data):
            raise ValueError("the last message is cut off")
        size_bytes, deliver_at_ms, is_dead_letter, arrived_at_ms, offset = _HEAD.unpack_from(data, at)
        at = start + size_bytes
        if at > len(data):
            raise ValueError("the last message is cut off")
        yield DumpedMessage(data[start:at], deliver_at_ms, is_dead_letter, arrived_at_ms, offset)
