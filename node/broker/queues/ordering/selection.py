"""Which message of a queue with keys or delivery limits goes next. This module changes nothing that is stored.

The ready messages of a key are, in their order: returned ones, parked ones, and the rest of the lanes. A replay goes
before all of them. Among the ready messages, the queue's `KeyOrder` or `FairOrder` chooses.
"""

from collections.abc import Container
from itertools import islice, takewhile
from typing import Protocol

from node.broker.queues.ordering import key_order
from node.broker.queues.ordering.key_order import KeyBackfill, KeyOrder, MessagePlace, Source, awaits_backfill
from node.broker.queues.ordering.limits import Limits
from node.broker.queues.replay import feeding
from node.broker.queues.replay.replay import Replay
from node.broker.queues.state.history import Extent
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import KEY_SHIFT, PRIORITY, TRAITS, key_of


class OrderingState(Protocol):
    order: KeyOrder
    limits: Limits
    replay: Replay


def has_dispatch_work(queue: Queue, schedule: OrderingState) -> bool:
    """Whether `dispatch.serve` has something to do."""
    consumers, order = queue.consumers, schedule.order
    if consumers.pending_gets or (consumers.with_credit and next_place(queue, schedule)):
        return True
    return order.parks_ahead and order.lane_to_park(queue) is not None


def deliverable_count(queue: Queue, schedule: OrderingState, at_ns: int = 0) -> int:
    """How many messages may go now, or at `at_ns`, whatever their keys. It may be negative."""
    order, limits = schedule.order, schedule.limits
    count = limits.allowance(queue.unacked_count, at_ns)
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
        held, extents = order.held_keys, feeding.next_extents(replay, key_order.LOOK_AHEAD_RUNS)
        for extent in extents:
            if order.rekeying and awaits_backfill(queue, extent.run):
                return None
            if extent.run[TRAITS][PRIORITY] >> KEY_SHIFT not in held:
                place = (Source.REPLAYED, queue.base, extent.start)
                return _place_in_replay(queue, schedule, held, extent) if order.is_ordered else place
        if order.is_ordered and len(extents) == key_order.LOOK_AHEAD_RUNS:
            return None  # any key may have a message further on
    return order.next_place(queue)


def _place_in_replay(
    queue: Queue, schedule: OrderingState, held: Container[int], extent: Extent
) -> MessagePlace | None:
    """A replayed run is next, unless one of its key was returned that is older, or was replayed before it.

    Returned runs of other keys wait, for the replay may have older ones of theirs, but only while they are few.
    """
    order, replay, run = schedule.order, schedule.replay, extent.run
    own_key = run[TRAITS][PRIORITY] >> KEY_SHIFT
    # Acks need not be in the order of publishing.
    if order.since.get(own_key, 0) >= replay.started_ts:
        for lane in queue.in_order:
            for skipped, key in enumerate(map(key_of, lane.returned)):
                if key == own_key:
                    return Source.RETURNED, lane, skipped
    for lane in queue.in_order:
        older = list(takewhile(run.__gt__, islice(lane.returned, key_order.LOOK_AHEAD_RUNS)))
        is_full = len(older) == key_order.LOOK_AHEAD_RUNS
        for skipped, key in enumerate(map(key_of, older)):
            if key not in held if is_full else key == own_key:
                return Source.RETURNED, lane, skipped
        if is_full:
            return None
    return (Source.REPLAYED, queue.base, extent.start) if len(order.busy) < key_order.BUSY_KEYS_MAX else None


def next_refill_ts(queue: Queue, schedule: OrderingState) -> int:
    """When a token comes that a consumer may be waiting for, or buckets can go. 0: never."""
    order, limits, replay = schedule.order, schedule.limits, schedule.replay
    states, refills = limits.buckets.states, []
    if queue.consumers.with_credit and (queue.ready_count or replay.remaining):
        refills = [limits.state]
        if states and limits.state <= limits.now_ns:
            extents = feeding.next_extents(replay, key_order.LOOK_AHEAD_RUNS) if replay.remaining else []
            refills = [order.next_refill_ns(queue), *[states.get(key_of(each.run), 0) for each in extents]]
    times = [each for each in refills if each > limits.now_ns] + (
        [limits.buckets.next_eviction_ns] if states else []
    )
    return limits.ts_of(min(times)) if times else 0


class DeliveryForecast:
    """Which new messages an empty queue would deliver at once.

    It follows `dispatch.serve`, for messages that arrive one by one at the time `now`, while consumers have credit.
    """

    __slots__ = ("_left", "_limits", "_now_ns", "_order", "_taken_by_key")

    def __init__(self, queue: Queue, schedule: OrderingState, now: int) -> None:
        self._order, self._limits = schedule.order, schedule.limits
        self._now_ns = self._limits.now_ns_after(now)
        self._left = deliverable_count(queue, schedule, self._now_ns)
        if self._order.is_ordered:
            self._left = min(self._left, key_order.BUSY_KEYS_MAX - len(self._order.busy))
        self._taken_by_key: dict[int, int] = {}

    def try_count(self, key: int) -> bool:
        """Count the next message as delivered, unless it would be held back."""
        taken = self._taken_by_key.get(key, 0)
        if self._left <= 0 or (self._order.is_counting and taken >= self._allowance_of(key)):
            return False
        self._left -= 1
        self._taken_by_key[key] = taken + 1
        return True

    def _allowance_of(self, key: int) -> int:
        limits = self._limits
        count = limits.key_unacked_max - self._order.busy.get(key, 0)
        if limits.key_rate:
            return min(count, limits.key_rate.available(limits.buckets.states.get(key, 0), self._now_ns))
        return count
