"""Reserves the unacked deliveries of a session for its next connection; see reservations.py."""

from node.broker.effects import StaleIds
from node.broker.queues import reservations
from node.broker.queues.engine import Engine
from node.broker.queues.kind import Ranges
from node.broker.queues.mqtt.commands import QUEUE_PACKET_ID_MAX
from node.broker.queues.mqtt.sessions import Session
from node.broker.queues.state.books import Exit
from node.broker.queues.state.consumer import NO_NODE, Consumer, ConsumerKey
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import attempted
from node.broker.version import Behaviour


def attach(engine: Engine, session: Session, queue: Queue, number: int, window: int) -> None:
    """Attach the owner's consumer, and send it the held deliveries again. The caller follows up on the queue."""
    consumer = Consumer((session.node, number), (session.node, session.connection), window, attached=True)
    consumer.settles_on_send = engine.version >= Behaviour.RELEASE_1_2  # at QoS 0
    consumer.next_id, session.consumer = session.first_new_id, number
    holder = queue.consumers.by_key.get(_reservation_key(session))
    if holder is not None:
        reservations.inherit_deliveries(engine, consumer, holder, queue)
    engine.consumers.add(consumer, queue)
    queue.consumers.attach(consumer, engine)
    engine.dirty.touch(queue.uid)
    for chunk in consumer.chunks.values():
        for first_id, run in chunk:
            engine.effects.deliver(consumer, attempted(run, failed=False), first_id, 0)


def detach(engine: Engine, session: Session, first_unsent: int, now: int) -> Queue | None:
    """Remove the owner's consumer. Returns its queue, on which the caller follows up."""
    indexed = engine.consumers.by_key.get((session.node, session.consumer))
    session.consumer = 0
    if indexed is None:
        return None
    consumer, queue = indexed
    if queue.uid != session.queue_uid or consumer.session != (session.node, session.connection):
        return None  # the consumer has ended, and another one has its id
    if consumer.attached:
        queue.consumers.detach(consumer)
    engine.consumers.remove(consumer, queue)
    if first_unsent:
        # An inherited delivery may have reached the client through an earlier connection.
        _requeue_unsent(consumer, queue, max(first_unsent, session.first_new_id), now)
    session.first_new_id = consumer.next_id
    if consumer.unacked:
        reservations.reserve_deliveries(engine, consumer, queue, _reservation_key(session))
    else:
        session.pinned_qos = None
    queue.used_ts = now
    queue.consumers.activate_next(engine)
    engine.dirty.touch(queue.uid)
    return queue


def mark_ids_stale(engine: Engine, session: Session) -> None:
    """After a rollback, only the deliveries that are assigned already mean to the client what they mean here."""
    consumer, queue = engine.consumers.by_key.get((session.node, session.consumer), (None, None))
    if consumer is not None and queue is not None and queue.uid == session.queue_uid:
        session.first_new_id = consumer.next_id
    first = min(session.first_new_id, session.stale_ids.first) if session.stale_ids else session.first_new_id
    session.stale_ids = StaleIds(first, first + QUEUE_PACKET_ID_MAX)


def clear_stale_ids_on_pubrec(session: Session, consumer: int, ranges: Ranges) -> None:
    """Only a connection that has outlasted a recovery uses a stale id at QoS 2. Its client has no lost delivery.

    The next connection must not free these ids, or the messages that are then in flight would arrive twice.
    """
    stale, last_id = session.stale_ids, max(ranges, default=0)
    # An inherited delivery proves nothing: it may have been withdrawn without a PUBREC.
    if stale and consumer == session.consumer and last_id >= max(stale.first, session.first_new_id):
        session.stale_ids = None


def _requeue_unsent(consumer: Consumer, queue: Queue, first_id: int, now: int) -> None:
    """Return unsent deliveries. Their ids are free again, so reconnects do not use up the packet ids."""
    queue.drop(queue.release(consumer, first_id, consumer.purged), Exit.PURGED)
    queue.undo(queue.release(consumer, first_id, consumer.next_id), now, as_redelivered=False)
    consumer.next_id = min(consumer.next_id, first_id)


def _reservation_key(session: Session) -> ConsumerKey:
    return NO_NODE, session.uid
