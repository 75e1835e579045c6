"""The consumers of links. A delivery's id and sequence name its message to the link's destination, which deduplicates.

Invariants:
- A queue has at most one consumer of a link. A new one ends the one before, whose acks are then ignored.
- A message that may have been sent keeps its name until it is settled: it is reserved for the link's next consumer.
- A name is never used for another message, not even after a restore or a recovery. For that, each channel begins a
  random sequence, and only inherited deliveries keep an older one.
- For an auto-delete queue, a link counts as a consumer until `release_link`, also while it is paused or moves.
"""

from typing import Final

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.effects import Rejection
from node.broker.queues import reservations
from node.broker.queues.commands import UNLIMITED_WINDOW, MalformedCommand
from node.broker.queues.commands.framing import decode_exact, decode_u64_pair
from node.broker.queues.commands.links import (
    ATTACH_LINK_STRUCT,
    FIRST_DELIVERY_ID_MAX,
    Sequences,
    pack_sequences,
    sequence_of,
)
from node.broker.queues.engine import Engine
from node.broker.queues.state.consumer import NO_NODE, Consumer
from node.broker.queues.state.queue import Queue
from node.broker.version import Behaviour

RESERVATION_TIMEOUT_MS: Final = 24 * 3_600_000
"""Messages wait so long for a link that is gone. Then they are ready again, as redelivered."""


def attach_link(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    request_id, session, number, uid, prefetch, priority, link, sequence, first_id = decode_exact(
        ATTACH_LINK_STRUCT, data, body, end
    )
    if engine.version < Behaviour.RELEASE_0_5 or not link or first_id > FIRST_DELIVERY_ID_MAX:
        raise MalformedCommand
    queue = engine.queues.get(uid)
    if queue is None or not queue.kind.HAS_COMPETING_CONSUMERS:  # a link is a plain reader of a stream
        engine.effects.reply(meta, request_id, Rejection.NO_QUEUE)
    elif (meta.origin, number) in engine.consumers.by_key:
        engine.effects.reply(meta, request_id, Rejection.DUPLICATE)
    elif queue.consumers.has_exclusive():
        engine.effects.reply(meta, request_id, Rejection.EXCLUSIVE_USE)
    else:
        key, window = (meta.origin, number), prefetch or UNLIMITED_WINDOW
        consumer = Consumer(key, (meta.origin, session), window, attached=True, priority=priority, link=link)
        if (predecessor := _consumer_of(queue, link)) is not None:
            _replace_predecessor(engine, consumer, predecessor, queue)
        consumer.next_id = max(consumer.next_id, first_id)
        consumer.sequences += ((consumer.next_id, sequence_of(sequence)),)
        engine.dirty.touch(uid)
        engine.consumers.add(consumer, queue)
        engine.effects.reply(meta, request_id, pack_sequences(consumer.sequences))
        for chunk in consumer.chunks.values():
            for first_id, run in chunk:
                engine.effects.deliver(consumer, run, first_id, 0)
        queue.consumers.attach(consumer, engine)
        engine.follow_up(queue)


def release_link(engine: Engine, _meta: ApplyContext, data: bytes, body: int, end: int) -> Steps[None]:
    uid, link = decode_u64_pair(data, body, end)
    queue = engine.queues.get(uid)
    if queue is not None and link and (consumer := _consumer_of(queue, link)) is not None:
        consumer.link = 0
        yield from engine.take_back_most(queue, [consumer], failed=False)
        engine.time_out(consumer, queue)
        may_end = queue.config.auto_delete and engine.version >= Behaviour.RELEASE_1_1
        if not (may_end and engine.auto_delete(queue)):
            engine.changed(queue)


def try_reserve(engine: Engine, consumer: Consumer, queue: Queue, now: int) -> bool:
    """Keep what a detached consumer holds for its link. False: nothing has changed."""
    if not ((consumer.link and consumer.unacked) or engine.awaits_link_reconnect(consumer, queue)):
        return False
    key = (NO_NODE, consumer.sequences[-1][1])
    if key in engine.consumers.by_key:
        return False
    engine.consumers.remove(consumer, queue)
    reservations.reserve_deliveries(engine, consumer, queue, key)
    consumer.timeout_ms, consumer.assigned_at = RESERVATION_TIMEOUT_MS, [(1, now)] if consumer.unacked else []
    queue.note_timeout()
    return True


def _consumer_of(queue: Queue, link: int) -> Consumer | None:
    return next((each for each in queue.consumers.by_key.values() if each.link == link), None)


def _replace_predecessor(engine: Engine, consumer: Consumer, predecessor: Consumer, queue: Queue) -> None:
    if predecessor.attached:
        queue.consumers.detach(predecessor)
        engine.effects.cancel(predecessor)
    consumer.next_id, consumer.sequences = predecessor.next_id, _used_sequences(predecessor)
    reservations.inherit_deliveries(engine, consumer, predecessor, queue)


def _used_sequences(consumer: Consumer) -> Sequences:
    """Those of which it still holds a delivery."""
    sequences, at = consumer.sequences, 0
    used: dict[tuple[int, int], None] = {}
    for chunk in consumer.chunks.values():
        for first_id, _ in chunk:
            while at + 1 < len(sequences) and sequences[at + 1][0] <= first_id:
                at += 1
            used[sequences[at]] = None
    return tuple(used)
