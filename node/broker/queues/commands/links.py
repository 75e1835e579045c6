"""The commands by which a link consumes (handlers/link_consumers.py), and those for its sequences of numbers."""

import struct
from collections.abc import Iterable
from itertools import starmap
from typing import Final

from node.broker.queues.commands.consuming import clamped_priority
from node.broker.queues.commands.framing import U64_PAIR, CommandKind, Parts, frame
from node.broker.queues.commands.special_ids import LINK_SEQUENCE_LIMIT, LINKED

FIRST_DELIVERY_ID_MAX: Final = 1 << 60
ATTACH_LINK_STRUCT: Final = struct.Struct(">QQQQIiQQQ")
SKIP_NUMBERS_STRUCT: Final = struct.Struct(">QQQ")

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


def skip_numbers(uid: int, sequence: int, low: int) -> Parts:
    """Let a queue that knows a sequence take none of its numbers below `low` (`Behaviour.RELEASE_1_3`)."""
    return frame(CommandKind.SKIP_NUMBERS, SKIP_NUMBERS_STRUCT.pack(uid, sequence, low))


def pack_sequences(sequences: Iterable[tuple[int, int]]) -> bytes:
    return b"".join(starmap(U64_PAIR.pack, sequences))


def unpack_sequences(packed: bytes) -> Sequences:
    return tuple(U64_PAIR.iter_unpack(packed))
