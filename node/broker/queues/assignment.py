"""Which consumer gets which ready messages. The decision follows from state alone, so every replica decides the same.

Consumers with a higher priority come first. Consumers that have the same priority and credit share each run: of n
messages, each of m consumers gets up to ceil(n / m), in turn. If no client has room for a message, the message may lie
ahead of a fast consumer; see `ahead`. bench/micro/queue.py measures this module.
"""

from collections.abc import Callable

from node.broker.queues.read_ahead import may_read_ahead
from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, FAILURES, Run

Assigned = Callable[[Consumer, Run, int, int], None]
"""Called for each assignment with: the consumer, the run, its first delivery id, and the number of failed deliveries
that the consumer is told."""


def assign(queue: Queue, slices_max: int, now: int, assigned: Assigned, *, may_fill: bool) -> int:
    """Give ready messages to consumers until one of both runs out. Returns the number of slices given.

    Args:
        queue: if it still has ready messages and consumers with credit afterwards, `slices_max` was reached.
        slices_max: stop after about so many slices. Without it, a long backlog would block the node.
        now: time of the entry. Messages that have expired by then are discarded.
        assigned: called once for each slice, in order.
        may_fill: messages may lie ahead of consumers.
    """
    given = 0
    service, reserve = queue.consumers.with_credit, queue.consumers.with_read_ahead_credit
    counts_attempts = queue.settings.counts_attempts
    while queue.ready_count and given < slices_max:
        is_ahead = not service
        if is_ahead and not (may_fill and reserve and may_read_ahead(queue, now)):
            break
        lines = reserve if is_ahead else service
        priority = next(iter(lines)) if len(lines) == 1 else max(lines)
        line = lines[priority]
        left = queue.next_count()
        share = -(-left // len(line))
        while left and line:
            consumer = line[0]
            room = consumer.window - consumer.unacked
            if is_ahead:
                room += consumer.read_ahead
            run = queue.take(min(share, left, room))
            count = run[COUNT]
            left -= count
            queue.unacked_count += count
            first_id = consumer.hold(run)
            if consumer.timeout_ms:
                consumer.mark(first_id, now)
            assigned(consumer, run, first_id, run[FAILURES] if counts_attempts else 0)
            queue.consumers.dirty[consumer.key] = None
            given += 1
            if count < room:
                line.rotate(-1)
            else:
                line.popleft()
                if is_ahead:
                    consumer.has_read_ahead_credit = False
                else:
                    consumer.has_credit = False
            if is_ahead:
                queue.consumers.reading_ahead[consumer.key] = consumer
        if not line:
            del lines[priority]
        if queue.is_timed:
            queue.expire(now, is_served=False)
    return given
