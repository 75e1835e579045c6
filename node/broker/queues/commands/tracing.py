"""The command that flags messages to be traced. It changes no replicated state; see observer.py."""

import struct
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from node.broker.queues.commands.fields import U32, FieldReader, pack_blob, pack_text
from node.broker.queues.commands.framing import CommandKind, Parts, frame
from node.message.ids import MessageIds

_TRACE_FLAG: Final = struct.Struct(">qIq?")
_LOG_POSITION_STRUCT: Final = struct.Struct(">QII")


class TraceFlag(NamedTuple):
    """What goes with a traced message from its publisher's node to its queues, and on with its dead letters.

    Args:
        token: random. It tells the message from others with the same ids.
        hop: how often it was dead-lettered or moved.
        sent_ms: by the clock of the node that has sent it.
        is_sampled: it was chosen only for its `traceparent`.
        first_place: where it has arrived in its queue, if that has moved since (`Behaviour.RELEASE_1_1`).
    """

    token: int
    hop: int
    sent_ms: int
    is_sampled: bool
    ids: MessageIds
    first_place: tuple[int, ...] = ()

    def order(self, uid: int, place: Sequence[int], step: int) -> tuple[int, ...]:
        """See `TraceNote.order`."""
        return (self.token, self.hop, uid, *(self.first_place or place), step)

    def pack(self) -> bytes:
        place = _LOG_POSITION_STRUCT.pack(*self.first_place) if self.first_place else b""
        return _TRACE_FLAG.pack(*self[:4]) + b"".join(map(pack_text, self.ids)) + place

    @classmethod
    def unpack(cls, packed: bytes) -> TraceFlag:
        """Raises MalformedCommand."""
        reader = FieldReader(packed)
        token, hop, sent_ms, is_sampled = reader.fixed(_TRACE_FLAG)
        ids = MessageIds(*[reader.text() for _ in MessageIds._fields])
        return cls(
            token,
            hop,
            sent_ms,
            bool(is_sampled),
            ids,
            reader.fixed(_LOG_POSITION_STRUCT) if reader.has_more else (),
        )


TraceFlags = Mapping[int, TraceFlag]
"""By the number of a record in its command."""


def trace(trace_flags: TraceFlags) -> Parts:
    """Flag messages of the enqueue command that comes next in the entry (`Behaviour.RELEASE_1_0`). It has no reply."""
    return frame(
        CommandKind.TRACE,
        b"".join([U32.pack(at) + pack_blob(trace_flag.pack()) for at, trace_flag in trace_flags.items()]),
    )


def decode_trace(data: bytes, body: int, end: int) -> TraceFlags:
    reader, trace_flags = FieldReader(data, body, end), {}
    while reader.has_more:
        (at,) = reader.fixed(U32)
        trace_flags[at] = TraceFlag.unpack(reader.blob())
    return trace_flags
