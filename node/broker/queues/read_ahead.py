"""Read-ahead: messages that are assigned to a consumer beyond its prefetch.

They wait on the consumer's node. So an ack releases the next message at once, and no client waits for a Raft round.
That node sets the size of the read-ahead: about as many messages as the client settles in one round.

Such a message was never sent, so it counts as ready. It is recalled when another consumer could have it at once
(`Recall`), or when it has waited for too long. Then it is in the queue as if it had never left.

A message within the window can wait too, if the client has spent its credit on other queues. The node then reports that
the consumer `has_unsent`. Such a message counts as unacked, but it is recalled in the same way, in any kind of queue.

Only a plain FIFO queue reads ahead. With priorities, a more urgent message may still arrive. A length limit counts
ready messages and drops the oldest, so the group must know exactly which they are.
"""

from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import EXPIRES_AT, TRAITS

READ_AHEAD_MAX = 2000
"""The largest read-ahead of one consumer, in messages."""
FAST_CONSUMER_READ_AHEAD = 32
"""A consumer with this read-ahead needs hardly longer for a message than Raft needs for a round."""
SHORT_QUEUE_PER_CONSUMER = 4
"""A queue is short while it has at most so many ready messages for each other consumer."""
EXPIRY_MS_MIN = 1000
"""A message that expires in less time than this stays in its queue. There it expires in time."""
TIMEOUT_MS_MIN = 60_000
"""A consumer with a shorter timeout gets no read-ahead, because the timeout counts from the assignment."""
NEAR_TIMEOUT_MS = 2000
"""This close to its timeout, a consumer returns its read-ahead and gets no more."""


def needs_more_read_ahead(consumer: Consumer) -> bool:
    """Whether a consumer has used all its credit, so that its node should raise the read-ahead."""
    return (
        consumer.unacked >= consumer.window + consumer.read_ahead
        and not 0 < consumer.timeout_ms < TIMEOUT_MS_MIN
    )


def is_near_timeout(consumer: Consumer, now: int) -> bool:
    """Whether a consumer will time out soon. That marks all its messages as redelivered, also the read-ahead."""
    return (
        consumer.timeout_ms > 0 and not consumer.prepared_id and consumer.deadline() <= now + NEAR_TIMEOUT_MS
    )


def is_worthwhile(queue: Queue, count: int) -> bool:
    """Whether to assign read-ahead now, while `count` messages wait.

    In a short queue, a job is better off if it waits for whichever worker is free first. That costs the worker a round,
    which matters only to a fast one.
    """
    if not (queue.consumers.with_read_ahead_credit and queue.is_plain_fifo):
        return False
    if queue.settings.single_active:
        return True
    is_fast = (
        queue.consumers.with_read_ahead_credit[max(queue.consumers.with_read_ahead_credit)][0].read_ahead
        >= FAST_CONSUMER_READ_AHEAD
    )
    return is_fast or count > SHORT_QUEUE_PER_CONSUMER * (queue.consumers.attached_count - 1)


def may_read_ahead(queue: Queue, now: int) -> bool:
    """Whether there is a next message, and it does not expire soon."""
    run = queue.base.next_run()
    return run is not None and not 0 < run[TRAITS][EXPIRES_AT] < now + EXPIRY_MS_MIN
