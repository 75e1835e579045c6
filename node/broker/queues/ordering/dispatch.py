"""Serves the consumers of a queue with keys or delivery limits, with the messages that `selection` chooses.

With order alone, a message at the head of a lane is parked if its key is busy, so each is passed over only once. A fair
queue parks all that cannot go at once, so it sees a quiet key behind any backlog.
"""

from operator import attrgetter
from typing import Final

from node.broker.effects import GetResult
from node.broker.queues.effect_buffer import EffectBuffer
from node.broker.queues.engine import Engine
from node.broker.queues.fifo import basic_get
from node.broker.queues.ordering import key_order, selection
from node.broker.queues.ordering.key_order import MessagePlace, Source
from node.broker.queues.ordering.selection import OrderingState
from node.broker.queues.replay import feeding
from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.dead_letter_outbox import DeathReason
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, EXPIRES_AT, SIZE, TRAITS, Run, has_expired, key_of

DELIVERY_BUDGET_COST: Final = 4
"""Of the budget of an entry, in which parking a message costs 1."""
_SCANNED_PER_COST: Final = 32
_unacked_of: Final = attrgetter("unacked")


def serve(queue: Queue, schedule: OrderingState, engine: Engine) -> None:
    """Answer the basic.gets that wait, and use the credit of consumers."""
    consumers, order, now, budget = queue.consumers, schedule.order, engine.now, engine.slices_left
    park_max, unpark_max = -(-budget // 2), budget // DELIVERY_BUDGET_COST
    parked = order.begin_serving(queue, park_max, unpark_max, is_replaying=schedule.replay.remaining > 0)
    can_all_go, budget = parked is None, budget - (parked or 0)
    while budget > 0 and (consumers.pending_gets or consumers.with_credit):
        place = selection.next_place(queue, schedule)
        if place is None:
            while consumers.pending_gets:
                _answer_get(queue, None, engine)
            break
        source, lane, _ = place
        if source is Source.NEW and not can_all_go and (count := order.park(queue, lane, budget)):
            budget -= count
            continue
        consumer = None if consumers.pending_gets else _least_loaded(queue)
        count = (
            1
            if consumer is None or order.is_ordered
            else _consumer_batch_size(queue, schedule, consumer, budget)
        )
        budget -= key_order.LOOK_AHEAD_RUNS // _SCANNED_PER_COST if schedule.replay.remaining else 0
        expired: list[Run] = []
        if source is Source.TURNS:
            runs = order.take_round_robin(queue, count, now, expired)
        elif source is Source.HEAD or can_all_go:
            runs = _take_head(queue, schedule, count, now, expired)
        else:
            budget -= min(lane.returned.run_count, key_order.LOOK_AHEAD_RUNS) // _SCANNED_PER_COST
            runs = _take_at(queue, schedule, place, now, expired)
        budget -= DELIVERY_BUDGET_COST * (len(runs) + len(expired))
        if expired:
            queue.dead_letter(expired, DeathReason.EXPIRED, now)
        before = queue.unacked_count
        if runs and consumer is None:
            _answer_get(queue, runs[0], engine)
        elif runs and consumer is not None:
            _assign(queue, consumer, runs, engine.effects)
            budget -= consumers.attached_count // _SCANNED_PER_COST
        if runs and schedule.limits.rate:
            schedule.limits.charge(queue.unacked_count - before)
    engine.slices_left = budget


def _least_loaded(queue: Queue) -> Consumer:
    """In plain rotation, the keys and the unacked messages would gather in the slowest one's prefetch."""
    rotations = queue.consumers.with_credit
    return min(rotations[max(rotations)], key=_unacked_of)


def _consumer_batch_size(queue: Queue, schedule: OrderingState, consumer: Consumer, budget: int) -> int:
    """How many messages a consumer gets in a row. With limits for keys, nobody knows how many more may go."""
    peers, limits = len(queue.consumers.with_credit[consumer.priority]), schedule.limits
    if peers > 1 and limits.has_key_limit:
        return 1
    count = min(queue.ready_count + schedule.replay.remaining, selection.deliverable_count(queue, schedule))
    return min(-(-count // peers), consumer.window - consumer.unacked, -(-budget // DELIVERY_BUDGET_COST))


# --- each of these takes messages and counts them for their keys, or adds them to `expired` ---


def _take_at(
    queue: Queue, schedule: OrderingState, place: MessagePlace, now: int, expired: list[Run]
) -> list[Run]:
    (source, lane, at), order = place, schedule.order
    if source is Source.REPLAYED:
        (run,) = feeding.take_from_history(queue, schedule.replay, {at: 1})
        if order.is_ordered:
            order.since[key_of(run)] = now
    else:
        if source is Source.PARKED:
            run = order.parked.take_at(at)
        else:
            run = (
                lane.take_undelivered(1)
                if source is Source.NEW
                else lane.returned.take_at(lane.returned.position_of(at), 1)
            )
        queue.ready_count -= 1
        queue.ready_bytes -= run[TRAITS][SIZE]
    if run[TRAITS][EXPIRES_AT] and has_expired(run, now):
        expired.append(run)
        return []
    order.delivered([run], now)
    return [run]


def _take_head(queue: Queue, schedule: OrderingState, count: int, now: int, expired: list[Run]) -> list[Run]:
    if schedule.replay.remaining:
        others = queue.ready_count
        feeding.feed(queue, schedule.replay, count)
        count = max(queue.ready_count - others, 1)
    runs: list[Run] = []
    while count and (queue.by_priority or queue.base.returned.run_count):
        # With order, what has come back goes first, whatever priorities the queue has had.
        returned = [lane for lane in queue.in_order if lane.returned.run_count and schedule.order.is_ordered]
        runs.append(queue.take_from(returned[0] if returned else queue.top(), count))
        count -= runs[-1][COUNT]
    runs += queue.take_adjacent(queue.base, count)
    expired += [run for run in runs if run[TRAITS][EXPIRES_AT] and has_expired(run, now)]
    if expired:
        runs = [run for run in runs if not has_expired(run, now)]
    if schedule.order.is_counting:
        schedule.order.delivered(runs, now)
    return runs


def _assign(queue: Queue, consumer: Consumer, runs: list[Run], effects: EffectBuffer) -> None:
    settings, first_id = queue.settings, consumer.hold_all(runs) if runs[1:] else consumer.hold(runs[0])
    queue.unacked_count += consumer.next_id - first_id
    if consumer.timeout_ms:
        consumer.note_assigned(first_id, effects.now)
    if queue.unique_ids is not None:
        queue.hand_out(consumer, runs)
    awaits_acks = bool(
        settings.order_by or settings.unacked_max or settings.key_unacked_max or settings.is_unique
    )
    effects.deliver_all(
        consumer, runs, first_id, attempts_mask=settings.attempts_mask, is_ordered=awaits_acks
    )
    queue.consumers.end_turn(consumer)


def _answer_get(queue: Queue, run: Run | None, engine: Engine) -> None:
    holder = queue.consumers.pending_gets[min(queue.consumers.pending_gets)]
    # Any read-ahead is from before the order was set, and its node asks only when that is used up.
    queue.consumers.drop_read_ahead(holder)
    result = (
        GetResult(basic_get.hold(queue, holder, run, engine.version), queue.waiting_count)
        if run is not None
        else None
    )
    basic_get.answer(queue, holder, result, engine)
