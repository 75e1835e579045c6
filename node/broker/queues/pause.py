"""The consumers of a queue can be paused. Then no client gets messages of the queue, until somebody lets them go on.

The consumers stay attached, and keep the messages that they hold. A paused queue has none of them in `service` or
`reserve`, so nothing is assigned to them. The nodes of the consumers give back what they have not sent yet.
"""

import struct
from typing import TYPE_CHECKING, Final, NamedTuple

from node.broker.queues.commands import HEAD, CommandKind, MalformedCommand, Parts

if TYPE_CHECKING:
    from node.broker.queues.state.queue import Queue

_PAUSE: Final = struct.Struct(">QQB")
BY_BYTES_MAX: Final = 255
"""A longer name of a user is cut."""


class Pause(NamedTuple):
    """Why nobody gets messages of a queue.

    Args:
        ts: when it was paused, in ms since 1970.
        by: the name of the user who has done it, in UTF-8. The last character may be cut.
    """

    ts: int
    by: bytes


def pause_queue(request_id: int, uid: int, *, is_paused: bool, by: str) -> Parts:
    """Pause the consumers of a queue, or let them go on. Reply: None, or NO_QUEUE. Only for `Behaviour.RELEASE_0_3`.

    If the queue is paused already, nothing changes, and the first user is remembered.

    Args:
        ticket, uid: as in all commands.
        is_paused: False: the consumers go on.
        by: the user who wants it.
    """
    body = _PAUSE.pack(request_id, uid, is_paused) + by.encode(errors="replace")[:BY_BYTES_MAX]
    return (HEAD.pack(CommandKind.PAUSE, len(body)) + body,)


def decode_pause(data: bytes, body: int, end: int) -> tuple[int, int, bool, bytes]:
    """Return (ticket, uid, is_paused, by)."""
    start = body + _PAUSE.size
    if not start <= end <= start + BY_BYTES_MAX:
        raise MalformedCommand
    request_id, uid, is_paused = _PAUSE.unpack_from(data, body)
    return request_id, uid, bool(is_paused), data[start:end]


def pause(queue: "Queue", now: int, by: bytes) -> None:
    """Assign no more messages of a queue."""
    queue.pause = Pause(now, by)
    for consumer in queue.consumers.values():
        queue.leave_line(consumer)


def resume(queue: "Queue") -> None:
    """Serve the consumers again, the oldest first."""
    queue.pause = None
    for consumer in sorted(queue.consumers.values(), key=lambda each: each.number):
        queue.serve(consumer)
