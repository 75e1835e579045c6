"""What operators see of the keys of an ordered queue."""

from heapq import nsmallest
from typing import NamedTuple

from node.broker.queues.ordering.key_order import KeyOrder
from node.broker.queues.state.consumer import ConsumerKey
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, Run, key_of, returns_of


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


def summarize_order(order: KeyOrder) -> OrderSummary:
    oldest_ms = min(filter(None, map(order.since.get, order.busy)), default=None)
    return OrderSummary(len(order.busy), order.parked.count, oldest_ms, order.is_rekeying)


def busy_keys(queue: Queue, order: KeyOrder, count: int) -> list[BusyKey]:
    """The `count` keys that have been at their present message for longest."""
    since = order.since
    chosen = dict.fromkeys(nsmallest(count, order.busy.keys() & since.keys(), key=since.__getitem__))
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
