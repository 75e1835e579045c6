"""Keeps unacked deliveries from one consumer for its successor, under the same delivery ids.

In between they belong to a holder: a detached consumer whose key has the node `NO_NODE`. So no command can settle them,
and no failure of a node requeues them.
"""

from typing import Final

from node.broker.queue_arguments import EXPIRY_MS_MAX
from node.broker.queues.engine import Engine
from node.broker.queues.state.consumer import NO_NODE, Consumer, ConsumerKey
from node.broker.queues.state.queue import Queue

_HELD_BACK_KEY_BASE: Final = 1 << 62
"""The keys of `try_reserve_for_lost_node` begin here, above the uids of stored sessions."""


def try_reserve_for_lost_node(engine: Engine, consumer: Consumer, queue: Queue, now: int) -> bool:
    """Keep what the detached consumer of a lost node holds for x-consumer-disconnected-timeout, without a successor.

    Its client may still be at work, so a single active consumer stays that. False: nothing has changed.
    """
    if consumer.no_ack or not consumer.unacked:
        return False
    node, number = consumer.key
    key = (NO_NODE, _HELD_BACK_KEY_BASE + ((node << 52) + number) % _HELD_BACK_KEY_BASE)
    while key in engine.consumers.by_key:
        key = (NO_NODE, key[1] + 1)
    was_active = queue.consumers.active is consumer
    engine.consumers.remove(consumer, queue)
    reserve_deliveries(engine, consumer, queue, key)
    consumer.request_id = consumer.prepared_id = 0
    wait_ms = min(queue.settings.disconnected_timeout_ms, EXPIRY_MS_MAX)
    if not 0 < consumer.deadline() < now + wait_ms:
        consumer.timeout_ms, consumer.assigned_at = wait_ms, [(1, now)]
    queue.note_timeout()
    if was_active:
        queue.consumers.active = consumer
    return True


def reserve_deliveries(engine: Engine, consumer: Consumer, queue: Queue, key: ConsumerKey) -> None:
    """Turn a removed consumer into the holder."""
    consumer.key = consumer.session = key
    consumer.window = consumer.read_ahead = consumer.purged = 0
    consumer.dirty_chunks = dict.fromkeys(consumer.chunks)
    queue.consumers.add(consumer)
    queue.consumers.dirty[key] = None
    engine.consumers.add(consumer, queue)


def inherit_deliveries(engine: Engine, successor: Consumer, holder: Consumer, queue: Queue) -> None:
    """Give the deliveries of a detached consumer to one that is not attached yet, and remove the former."""
    successor.chunks, successor.unacked = holder.chunks, holder.unacked
    successor.dirty_chunks = dict.fromkeys(holder.chunks)
    engine.consumers.remove(holder, queue)
