"""The command that drops what a queue remembers of its clients (`Behaviour.RELEASE_1_1`)."""

import struct
from enum import IntEnum
from typing import Final, NamedTuple

from node.broker.queues.commands.framing import CommandKind, MalformedCommand, Parts, decode_head, frame

_FORGET_STRUCT: Final = struct.Struct(">QQBQ")


class RememberedState(IntEnum):
    """What neither time nor consumers take from a queue."""

    DEDUP_IDS = 1
    STORED_OFFSETS = 2
    PUBLISHER_NAMES = 3


class ForgetProgress(NamedTuple):
    """How far a stream has come: it goes on behind the name `after`."""

    forgotten: int = 0
    after: bytes = b""

    def pack(self) -> bytes:
        return min(self.forgotten, 0xFFFF_FFFF).to_bytes(4) + self.after

    @classmethod
    def unpack(cls, packed: bytes) -> ForgetProgress:
        return cls(int.from_bytes(packed[:4]), packed[4:])


def forget(
    request_id: int, uid: int, what: RememberedState, before_ms: int = 0, resume: bytes = b""
) -> Parts:
    """The reply is how many the queue has forgotten, a `Rejection`, or a packed `ForgetProgress` if there are
    more names.

    Args:
        before_ms: a stream keeps the names that were used since, and those of attached readers. Ids have no time.
        resume: the `ForgetProgress` to go on with.
    """
    return frame(CommandKind.FORGET, _FORGET_STRUCT.pack(request_id, uid, what, before_ms) + resume)


def decode_forget(data: bytes, body: int, end: int) -> tuple[int, int, RememberedState, int, ForgetProgress]:
    request_id, uid, what, before_ms, resume = decode_head(_FORGET_STRUCT, data, body, end)
    if not min(RememberedState) <= what <= max(RememberedState):
        raise MalformedCommand
    return request_id, uid, RememberedState(what), before_ms, ForgetProgress.unpack(resume)
