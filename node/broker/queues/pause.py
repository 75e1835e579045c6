"""The consumers of a queue can be paused. Then no client gets messages of the queue, until somebody lets them go on.

The consumers stay attached, and keep the messages that they hold. A paused queue has none of them in `service` or
`reserve`, so nothing is assigned to them. The nodes of the consumers give back what they have not sent yet.
"""

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from node.broker.queues.state.queue import Queue


class Pause(NamedTuple):
    """Why nobody gets messages of a queue.

    Args:
        ts: when it was paused, in ms since 1970.
        by: the name of the user who has done it, in UTF-8. The last character may be cut.
    """

    ts: int
    by: bytes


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
