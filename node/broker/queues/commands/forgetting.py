"""The command by which an operator drops what a queue remembers of its clients (`Behaviour.RELEASE_1_1`)."""

import struct
from enum import IntEnum
from typing import Final

from node.broker.queues.commands.framing import CommandKind, MalformedCommand, Parts, decode_exact, frame

_FORGET: Final = struct.Struct(">QQBQ")


class Remembered(IntEnum):
    """What neither time nor consumers take from a queue."""

    DEDUP_IDS = 1
    STORED_OFFSETS = 2
    PUBLISHER_NAMES = 3


def forget(request_id: int, uid: int, what: Remembered, before_ms: int = 0) -> Parts:
    """The reply is how many the queue has forgotten, or a `Rejection`.

    Args:
        before_ms: a stream keeps the names that were used since, and those of attached readers. Ids have no time.
    """
    return frame(CommandKind.FORGET, _FORGET.pack(request_id, uid, what, before_ms))


def decode_forget(data: bytes, body: int, end: int) -> tuple[int, int, Remembered, int]:
    request_id, uid, what, before_ms = decode_exact(_FORGET, data, body, end)
    if not min(Remembered) <= what <= max(Remembered):
        raise MalformedCommand
    return request_id, uid, Remembered(what), before_ms
