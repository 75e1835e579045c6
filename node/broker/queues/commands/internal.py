"""The commands that no client asks for. `framing.decode_u64` and `framing.decode_u64_pair` decode their bodies."""

import struct
from collections.abc import Iterable

from node.broker.queues.commands.framing import U64, U64_PAIR, CommandKind, Parts, frame

DROPPED_RANGE_STRUCT = struct.Struct(">QQB")
"""The first and the last number of dead letters that have not arrived, and their `Exit`."""


def tick() -> Parts:
    """Let the machine fire its timers and resume unfinished work (`LeaderTasks.unfinished`)."""
    return frame(CommandKind.TICK, b"")


def sync_point(request_id: int) -> Parts:
    """Change nothing. The reply, None, shows that all earlier commands are done."""
    return frame(CommandKind.SYNC_POINT, U64.pack(request_id))


def query_pending_supply(request_id: int, consumer: int) -> Parts:
    """A `sync_point` whose reply is the number of a `PendingSupply` (`Behaviour.RELEASE_1_0`)."""
    return frame(CommandKind.SYNC_POINT, U64_PAIR.pack(request_id, consumer))


def probe(request_id: int, uid: int) -> Parts:
    """Query whether a transient group has a queue. Its owner replies by the command `answer_probe`."""
    return frame(CommandKind.PROBE, U64_PAIR.pack(request_id, uid))


def answer_probe(request_id: int, value: int) -> Parts:
    """Answer `probe` with 1 or 0. This command goes into the transient group of the probing node."""
    return frame(CommandKind.ANSWER, U64_PAIR.pack(request_id, value))


def dead_letters_done(uid: int, last: int, dropped: Iterable[tuple[int, int, int]] = ()) -> Parts:
    """Remove a queue's dead letters up to number `last`: they have reached their queues, or were given up.

    `dropped` tells the latter, ascending; see `DROPPED_RANGE_STRUCT`. It is new in `Behaviour.RELEASE_1_0`.
    """
    ranges = b"".join([DROPPED_RANGE_STRUCT.pack(*each) for each in dropped])
    return frame(CommandKind.DEAD_LETTERS_DONE, U64_PAIR.pack(uid, last) + ranges)


def drop_outbox(uid: int) -> Parts:
    """Drop the outbox of an ended queue, with all that is in it. Only `Behaviour.RELEASE_1_0` keeps one."""
    return frame(CommandKind.DROP_OUTBOX, U64.pack(uid))


def drop_source(uid: int) -> Parts:
    """Drop the deduplication state for a deleted source queue, none of whose dead letters is in flight."""
    return frame(CommandKind.DROP_SOURCE, U64.pack(uid))


def drop_all_sources() -> Parts:
    """Drop all deduplication state for dead letters, because a recovery makes their sources use numbers again."""
    return frame(CommandKind.DROP_ALL_SOURCES, b"")


def announce(request_id: int, payload: bytes) -> Parts:
    """Give the owner of a transient group the effect `PeerAnnouncement`. The reply is None."""
    return frame(CommandKind.ANNOUNCE, U64.pack(request_id) + payload)
