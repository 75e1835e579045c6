"""Which message of a queue with keys or delivery limits goes next. This module changes nothing that is stored.

The ready messages of a key are, in their order: returned ones, parked ones, and the rest of the lanes. A replay goes
before all of them. With order alone, the next is the oldest whose key is not busy; otherwise see `fair_order`.
"""

from collections.abc import Container
from enum import Enum, auto
from itertools import islice, takewhile
from typing import Final, Protocol

from node.broker.queues.ordering.fair_order import FairOrder
from node.broker.queues.ordering.key_order import KeyBackfill, KeyOrder
from node.broker.queues.ordering.limits import Limits
from node.broker.queues.replay import feeding
from node.broker.queues.replay.replay import Replay
from node.broker.queues.state.history import Extent
from node.broker.queues.state.lane import Lane
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import KEY_SHIFT, LOG_INDEX, PRIORITY, TRAITS, Run, key_of

BUSY_KEYS_MAX: Final = 65_536
"""While so many keys of an ordered queue are busy, no other begins."""
PARKED_KEYS_MAX: Final = 65_536
"""So many keys of a fair queue take turns. The first message of a further one waits, with all behind it."""
LOOK_AHEAD_RUNS: Final = 1024
"""If the keys of so many returned or replayed runs are busy, order makes all behind them wait."""


class OrderingState(Protocol):
    order: KeyOrder
    limits: Limits
    replay: Replay


class Source(Enum):
    REPLAYED = auto()
    RETURNED = auto()
    PARKED = auto()
    NEW = auto()  # it may have to be parked
    TURNS = auto()  # of a fair queue
    HEAD = auto()  # as in a FIFO queue


MessagePlace = tuple[Source, Lane, int]
"""With the index among the lane's returned runs, or the position among the parked ones or in the history."""


def has_dispatch_work(queue: Queue, schedule: OrderingState) -> bool:
    """Whether `dispatch.serve` has something to do."""
    consumers, order = queue.consumers, schedule.order
    if consumers.pending_gets or (consumers.with_credit and next_place(queue, schedule)):
        return True
    return type(order) is FairOrder and lane_to_park(queue, order) is not None


def deliverable_count(queue: Queue, schedule: OrderingState) -> int:
    """How many messages may go now, whatever their keys. It may be negative."""
    order, limits = schedule.order, schedule.limits
    count = limits.allowance(queue.unacked_count)
    if order.is_counting:
        return count
    if order.rekeying is KeyBackfill.PAUSED or limits.key_rate:
        return 0
    if order.is_ordered and (schedule.replay.remaining or any(queue.delayed.retries())):
        return 0
    return min(count, limits.key_unacked_max - queue.unacked_count)


def next_place(queue: Queue, schedule: OrderingState) -> MessagePlace | None:
    order, replay = schedule.order, schedule.replay
    if not (queue.ready_count or replay.remaining) or queue.consumers.pause is not None:
        return None
    if deliverable_count(queue, schedule) <= 0:
        return None
    if not order.is_counting:
        return Source.HEAD, queue.base, 0
    if replay.remaining:
        held = order if type(order) is FairOrder else order.busy
        extents = feeding.next_extents(replay, LOOK_AHEAD_RUNS)
        for extent in extents:
            if order.rekeying and awaits_backfill(queue, extent.run):
                return None
            if extent.run[TRAITS][PRIORITY] >> KEY_SHIFT not in held:
                place = (Source.REPLAYED, queue.base, extent.start)
                return _place_in_replay(queue, schedule, held, extent) if order.is_ordered else place
        if order.is_ordered and len(extents) == LOOK_AHEAD_RUNS:  # any key may have a message further on
            return None
    return (
        _next_fair_place(queue, order) if type(order) is FairOrder else _oldest_free_key_place(queue, order)
    )


def _next_fair_place(queue: Queue, order: FairOrder) -> MessagePlace | None:
    if order.is_ordered and len(order.busy) >= BUSY_KEYS_MAX:
        return None
    if order.has_deliverable_key(queue):
        return Source.TURNS, queue.base, 0
    return (Source.NEW, lane, 0) if (lane := lane_to_park(queue, order)) else None


