"""The commands by which a link consumes (`Behaviour.RELEASE_0_5`); see handlers/link_consumers.py."""

import struct
from collections.abc import Iterable
from itertools import starmap
from typing import Final

from node.broker.queues.commands.consuming import clamped_priority
from node.broker.queues.commands.framing import U64_PAIR, CommandKind, Parts, frame
from node.broker.queues.commands.special_ids import LINK_SEQUENCE_LIMIT, LINKED

FIRST_DELIVERY_ID_MAX: Final = 1 << 60
ATTACH_LINK_STRUCT: Final = struct.Struct(">QQQQIiQQQ")

Sequences = tuple[tuple[int, int], ...]
"""Pairs of a delivery id and the sequence of the deliveries from there on, ascending."""


def sequence_of(random_bits: int) -> int:
    return LINKED | random_bits % LINK_SEQUENCE_LIMIT


def attach_link(
    request_id: int,
    session: int,
    consumer: int,
    uid: int,
    *,
    prefetch: int,
    priority: int,
    link: int,
    sequence: int,
    first_id: int = 1,
) -> Parts:
    """Like `attach`, but succeed the consumer of the same `link`.

    New deliveries belong to `sequence`, and have at least the id `first_id`.
    The reply is a `Rejection`, or the consumer's sequences for `unpack_sequences`. Inherited deliveries follow it.
    """
    priority = clamped_priority(priority)
    body = ATTACH_LINK_STRUCT.pack(
        request_id, session, consumer, uid, prefetch, priority, link, sequence, first_id
    )
    return frame(CommandKind.ATTACH_LINK, body)


def release_link(uid: int, link: int) -> Parts:
    """End the consumer of a link, attached or not, and make its messages ready again."""
    return frame(CommandKind.RELEASE_LINK, U64_PAIR.pack(uid, link))


def pack_sequences(sequences: Iterable[tuple[int, int]]) -> bytes:
    return b"".join(starmap(U64_PAIR.pack, sequences))


def unpack_sequences(packed: bytes) -> Sequences:
    return tuple(U64_PAIR.iter_unpack(packed))
