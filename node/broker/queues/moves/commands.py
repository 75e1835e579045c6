"""The commands that move a queue between shards (`Behaviour.RELEASE_0_4`).

All begin with a request id, the uid of the queue and the id of the move. All are idempotent. Their reply is the id of
the queue's last move that the shard has taken part in.
"""

import struct
from collections.abc import Iterable

from node.broker.queues.commands.framing import (
    U64,
    U64_PAIR,
    CommandKind,
    MalformedCommand,
    Parts,
    frame,
)

MOVE_HEAD = struct.Struct(">QQQ")


def stop_publishing(request_id: int, uid: int, move: int) -> Parts:
    """To the source: this node sends the queue no more messages or requests until the move has ended."""
    return frame(CommandKind.STOP_PUBLISHING, MOVE_HEAD.pack(request_id, uid, move))


def seal_backlog(
    request_id: int, uid: int, move: int, target: int, others: Iterable[tuple[int, int]] = ()
) -> Parts:
    """To the source: freeze the queue (`Behaviour.RELEASE_1_1`). After that, the move cannot be aborted.

    `others` are more queues, each with its move. Either all are sealed, or none.
    """
    pairs = b"".join([U64_PAIR.pack(*each) for each in others])
    return frame(CommandKind.SEAL_BACKLOG, MOVE_HEAD.pack(request_id, uid, move) + U64.pack(target) + pairs)


def keep_queue(request_id: int, uid: int, move: int) -> Parts:
    """The queue stays in this shard, unless this move or a later one has sealed it."""
    return frame(CommandKind.KEEP_QUEUE, MOVE_HEAD.pack(request_id, uid, move))


def import_copy(request_id: int, uid: int, move: int, token: int) -> Parts:
    """To the target: the copy becomes the queue. Its consumers get nothing until their nodes have claimed them."""
    return frame(CommandKind.IMPORT_COPY, MOVE_HEAD.pack(request_id, uid, move) + U64.pack(token))


def import_queue(request_id: int, uid: int, move: int, exported: bytes) -> Parts:
    """Like `import_copy`, for the state in a tombstone."""
    return frame(CommandKind.IMPORT_QUEUE, MOVE_HEAD.pack(request_id, uid, move) + exported)


def await_import(request_id: int, uid: int, move: int) -> Parts:
    """To the target: if a recovery has lost this import, leave a tombstone in its place (`Behaviour.RELEASE_1_1`)."""
    return frame(CommandKind.AWAIT_IMPORT, MOVE_HEAD.pack(request_id, uid, move))


def claim_consumers(request_id: int, uid: int, move: int, windows: Iterable[tuple[int, int]]) -> Parts:
    """To the target: this node still has these consumers, each with its window. Its others have ended."""
    pairs = b"".join([U64_PAIR.pack(*each) for each in windows])
    return frame(CommandKind.CLAIM_CONSUMERS, MOVE_HEAD.pack(request_id, uid, move) + pairs)


def drop_unclaimed(request_id: int, uid: int, move: int, node: int) -> Parts:
    """To the target: end the consumers of a node that has died before its claim."""
    return frame(CommandKind.DROP_UNCLAIMED, MOVE_HEAD.pack(request_id, uid, move) + U64.pack(node))


def query_state(request_id: int, uid: int) -> Parts:
    """Changes nothing: no node has the id 0."""
    return drop_unclaimed(request_id, uid, 0, 0)


def trim_to_tombstone(request_id: int, uid: int, move: int) -> Parts:
    """After this move the queue is elsewhere: leave only a tombstone. Move 0: it is deleted, so drop that too."""
    return frame(CommandKind.TRIM_STATE, MOVE_HEAD.pack(request_id, uid, move))


def decode_windows(rest: bytes) -> dict[int, int]:
    if len(rest) % U64_PAIR.size:
        raise MalformedCommand
    return dict(U64_PAIR.iter_unpack(rest))


def decode_seal(rest: bytes) -> tuple[int, dict[int, int]]:
    """The target, and the moves of the other queues by uid."""
    if len(rest) % U64_PAIR.size != U64.size:
        raise MalformedCommand
    return U64.unpack_from(rest)[0], dict(U64_PAIR.iter_unpack(rest[U64.size :]))
