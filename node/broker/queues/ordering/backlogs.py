"""Counts the messages of each key of a fair queue, for operators. The machine may go on between the steps."""

from collections.abc import Iterator
from heapq import nlargest
from itertools import chain, islice
from typing import Final, NamedTuple

from cluster.replication.steps import Steps
from node.broker.queues.ordering.kind import order_of
from node.broker.queues.ordering.summary import held_by
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, Run, key_of
from node.broker.queues.state.sorted_records import ByKey, packed_if_large

STEP_ITEMS: Final = 512


class KeyBacklog(NamedTuple):
    """`message` is the oldest ready one of the key, or else an unacked one: log index, command offset, record."""

    message: tuple[int, int, int]
    waiting: int
    unacked: int
    held_by: str | None


def largest_backlogs(
    queue: Queue, count: int, now: int, only: int | None = None
) -> Iterator[KeyBacklog | None]:
    """The `count` keys with the most ready messages, or `only` one. Yields None wherever the caller may pause."""
    if (order := order_of(queue)) is None or not order.is_counting:
        return
    parked = order.parked
    waiting: ByKey = (
        (yield from parked.by_key.count_all()) if only is None else {only: parked.by_key.count_of(only)}
    )
    waiting = yield from _count_by_key(_returned_runs(queue), waiting)
    unacked = yield from _count_by_key(_held_runs(queue), {})
    keys = [only] if only is not None else (yield from _largest_keys(waiting, count))
    if only is None and len(keys) < count:
        keys += [key for key in (yield from _largest_keys(unacked, count)) if key not in waiting]
    returned = yield from _first_runs(_returned_runs(queue), set(keys))
    held = yield from _first_runs(_held_runs(queue), set(keys))
    for key in keys[:count]:
        if order_of(queue) is not order:
            return
        position = parked.by_key.first_of(key)
        ready = returned.get(key) or (parked.run_at(position) if position >= 0 else None)
        if ready is not None and waiting.get(key):
            yield KeyBacklog(ready[:COUNT], waiting[key], unacked.get(key, 0), held_by(queue, now, key))
        elif key in held and key in unacked:
            yield KeyBacklog(held[key][:COUNT], 0, unacked[key], None)


def _held_runs(queue: Queue) -> Iterator[Run]:
    for consumer in list(queue.consumers.by_key.values()):
        for chunk in list(consumer.chunks.values()):
            yield from [run for _, run in chunk]


def _returned_runs(queue: Queue) -> Iterator[Run]:
    return chain(*[lane.returned.snapshot() for lane in queue.in_order])


def _count_by_key(runs: Iterator[Run], counts: ByKey) -> Steps[ByKey]:
    """Add their messages to `counts`. The keys that are new to it may be very many, and get a table of their own."""
    others: ByKey = {}
    while some := list(islice(runs, STEP_ITEMS)):
        for run in some:
            table = counts if (key := key_of(run)) in counts else others
            table[key] = table.get(key, 0) + run[COUNT]
        others = packed_if_large(others)
        yield
    known = iter(counts.items())
    while items := list(islice(known, STEP_ITEMS)):
        others.update(items)
        yield
    return others


def _first_runs(runs: Iterator[Run], keys: set[int]) -> Steps[dict[int, Run]]:
    firsts: dict[int, Run] = {}
    while len(firsts) < len(keys) and (some := list(islice(runs, STEP_ITEMS))):
        firsts = {key: run for run in reversed(some) if (key := key_of(run)) in keys} | firsts
        yield
    return firsts


def _largest_keys(counts: ByKey, count: int) -> Steps[list[int]]:
    largest: list[tuple[int, int]] = []
    pairs = zip(counts.values(), counts, strict=True)
    while more := list(islice(pairs, STEP_ITEMS)):
        largest = nlargest(count, largest + more)
        yield
    return [key for _, key in largest]
