"""Which consumer gets which ready messages. The decision follows from state alone, so every replica decides the same.

Consumers with a higher priority come first. Consumers that have the same priority and credit share each run: of n
messages, each of m consumers gets up to ceil(n / m), in turn. If none has credit, a fast consumer may get the message
as read-ahead; see `read_ahead`. bench/micro/queue.py measures this module.
"""

from collections.abc import Callable

from node.broker.queues.read_ahead import may_read_ahead
from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, FAILURES, Run

Assigned = Callable[[Consumer, Run, int, int], None]
"""Called for each assignment with: the consumer, the run, its first delivery id, and the number of failed deliveries
for x-delivery-count."""


def assign(queue: Queue, slices_max: int, now: int, assigned: Assigned, *, allow_read_ahead: bool) -> int:
    """Give ready messages to consumers until one of both runs out. Returns the number of slices given.

    Args:
        queue: if it still has ready messages and consumers with credit afterwards, `slices_max` was reached.
        slices_max: stop after about so many slices. Without it, a long backlog would block the node.
        now: time of the entry. Messages that have expired by then are discarded.
        assigned: called once for each slice, in order.
    """
    slice_count = 0
    with_credit, with_read_ahead_credit = queue.consumers.with_credit, queue.consumers.with_read_ahead_credit
    counts_attempts = queue.settings.counts_attempts
    while queue.ready_count and slice_count < slices_max:
        is_read_ahead = not with_credit
        if is_read_ahead and not (allow_read_ahead and with_read_ahead_credit and may_read_ahead(queue, now)):
            break
        rotations = with_read_ahead_credit if is_read_ahead else with_credit
        priority = next(iter(rotations)) if len(rotations) == 1 else max(rotations)
        rotation = rotations[priority]
        left = queue.next_count()
        share = -(-left // len(rotation))
        while left and rotation:
            consumer = rotation[0]
            credit = consumer.window - consumer.unacked
            if is_read_ahead:
                credit += consumer.read_ahead
            run = queue.take(min(share, left, credit))
            count = run[COUNT]
            left -= count
            queue.unacked_count += count
            first_id = consumer.hold(run)
            if consumer.timeout_ms:
                consumer.mark(first_id, now)
            assigned(consumer, run, first_id, run[FAILURES] if counts_attempts else 0)
            queue.consumers.dirty[consumer.key] = None
            slice_count += 1
            if count < credit:
                rotation.rotate(-1)
            else:
                rotation.popleft()
                if is_read_ahead:
                    consumer.has_read_ahead_credit = False
                else:
                    consumer.has_credit = False
            if is_read_ahead:
                queue.consumers.reading_ahead[consumer.key] = consumer
        if not rotation:
            del rotations[priority]
        if queue.is_timed:
            queue.expire(now, is_served=False)
    return slice_count
