"""The conditions of a commit (`Behaviour.RELEASE_1_1`). Each stands before the commands that depend on it.

A condition has the size of these commands. If it does not hold, the machine skips them, and they get no replies.
"""

import struct
from collections.abc import Iterable
from typing import NamedTuple

from node.broker.queues.commands.framing import (
    U64,
    U64_PAIR,
    CommandKind,
    MalformedCommand,
    Parts,
    decode_head,
    frame,
)

_DELIVERY = struct.Struct(">QQQ")


class Delivery(NamedTuple):
    """It stands for all deliveries of its consumer, because a queue takes back all of them or none.

    But a transaction may publish the unique id of a message only if it lists that very delivery.
    """

    uid: int
    consumer: int
    id: int


def prepare(request_id: int, deliveries: Iterable[Delivery], dependent: Parts = ()) -> Parts:
    """Run `dependent` unless a queue has taken one of the deliveries back. The reply is None or `TAKEN_BACK`.

    After the reply None, a consumer does not time out until it has settled or returned its delivery.
    """
    head = U64_PAIR.pack(request_id, sum(map(len, dependent)))
    body = head + b"".join([_DELIVERY.pack(*each) for each in deliveries])
    return frame(CommandKind.PREPARE, body) + dependent


def decode_prepare(data: bytes, body: int, end: int) -> tuple[int, int, list[Delivery]]:
    """Return (request id, bytes of the dependent commands, deliveries)."""
    request_id, size_bytes, rest = decode_head(U64_PAIR, data, body, end)
    if len(rest) % _DELIVERY.size:
        raise MalformedCommand
    return request_id, size_bytes, list(map(Delivery._make, _DELIVERY.iter_unpack(rest)))


def unless_refused(dependent: Parts) -> Parts:
    """Run `dependent` unless an enqueue command has replied `Overflowed` since the last `prepare` of this entry.

    From `Behaviour.RELEASE_1_2` on, the queues must also have room for all messages in `dependent`. If one has not,
    each of these enqueue commands replies `Overflowed`, although it is skipped.
    """
    return frame(CommandKind.UNLESS_REFUSED, U64.pack(sum(map(len, dependent)))) + dependent
