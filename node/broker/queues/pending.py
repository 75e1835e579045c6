"""Whether a queue has more messages for one of its consumers. A drain of AMQP 1.0 ends when it has none."""

from node.broker.effects import PendingSupply
from node.broker.queues.engine import Engine
from node.broker.queues.state.consumer import Consumer, ConsumerKey
from node.broker.queues.state.queue import Queue


def pending_supply_of(engine: Engine, key: ConsumerKey) -> PendingSupply:
    consumer, queue = engine.consumers.by_key.get(key, (None, None))
    if consumer is None or queue is None or not _has_messages_for(consumer, queue):
        return PendingSupply.NOTHING
    if not (consumer.has_credit or consumer.has_read_ahead_credit):
        return PendingSupply.HELD
    return PendingSupply.COMING if queue.uid in engine.unfinished else queue.kind.pending


def _has_messages_for(consumer: Consumer, queue: Queue) -> bool:
    active = queue.consumers.active
    is_passive = active is not None and active is not consumer and active.attached
    is_served = consumer.attached and not (is_passive or consumer.is_standby)
    return is_served and queue.kind.has_more_for(queue, consumer)
