"""Messages ahead: messages that a consumer is assigned although its client has no room for them yet.

They wait on the node of the consumer. So an ack lets the next message go out at once, and no client waits for a round
between the nodes. The node of the consumer says how many messages may lie ahead: about as many as the client settles
in such a round.

A message ahead was never sent, so it counts as ready. It comes back when another consumer could have it at once
(`Recall`), or when it has lain ahead for too long. Then it is in the queue as if it had never left.

Only a plain FIFO queue reads ahead. With priorities, a more urgent message may still arrive. A length limit counts
ready messages and drops the oldest, so the group must know exactly which they are.
"""

from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import EXPIRES_AT, TRAITS

READ_AHEAD_MAX = 2000
"""The most messages that lie ahead of one consumer."""
FAST_READ_AHEAD = 32
"""A consumer that wants so many messages ahead needs hardly longer for a message than the nodes need for a round."""
SHORT_COUNT = 4
"""A queue is short while it has at most so many ready messages for each other consumer."""
EXPIRY_MS_MIN = 1000
"""A message that expires in less time than this stays in its queue. There it expires in time."""
TIMEOUT_MS_MIN = 60_000
"""Nothing lies ahead of a consumer with a shorter timeout, because the timeout counts from the assignment."""
NEAR_TIMEOUT_MS = 2000
"""When its timeout is at most this far away, a consumer gives back its messages ahead and gets no new ones."""


def needs_more(consumer: Consumer) -> bool:
    """Whether a consumer has all the messages that it may have, so that its node should ask for more ahead."""
    return (
        consumer.unacked >= consumer.window + consumer.read_ahead
        and not 0 < consumer.timeout_ms < TIMEOUT_MS_MIN
    )


def is_near_timeout(consumer: Consumer, now: int) -> bool:
    """Whether a consumer will time out soon. A timeout marks all its messages as redelivered, also those ahead."""
    return consumer.timeout_ms > 0 and consumer.deadline() <= now + NEAR_TIMEOUT_MS


def is_worth_filling(queue: Queue) -> bool:
    """Whether a consumer in `reserve` should get messages ahead now.

    In a short queue, a job is better off if it waits for whichever worker is free first. That costs the worker a round,
    which matters only to a fast one.
    """
    if not (queue.consumers.with_read_ahead_credit and queue.settings.is_plain_line):
        return False
    if queue.settings.single_active:
        return True
    is_fast = (
        queue.consumers.with_read_ahead_credit[max(queue.consumers.with_read_ahead_credit)][0].read_ahead
        >= FAST_READ_AHEAD
    )
    return is_fast or queue.ready_count > SHORT_COUNT * (queue.consumers.attached_count - 1)


def may_read_ahead(queue: Queue, now: int) -> bool:
    """Whether there is a next message, and it does not expire soon."""
    run = queue.base.next_run()
    return run is not None and not 0 < run[TRAITS][EXPIRES_AT] < now + EXPIRY_MS_MIN
