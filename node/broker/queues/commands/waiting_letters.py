"""The commands by which a leader sets dead letters aside, and takes them up again (`Behaviour.RELEASE_1_3`)."""

import struct
from collections.abc import Iterable
from typing import Final

from node.broker.queues.commands.framing import U64_PAIR, CommandKind, Parts, frame

SET_ASIDE_HEAD: Final = struct.Struct(">QQ?")
AWAITED_TARGET: Final = struct.Struct(">QB")
RETRIED_STRUCT: Final = struct.Struct(">QQQBB")


def set_aside(uid: int, last: int, targets: Iterable[tuple[int, int]], *, is_partial: bool = False) -> Parts:
    """Let a queue's due letters up to number `last` wait for these uids, each with its `Obstacle`.

    Without any, they wait for a route. `is_partial`: their other targets have them.
    """
    awaited = b"".join([AWAITED_TARGET.pack(*each) for each in targets])
    return frame(CommandKind.SET_ASIDE_DEAD_LETTERS, SET_ASIDE_HEAD.pack(uid, last, is_partial) + awaited)


def retried(uid: int, target: int, last: int, outcome: int, obstacle: int) -> Parts:
    """A target is done with the letters up to number `last`, by the `Exit` `outcome`. The rest meets `obstacle`."""
    return frame(CommandKind.DEAD_LETTERS_RETRIED, RETRIED_STRUCT.pack(uid, target, last, outcome, obstacle))


def release(uid: int, target: int) -> Parts:
    """Have the letters routed again that wait for a deleted target, or for `NO_TARGET`."""
    return frame(CommandKind.RELEASE_DEAD_LETTERS, U64_PAIR.pack(uid, target))


def drop_unroutable(uid: int, last: int) -> Parts:
    """Drop the `expired` and `maxlen` letters that wait for a route, up to number `last` (`Behaviour.RELEASE_1_4`)."""
    return frame(CommandKind.DROP_UNROUTABLE_LETTERS, U64_PAIR.pack(uid, last))
