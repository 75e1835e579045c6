"""Counts the messages of each key of a fair queue, for operators. The machine may go on between the steps."""

from collections import Counter
from collections.abc import Iterable, Iterator
from heapq import nlargest
from itertools import chain, islice
from typing import Final, NamedTuple

from cluster.replication.steps import Steps
from node.broker.queues.ordering.kind import order_of
from node.broker.queues.ordering.summary import held_by
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, Run, key_of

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
    parked, unacked = order.parked, Counter[int]()
    if only is None:
        waiting = yield from parked.by_key.count_all()
    else:
        waiting = Counter({only: parked.by_key.count_of(only)})
    returned = yield from _count_by_key(chain(*[lane.returned[:] for lane in queue.in_order]), waiting)
    held = yield from _count_by_key(_held_runs(queue), unacked)
    keys = [only] if only is not None else (yield from _largest_keys(waiting, count))
    if only is None and len(keys) < count:
        keys += [key for key in (yield from _largest_keys(unacked, count)) if key not in waiting]
    for key in keys[:count]:
        if order_of(queue) is not order:
            return
        position = parked.by_key.first_of(key)
        ready = returned.get(key) or (parked.run_at(position) if position >= 0 else None)
        if ready is not None and waiting[key]:
            yield KeyBacklog(ready[:COUNT], waiting[key], unacked[key], held_by(queue, now, key))
        elif key in held:
            yield KeyBacklog(held[key][:COUNT], 0, unacked[key], None)


def _held_runs(queue: Queue) -> Iterator[Run]:
    for consumer in list(queue.consumers.by_key.values()):
        for chunk in list(consumer.chunks.values()):
            yield from [run for _, run in chunk]


def _count_by_key(runs: Iterable[Run], counts: Counter[int]) -> Steps[dict[int, Run]]:
    """Add their messages to `counts`, and return the last run of each key."""
    lasts = {}
    for number, run in enumerate(runs):
        counts[key_of(run)] += run[COUNT]
        lasts[key_of(run)] = run
        if not number % STEP_ITEMS:
            yield
    return lasts


def _largest_keys(counts: Counter[int], count: int) -> Steps[list[int]]:
    largest: list[tuple[int, int]] = []
    pairs = zip(counts.values(), counts, strict=True)
    while more := list(islice(pairs, STEP_ITEMS)):
        largest = nlargest(count, largest + more)
        yield
    return [key for _, key in largest]