def _oldest_free_key_place(queue: Queue, order: KeyOrder) -> MessagePlace | None:
    busy = order.busy
    for lane in queue.in_order:
        for skipped, run in enumerate(islice(reversed(lane.returned), LOOK_AHEAD_RUNS)):
            if run[TRAITS][PRIORITY] >> KEY_SHIFT not in busy:
                return Source.RETURNED, lane, len(lane.returned) - 1 - skipped
        if len(lane.returned) > LOOK_AHEAD_RUNS:
            return None
    if (position := order.next_free_parked_position()) >= 0:
        return Source.PARKED, queue.base, position
    for lane in queue.in_order if len(busy) < BUSY_KEYS_MAX else ():
        if lane.ready or lane.packed:
            return (
                None
                if order.rekeying and not next_run_with_known_key(queue, order, lane)
                else (Source.NEW, lane, 0)
            )
    return None


def _place_in_replay(
    queue: Queue, schedule: OrderingState, held: Container[int], extent: Extent
) -> MessagePlace | None:
    """A replayed run is next, unless one of its key was returned that is older, or was replayed before it.

    Returned runs of other keys wait, for the replay may have older ones of theirs, but only while they are few.
    """
    order, replay, run = schedule.order, schedule.replay, extent.run
    # Acks need not be in the order of publishing.
    if order.since.get(key_of(run), 0) >= replay.started_ts:
        for lane in queue.in_order:
            for skipped, key in enumerate(map(key_of, reversed(lane.returned))):
                if key == key_of(run):
                    return Source.RETURNED, lane, len(lane.returned) - 1 - skipped
    for lane in queue.in_order:
        older = list(takewhile(run.__gt__, islice(reversed(lane.returned), LOOK_AHEAD_RUNS)))
        is_full = len(older) == LOOK_AHEAD_RUNS
        for skipped, key in enumerate(map(key_of, older)):
            if key not in held if is_full else key == key_of(run):
                return Source.RETURNED, lane, len(lane.returned) - 1 - skipped
        if is_full:
            return None
    return (Source.REPLAYED, queue.base, extent.start) if len(order.busy) < BUSY_KEYS_MAX else None


def lane_to_park(queue: Queue, order: FairOrder) -> Lane | None:
    """The lane of the next message that has no turn yet, if that can get one."""
    by_key = order.parked.by_key
    for lane in queue.in_order if order.is_counting else ():
        if lane.ready or lane.packed:
            run = next_run_with_known_key(queue, order, lane)
            fits = run and (by_key.room(PARKED_KEYS_MAX, 1) > 0 or by_key.first_of(key_of(run)) >= 0)
            return lane if fits else None
    return None


def next_run_with_known_key(queue: Queue, order: KeyOrder, lane: Lane) -> Run | None:
    """Like `Lane.peek_undelivered`, if the key of that run is known."""
    run = lane.peek_undelivered()
    return None if run and order.rekeying and awaits_backfill(queue, run) else run


def awaits_backfill(queue: Queue, run: Run) -> bool:
    return queue.backfill_pending[0] <= run[LOG_INDEX] <= queue.backfill_pending[1]


def next_refill_ts(queue: Queue, schedule: OrderingState) -> int:
    """When a token comes that a consumer may be waiting for, or buckets can go. 0: never."""
    order, limits, replay = schedule.order, schedule.limits, schedule.replay
    states, refills = limits.buckets.states, []
    if queue.consumers.with_credit and (queue.ready_count or replay.remaining):
        refills = [limits.state]
        if states and limits.state <= limits.now_ns and type(order) is FairOrder:
            extents = feeding.next_extents(replay, LOOK_AHEAD_RUNS) if replay.remaining else []
            refills = [order.next_refill_ns(queue), *[states.get(key_of(each.run), 0) for each in extents]]
    times = [each for each in refills if each > limits.now_ns] + (
        [limits.buckets.next_eviction_ns] if states else []
    )
    return limits.ts_of(min(times)) if times else 0
