"""Tells a node where the target of a move has the messages that the source had assigned to its consumers."""

import struct
from collections.abc import Iterable

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.effects import Slice
from node.broker.queues.commands.framing import U64_PAIR, CommandKind, Parts, decode_head, frame
from node.broker.queues.engine import Engine
from node.broker.queues.moves.commands import MOVE_HEAD, decode_windows
from node.broker.queues.state.runs import NO_ENTRY

HELD_SLICE_STRUCT = struct.Struct(">QQIIIQ")
"""A consumer, and the fields of a `Slice` up to its first id."""


def locate_held(request_id: int, uid: int, move: int, first_ids: Iterable[tuple[int, int]]) -> Parts:
    """Query the messages that these consumers hold, each from a delivery id on (`Behaviour.RELEASE_1_1`).

    The reply is for `decode_places`.
    """
    pairs = b"".join([U64_PAIR.pack(*each) for each in first_ids])
    return frame(CommandKind.LOCATE_HELD, MOVE_HEAD.pack(request_id, uid, move) + pairs)


def apply_locate(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> Steps[None]:
    request_id, uid, _, rest = decode_head(MOVE_HEAD, data, body, end)
    first_ids, queue = decode_windows(rest), engine.queues.get(uid)
    consumers = (
        queue.consumers.by_key if queue is not None and engine.effects.is_awaited(meta, request_id) else {}
    )
    places: list[bytes] = []
    for number, low_id in first_ids.items():
        consumer = consumers.get((meta.origin, number))
        for chunk in consumer.chunks.values() if consumer is not None else ():
            places += [
                HELD_SLICE_STRUCT.pack(number, index, offset, record, count, first_id)
                for first_id, (index, offset, record, count, _, _, _) in chunk
                if first_id + count > low_id and index != NO_ENTRY
            ]
            yield
    engine.effects.reply(meta, request_id, b"".join(places))


def decode_places(reply: bytes) -> dict[int, list[Slice]]:
    """By consumer, in the order of their ids. The first may begin before the id that was asked for."""
    places: dict[int, list[Slice]] = {}
    for consumer, *place in HELD_SLICE_STRUCT.iter_unpack(reply):
        places.setdefault(consumer, []).append(Slice(*place))
    return places
