"""What the consumers of a queue can take, for readers outside the machine."""

from typing import NamedTuple

from node.broker.queue_arguments import Settings
from node.broker.queues.state.queue import Queue


class ConsumerSummary(NamedTuple):
    """The attached consumers above a priority.

    Args:
        settled: for each, about how many messages it has settled since it began.
        room: their credit, less the messages that wait.
        has_lower_priority: there are consumers of other priorities, too.
        attached_ever: of any priority.
    """

    settled: dict[tuple[int, int], int]
    windows: int
    room: int
    has_lower_priority: bool
    attached_ever: int
    settings: Settings


def summarize(queue: Queue, priority: int) -> ConsumerSummary:
    everyone = queue.consumers.by_key.values()
    above = [each for each in everyone if each.attached and each.priority > priority]
    return ConsumerSummary(
        settled={each.key: each.next_id - each.unacked for each in above},
        windows=sum([each.window for each in above]),
        room=sum([each.window - each.unacked for each in above if each.has_credit]) - queue.waiting_count,
        has_lower_priority=any(each.priority <= priority for each in everyone),
        attached_ever=queue.consumers.attached_ever,
        settings=queue.settings,
    )
