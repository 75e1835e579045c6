"""Keeps unacked deliveries from one consumer for its successor, under the same delivery ids.

In between they belong to a holder: a detached consumer whose key has the node `NO_NODE`. So no command can settle them,
and no failure of a node requeues them.
"""

from typing import Final

from node.broker.queues.engine import Engine
from node.broker.queues.state.consumer import Consumer, ConsumerKey
from node.broker.queues.state.queue import Queue

NO_NODE: Final = 0


def reserve(engine: Engine, consumer: Consumer, queue: Queue, key: ConsumerKey) -> None:
    """Turn a removed consumer into the holder."""
    consumer.key = consumer.session = key
    consumer.window = consumer.read_ahead = consumer.purged = 0
    consumer.dirty_chunks = dict.fromkeys(consumer.chunks)
    queue.consumers.add(consumer)
    queue.consumers.dirty[key] = None
    engine.consumers.add(consumer, queue)


def inherit(engine: Engine, successor: Consumer, holder: Consumer, queue: Queue) -> None:
    """Give the deliveries of a detached consumer to one that is not attached yet, and remove the former."""
    successor.chunks, successor.unacked = holder.chunks, holder.unacked
    successor.dirty_chunks = dict.fromkeys(holder.chunks)
    engine.consumers.remove(holder, queue)
