"""When a stored message was due, for measuring how long it has waited since. `apply` does not use this."""

import struct
from typing import Final

from node.broker.queues.commands.fields import U32
from node.broker.queues.commands.publishing import (
    ENQUEUE_HEAD,
    KIND_ENQUEUE,
    KIND_ENQUEUE_COPIED,
    KIND_ENQUEUE_WITH,
    OPTIONS_LENGTH,
    OPTIONS_STRUCT,
    UID_BYTES,
    arrival_ms,
    has_options,
)

_TIME: Final = struct.Struct(">q")


def due_ms(data: bytes, command_offset: int, record: int, ts: int) -> int:
    """Of one message of an enqueue command that was applied, in an entry of the time `ts`.

    It takes the same time however many messages the command has. So columns behind dedup ids are not read.
    """
    kind = data[command_offset]
    if kind == KIND_ENQUEUE:
        return ts
    if kind == KIND_ENQUEUE_COPIED:
        ts = arrival_ms(data, command_offset, ts)
        if not has_options(data, command_offset):
            return ts
    at = command_offset + ENQUEUE_HEAD.size + UID_BYTES * ENQUEUE_HEAD.unpack_from(data, command_offset)[-1]
    at += OPTIONS_LENGTH.size
    _, *times, _, _, _, dedup_ids = OPTIONS_STRUCT.unpack_from(data, at)
    if kind != KIND_ENQUEUE_WITH and not dedup_ids:
        at += OPTIONS_STRUCT.size
        for column in range(len(times)):
            (count,) = U32.unpack_from(data, at)
            if count:
                (times[column],) = _TIME.unpack_from(data, at + U32.size + record * _TIME.size)
            at += U32.size + count * _TIME.size
    _, delay_ms, deliver_at_ms = times
    return int(max(ts, ts + delay_ms, deliver_at_ms))
