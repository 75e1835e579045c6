"""Keeps a shared subscription's deliveries at QoS 2 with the member that has got them (MQTT 5, 4.8.2)."""

from cluster.replication.state_machine import ApplyContext
from node.broker.queues.commands.consuming import range_pairs
from node.broker.queues.handlers.consuming import serve_or_remove
from node.broker.queues.mqtt import commands
from node.broker.queues.mqtt.state import MqttState
from node.broker.queues.state.consumer import HELD_SHIFT, Consumer, HeldRun
from node.broker.queues.state.dead_letter_outbox import DeathReason
from node.broker.queues.state.runs import COUNT, as_last_attempt, first_part, last_part
from node.broker.version import Behaviour


def hand_over_to_member(state: MqttState, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    target, number, ranges = commands.decode_move_to_member(data, body, end)
    engine = state.engine
    indexed = engine.consumers.by_key.get((meta.origin, number))
    if indexed is None:
        return
    consumer, queue = indexed
    if target:
        queue.send(engine.release(consumer, queue, ranges), DeathReason.HANDED_OVER, target, meta.ts)
        serve_or_remove(engine, consumer, queue)
        engine.follow_up(queue)
    elif engine.version >= Behaviour.RELEASE_1_2 and queue.kind.HAS_COMPETING_CONSUMERS:
        for first, last in range_pairs(ranges):
            _mark_last_attempts(consumer, first, last)
        queue.consumers.dirty[consumer.key] = None
        engine.dirty.touch(queue.uid)


def _mark_last_attempts(consumer: Consumer, first: int, last: int) -> None:
    for number, chunk in consumer.chunks.items():
        if first >> HELD_SHIFT <= number <= last >> HELD_SHIFT:
            chunk[:] = [part for held in chunk for part in _marked_parts(held, first, last)]
            consumer.dirty_chunks[number] = None


def _marked_parts(held: HeldRun, first: int, last: int) -> list[HeldRun]:
    """Cut a run at both ends of the ids `first..last`, and mark the part between them."""
    first_id, run = held
    start, stop = max(first - first_id, 0), min(last + 1 - first_id, run[COUNT])
    if start >= stop:
        return [held]
    parts = [
        (first_id, first_part(run, start)),
        (first_id + start, as_last_attempt(last_part(first_part(run, stop), start))),
        (first_id + stop, last_part(run, stop)),
    ]
    return [each for each in parts if each[1][COUNT]]
