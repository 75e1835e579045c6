"""Sets, changes or removes the order of a running queue. A backfill gives the older messages their keys."""

from node.broker.queues.ordering.key_order import KeyOrder
from node.broker.queues.state.queue import Queue


def begin(queue: Queue, *, has_messages: bool) -> None:
    """Follow the new settings. Parked messages go back to the front of the queue."""
    if queue.order is not None and queue.order.parked.count:
        lane = next((each for each in queue.in_order if not each.is_empty), queue.base)
        lane.prepend([block.runs for block in queue.order.parked.all_blocks().values()])
    queue.reset_order()
    if queue.order is not None:
        queue.order.is_rekeying = has_messages


def finish(queue: Queue, order: KeyOrder, now: int) -> None:
    """All messages have their keys: those that are out by now make them busy."""
    order.is_rekeying = False
    order.index(queue.outstanding_runs())
    order.since = dict.fromkeys(order.busy, now)
