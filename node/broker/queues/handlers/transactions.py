"""Applies the conditions of a commit; see node/session/channels/commit.py."""

from collections.abc import Iterator

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.effects import Overflowed, Rejection
from node.broker.queues.commands.framing import MalformedCommand, decode_u64
from node.broker.queues.commands.transactions import decode_prepare
from node.broker.queues.engine import Engine
from node.broker.queues.handlers.room import Offer, find_full_queue, read_offers
from node.broker.queues.state.books import Exit
from node.broker.queues.state.runs import count_of
from node.broker.version import Behaviour


class ConditionFailed(Exception):
    """The commands in the next `size_bytes` must not run. As an exception, it costs other commands nothing."""

    def __init__(self, size_bytes: int) -> None:
        super().__init__()
        self._size_bytes = size_bytes

    def skip(self, frames: Iterator[tuple[int, int, int, int]]) -> None:
        left_bytes = self._size_bytes
        while left_bytes > 0 and (frame := next(frames, None)) is not None:
            _, start, _, end = frame
            left_bytes -= end - start


def prepare(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    """A delivery of a deleted queue passes: nobody gets it again, so a failed commit would lose its work."""
    request_id, size_bytes, deliveries = decode_prepare(data, body, end)
    if engine.version < Behaviour.RELEASE_1_1:
        raise MalformedCommand
    held = []
    for uid, number, delivery_id in deliveries:
        found = engine.consumers.by_key.get((meta.origin, number))
        if found is not None and 0 < found[0].first_unacked_id(delivery_id) == delivery_id:
            held.append((*found, delivery_id))
        elif uid in engine.queues or uid in engine.moved_away_uids:
            engine.effects.reply(meta, request_id, Rejection.TAKEN_BACK)
            raise ConditionFailed(size_bytes)
    settled: set[tuple[int, ...]] = set()
    engine.transaction_settles = (end + size_bytes, settled)
    for consumer, queue, delivery_id in held:
        if queue.unique_ids is not None:
            settled.add((queue.uid, *consumer.place_of(delivery_id)))
        if consumer.timeout_ms:
            consumer.prepared_id = delivery_id
            queue.consumers.dirty[consumer.key] = None
            engine.dirty.touch(queue.uid)
    engine.has_refused_messages = False
    engine.effects.reply(meta, request_id)


def unless_refused(
    engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int
) -> Steps[None] | None:
    size_bytes = decode_u64(data, body, end)
    if engine.has_refused_messages and engine.version >= Behaviour.RELEASE_1_1:
        raise ConditionFailed(size_bytes)
    if engine.version >= Behaviour.RELEASE_1_2 and (
        offers := read_offers(engine, data, end, end + size_bytes)
    ):
        return _require_room(engine, meta, data, offers, size_bytes)
    return None


def _require_room(
    engine: Engine, meta: ApplyContext, data: bytes, offers: list[Offer], size_bytes: int
) -> Steps[None]:
    """Refuse all offers unless every queue takes all of its messages. Only a full queue books them."""
    if (full := (yield from find_full_queue(engine, data, offers))) is not None:
        runs = [offer.run(meta.index) for offer in offers if full.uid in offer.uids]
        count = sum(map(count_of, runs))
        full.books.received += count
        full.count_exit(Exit.REFUSED, count, runs)
    elif all(engine.moved_away_uids.isdisjoint(offer.uids) for offer in offers):
        return
    for offer in offers:
        engine.effects.reply_overflowed(meta, offer.request_id, Overflowed(((0, offer.message_count - 1),)))
    engine.has_refused_messages = True
    raise ConditionFailed(size_bytes)
