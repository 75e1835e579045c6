"""Serves the consumers of an ordered queue: the next message is the oldest one whose key is not busy.

The ready messages of a key are, in their order: returned ones, parked ones, and the rest of the lanes. A message at the
head of a lane whose key is busy is parked, so each is passed over only once. A replay goes before all of them.
"""

from enum import Enum, auto
from itertools import islice, takewhile
from operator import attrgetter
from typing import Final

from node.broker.effects import GetResult
from node.broker.queues.effect_buffer import EffectBuffer
from node.broker.queues.engine import Engine
from node.broker.queues.fifo import basic_get
from node.broker.queues.ordering.key_order import KeyOrder
from node.broker.queues.replay import feeding
from node.broker.queues.replay.replay import Replay
from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.dead_letter_outbox import DeathReason
from node.broker.queues.state.lane import Lane
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import (
    COUNT,
    EXPIRES_AT,
    FAILURES,
    KEY_SHIFT,
    PRIORITY,
    RETURNS,
    SIZE,
    TRAITS,
    Run,
    key_of,
)

BUSY_KEYS_MAX: Final = 65_536
"""While so many keys of a queue are busy, no other begins."""
LOOK_AHEAD_RUNS: Final = 1024
"""If the keys of so many returned or replayed runs are busy, all behind them wait."""
MESSAGE_COST: Final = 4
"""Of the budget of an entry, in which parking a message costs 1."""
_SCANNED_PER_COST: Final = 32
_unacked: Final = attrgetter("unacked")


class _Source(Enum):
    REPLAYED = auto()
    RETURNED = auto()
    PARKED = auto()
    NEW = auto()  # its key may be busy


_Place = tuple[_Source, Lane, int]
"""With the index among the lane's returned runs, or the position among the parked ones or in the history."""


def is_unfinished(queue: Queue, order: KeyOrder, replay: Replay) -> bool:
    """Whether `serve` has something to do."""
    consumers = queue.consumers
    return bool(consumers.pending_gets or (consumers.with_credit and _next_place(queue, order, replay)))


def serve(queue: Queue, order: KeyOrder, replay: Replay, engine: Engine) -> None:
    """Answer the basic.gets that wait, and use the credit of consumers."""
    consumers, now, budget = queue.consumers, engine.now, engine.slices_left
    while budget > 0 and (consumers.pending_gets or consumers.with_credit):
        place = _next_place(queue, order, replay)
        if place is None:
            while consumers.pending_gets:
                _answer_get(queue, None, engine)
            break
        source, lane, at = place
        if source is _Source.NEW and (count := _park(order, lane, budget)):
            budget -= count
            continue
        budget -= MESSAGE_COST + min(len(lane.returned), LOOK_AHEAD_RUNS) // _SCANNED_PER_COST
        if replay.remaining:
            budget -= LOOK_AHEAD_RUNS // _SCANNED_PER_COST
        if source is _Source.REPLAYED:
            (run,) = feeding.take(queue, replay, {at: 1})
            order.since[key_of(run)] = now
        else:
            if source is _Source.PARKED:
                run = order.parked.take_at(at)
            else:
                run = lane.take_new(1) if source is _Source.NEW else lane.take_returned(at)
            queue.ready_count -= 1
            queue.ready_bytes -= run[TRAITS][SIZE]
        if 0 < run[TRAITS][EXPIRES_AT] < now + (run[RETURNS] > 0):  # as in `Queue.expire`
            queue.dead_letter([run], DeathReason.EXPIRED, now)
            continue
        order.delivered(run, now)
        if consumers.pending_gets:
            _answer_get(queue, run, engine)
        else:
            _assign(queue, run, engine.effects)
            budget -= consumers.attached_count // _SCANNED_PER_COST
    engine.slices_left = budget


def _next_place(queue: Queue, order: KeyOrder, replay: Replay) -> _Place | None:
    if not (queue.ready_count or replay.remaining) or order.is_rekeying or queue.consumers.pause is not None:
        return None
    busy = order.busy
    if replay.remaining:
        extents = feeding.pending(replay, LOOK_AHEAD_RUNS)
        for extent in extents:
            if extent.run[TRAITS][PRIORITY] >> KEY_SHIFT not in busy:
                return _place_in_replay(queue, order, replay, extent.run, extent.start)
        if len(extents) == LOOK_AHEAD_RUNS:  # any key may have a message further on
            return None
    for lane in queue.in_order:
        for skipped, run in enumerate(islice(reversed(lane.returned), LOOK_AHEAD_RUNS)):
            if run[TRAITS][PRIORITY] >> KEY_SHIFT not in busy:
                return _Source.RETURNED, lane, len(lane.returned) - 1 - skipped
        if len(lane.returned) > LOOK_AHEAD_RUNS:
            return None
    if (position := order.next_parked()) >= 0:
        return _Source.PARKED, queue.base, position
    for lane in queue.in_order if len(busy) < BUSY_KEYS_MAX else ():
        if lane.ready or lane.packed:
            return _Source.NEW, lane, 0
    return None


def _place_in_replay(queue: Queue, order: KeyOrder, replay: Replay, run: Run, position: int) -> _Place | None:
    """A replayed run is next, unless one of its key was returned that is older, or was replayed before it.

    Returned runs of other keys wait, for the replay may have older ones of theirs, but only while they are few.
    """
    # Acks need not be in the order of publishing.
    if order.since.get(key_of(run), 0) >= replay.started_ts:
        for lane in queue.in_order:
            for skipped, key in enumerate(map(key_of, reversed(lane.returned))):
                if key == key_of(run):
                    return _Source.RETURNED, lane, len(lane.returned) - 1 - skipped
    for lane in queue.in_order:
        older = list(takewhile(run.__gt__, islice(reversed(lane.returned), LOOK_AHEAD_RUNS)))
        is_full = len(older) == LOOK_AHEAD_RUNS
        for skipped, key in enumerate(map(key_of, older)):
            if key not in order.busy if is_full else key == key_of(run):
                return _Source.RETURNED, lane, len(lane.returned) - 1 - skipped
        if is_full:
            return None
    return (_Source.REPLAYED, queue.base, position) if len(order.busy) < BUSY_KEYS_MAX else None


def _park(order: KeyOrder, lane: Lane, count_max: int) -> int:
    """Park the next messages of a lane for as long as their keys are busy. Returns their number."""
    count = 0
    while count < count_max and (run := lane.next_new()) is not None and key_of(run) in order.busy:
        run = lane.take_new(count_max - count)
        order.parked.append(run)
        count += run[COUNT]
    return count


def _assign(queue: Queue, run: Run, effects: EffectBuffer) -> None:
    """Choose the consumer that holds least. In plain rotation, the keys would gather in the slowest one's prefetch."""
    consumers = queue.consumers
    consumer: Consumer = min(consumers.with_credit[max(consumers.with_credit)], key=_unacked)
    first_id = consumer.hold(run)
    queue.unacked_count += 1
    if consumer.timeout_ms:
        consumer.mark(first_id, effects.now)
    effects.deliver(
        consumer, run, first_id, run[FAILURES] if queue.settings.counts_attempts else 0, is_ordered=True
    )
    consumers.end_turn(consumer)


def _answer_get(queue: Queue, run: Run | None, engine: Engine) -> None:
    holder = queue.consumers.pending_gets[min(queue.consumers.pending_gets)]
    # Any read-ahead is from before the order was set, and its node asks only when that is used up.
    queue.consumers.drop_read_ahead(holder)
    result = GetResult(basic_get.hold(queue, holder, run), queue.waiting_count) if run is not None else None
    basic_get.answer(queue, holder, result, engine)
