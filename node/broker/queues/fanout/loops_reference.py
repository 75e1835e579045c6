"""The loops over the receivers of a fanout. They serve the usual states of a FIFO queue, and leave all others alone.

Replicas may differ in whether they run these or `_loops.pyx`, so both must choose the same queues.
"""

from collections.abc import Callable
from typing import Final

from node.broker.queues.commands.consuming import ACK_STRUCT
from node.broker.queues.engine import Engine
from node.broker.queues.fanout.shares import Share, Shares
from node.broker.queues.fifo.kind import FifoKind
from node.broker.queues.kind import Ranges
from node.broker.queues.state.books import Exit
from node.broker.queues.state.consumer import Consumer, ConsumerKey
from node.broker.queues.state.queue import Queue

FLOW_ACKS_MIN: Final = 16
"""A consumer that is done after fewer acks has no backlog, so back-pressure need not hear of them."""

Settle = Callable[[Engine, ConsumerKey, Ranges], None]


def spread(
    engine: Engine, origin: int, queues: list[Queue], shares: Shares
) -> tuple[dict[int, list[Consumer]], list[Queue]]:
    """Give each queue its share, if that either waits whole or goes whole to one consumer.

    The caller counts the references, makes the effects, and follows up on `shares.overfull`.

    Returns:
        By node the consumers that hold the share now, and the queues that were left unchanged.
    """
    count, published = shares.count, engine.published[origin]
    served: dict[int, list[Consumer]] = {}
    left: list[Queue] = []
    settings, odd_bytes, share = None, 0, None
    for queue in queues:
        books, consumers = queue.books, queue.consumers
        carried = books.odd_bytes if queue.ready_count or queue.stored_bytes or queue.counts_bytes else 0
        if queue.settings is not settings or carried != odd_bytes:
            settings, odd_bytes = queue.settings, carried
            share = shares.find(settings, odd_bytes)
        if share is None or not _can_take(queue, share, count):
            left.append(queue)
            continue
        lane = queue.lane(share.priority) if share.priority else queue.base
        if consumers.with_credit:
            consumer = _assign_to_consumer(queue, share, count)
            lane.head += len(share.runs)
            lane.is_head_taken = True
            served.setdefault(consumer.key[0], []).append(consumer)
            engine.effects.delivered[consumer.key[0]][queue.uid] += count
        else:
            if not _fits(queue, share):
                shares.overfull.append(queue)
            if share.is_expiring and lane.is_empty:  # only the first message of a lane has a timer
                engine.retimed[queue.uid] = None
            lane.tail.extend(share.runs)
            queue.ready_count += count
            queue.ready_bytes += share.size_bytes
        queue.is_timed |= share.is_expiring
        queue.stored_bytes += share.size_bytes
        books.received += count
        books.odd_bytes = share.odd_bytes
        published[queue.uid] += count
        engine.dirty.touched[queue.uid] = None
    return served, left


def _can_take(queue: Queue, share: Share, count: int) -> bool:
    consumers = queue.consumers
    if not _is_plain(queue):
        return False
    if not consumers.with_credit:
        return not consumers.with_read_ahead_credit and (share.may_overfill or _fits(queue, share))
    rotation = consumers.with_credit[max(consumers.with_credit)]
    first = rotation[0]
    is_whole = count <= first.window - first.unacked and (count == 1 or len(rotation) == 1)
    return is_whole and _fits(queue, share) and not (queue.ready_count or first.timeout_ms)


def _fits(queue: Queue, share: Share) -> bool:
    return queue.ready_count <= share.ready_max and queue.ready_bytes <= share.ready_bytes_max


def _is_plain(queue: Queue) -> bool:
    """Whether it is a FIFO queue whose follow-up would only assign and expire ready messages, without ids."""
    kind, consumers = queue.kind, queue.consumers
    return type(kind) is FifoKind and not (
        kind.replay.remaining or queue.unique_ids or consumers.reading_ahead or consumers.pending_gets
    )


def _assign_to_consumer(queue: Queue, share: Share, count: int) -> Consumer:
    consumers = queue.consumers
    rotation = consumers.with_credit[max(consumers.with_credit)]
    consumer = rotation[0]
    for run in share.runs:
        consumer.hold(run)
    queue.unacked_count += count
    consumers.dirty[consumer.key] = None
    if len(rotation) > 1 or consumer.unacked == consumer.window:
        pass_turn(consumers.with_credit, consumer)
    return consumer


def pass_turn(with_credit: dict[int, list[Consumer]], consumer: Consumer) -> None:
    """Move the first consumer of a rotation to its end, or out of it."""
    rotation = with_credit[consumer.priority]
    del rotation[0]
    consumer.has_credit = consumer.unacked < consumer.window
    if consumer.has_credit:
        rotation.append(consumer)
    elif not rotation:
        del with_credit[consumer.priority]


def settle_each(engine: Engine, origin: int, acks: bytes, settle: Settle) -> None:
    """Apply acks in their order. Those that may need a follow-up are left to `settle`."""
    for number, first, last in ACK_STRUCT.iter_unpack(acks):
        if (found := engine.consumers.by_key.get((origin, number))) is None:
            continue
        consumer, queue = found
        has_work = queue.ready_count or queue.keeps_acked or queue.kind.history is not None or queue.gone
        if has_work or not _is_plain(queue) or not consumer.attached or consumer.timeout_ms:
            settle(engine, consumer.key, (first, last))
            continue
        count = release(engine, consumer, queue, (first, last))
        if consumer.unacked or count >= FLOW_ACKS_MIN:
            engine.settled[queue.uid] += count
        if not consumer.has_credit or consumer.read_ahead:
            queue.consumers.serve(consumer)


def release(engine: Engine, consumer: Consumer, queue: Queue, ranges: Ranges) -> int:
    """Dispose of acknowledged deliveries, and return their number."""
    held = consumer.unacked
    runs = engine.release(consumer, queue, ranges)
    queue.count_exit(Exit.AUTO_ACKED if consumer.no_ack else Exit.ACKED, held - consumer.unacked, runs)
    engine.refcounts.release(queue, runs)
    return held - consumer.unacked
