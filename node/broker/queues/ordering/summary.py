"""What operators see of the keys of a queue, and of what holds its messages back."""

from copy import copy
from heapq import nsmallest
from typing import Final, NamedTuple

from node.broker.queues.browse import first_waiting
from node.broker.queues.ordering.key_order import KeyOrder
from node.broker.queues.ordering.kind import KeyedKind, order_of
from node.broker.queues.ordering.limits import NS_PER_MS
from node.broker.queues.state.consumer import ConsumerKey
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, Run, key_of, returns_of

LIMIT_HOLD_REASONS: Final = ("x-delivery-rate", "x-max-unacked", "x-key-delivery-rate", "x-key-max-unacked")
"""The results of `held_by` that someone has asked for, and that more consumers would not change."""


class FairSummary(NamedTuple):
    """`messages_unindexed`: the ready ones that take no turns yet. Their keys are unread, or too many keys wait."""

    messages_unindexed: int = 0
    rekeying: bool = False


class OrderSummary(NamedTuple):
    """`messages_waiting`: the parked ones. `oldest_since_ms`: the lowest `BusyKey.since_ms`."""

    busy_keys: int = 0
    messages_waiting: int = 0
    oldest_since_ms: int | None = None
    rekeying: bool = False


class BusyKey(NamedTuple):
    """A key, by the message that keeps it busy. That has a `holder`, or else a `retry_at_ms`."""

    message: tuple[int, int, int]  # log index, command offset, record
    returns: int
    since_ms: int
    messages_waiting: int
    holder: ConsumerKey | None
    retry_at_ms: int | None


def held_by(queue: Queue, now: int, key: int | None = None) -> str | None:
    """Why the ready messages of a queue, or of one key, do not go now. None: they are about to, or there are none.

    It is one of `LIMIT_HOLD_REASONS`, or x-order-by, paused, no_consumer, no_credit or reading_keys.
    """
    kind, consumers = queue.kind, queue.consumers
    if not isinstance(kind, KeyedKind) or not (queue.ready_count or kind.replay.remaining):
        return None
    if consumers.pause is not None:
        return "paused"
    order, limits = kind.order, kind.limits
    if limits.served_ts and not consumers.with_credit:  # no timer refills the buckets then
        limits = copy(limits)
        limits.now_ns += max(now - limits.served_ts, 0) * NS_PER_MS
    reason = limits.queue_hold_reason(queue.unacked_count)
    lacks_credit = consumers.attached_count and not consumers.with_credit
    if key is None and not (reason or lacks_credit or order.is_rekeying):
        key = _oldest_key(queue)  # if no key may go, the oldest stands for all
    if key is not None and order.is_counting:
        reason = limits.key_hold_reason(key, order.busy.get(key, 0)) or reason
    if reason:
        return "x-order-by" if order.is_ordered and reason == "x-key-max-unacked" else reason
    if not consumers.with_credit:
        return "no_credit" if lacks_credit else "no_consumer"
    if order.is_rekeying:
        return "reading_keys"
    # A key that waits behind too many others is held back by what holds those.
    return held_by(queue, now) if key is not None and key != _oldest_key(queue) else None


def _oldest_key(queue: Queue) -> int | None:
    run = first_waiting(queue)
    return None if run is None else key_of(run)


def summarize_fairness(queue: Queue) -> FairSummary | None:
    if not queue.settings.is_fair or (order := order_of(queue)) is None:
        return None
    if all(not (lane.ready or lane.packed) for lane in queue.in_order):
        return FairSummary(0, order.is_rekeying)
    returned = sum([lane.returned.message_count for lane in queue.in_order])
    return FairSummary(queue.ready_count - order.parked.count - returned, order.is_rekeying)


def summarize_order(order: KeyOrder) -> OrderSummary:
    oldest_ms = min(filter(None, order.busy_since().values()), default=None)
    return OrderSummary(len(order.busy), order.parked.count, oldest_ms, order.is_rekeying)


def busy_keys(queue: Queue, order: KeyOrder, count: int, only: int | None = None) -> list[BusyKey]:
    """The `count` keys that have been at their present message for longest, or `only` one."""
    since = order.busy_since()
    wanted = since.keys() if only is None else since.keys() & {only}
    chosen = dict.fromkeys(nsmallest(count, wanted, key=since.__getitem__))
    found: dict[int, BusyKey] = {}

    def note(run: Run, holder: ConsumerKey | None, retry_at_ms: int | None) -> None:
        key = key_of(run)
        if key in chosen and key not in found:
            found[key] = BusyKey(
                run[:COUNT],
                returns_of(run),
                since[key],
                order.parked.by_key.count_of(key),
                holder,
                retry_at_ms,
            )

    for consumer in queue.consumers.by_key.values():
        for chunk in consumer.chunks.values():
            for _, run in chunk:
                note(run, consumer.key, None)
    for due, run in queue.delayed.retries():
        if len(found) == len(chosen):
            break
        note(run, None, due)
    return sorted(found.values(), key=lambda each: (each.since_ms, each.message))
