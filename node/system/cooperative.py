"""Cooperative multitasking for long management requests, so that clients are served meanwhile.

Work is cut into time slices, not into a fixed number of items: the cost of an item depends on machine and content.
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import islice
from time import perf_counter
from typing import Any, Final
from weakref import WeakKeyDictionary

TIME_SLICE_S: Final = 0.001
BUSY_LOOP_LAG_S: Final = 0.005
BUSY_SHARE: Final = 0.25
SLICE_STRETCH_MAX: Final = 10.0
"""A slice takes a share of the time beyond `BUSY_LOOP_LAG_S` that it has waited.

Else a busy node would never answer.
"""
BATCH_SIZE: Final = 10
"""Items between two readings of the clock."""
CHEAP_BATCH_SIZE: Final = 200
"""The same for items that take less than a microsecond."""


class _TimeSlice:
    """The current time slice, which all tasks share. It lasts `stretch` times `TIME_SLICE_S`."""

    since_s = 0.0
    stretch = 1.0


_time_slice: Final = _TimeSlice()
_yield_locks: Final[WeakKeyDictionary[asyncio.AbstractEventLoop, asyncio.Lock]] = WeakKeyDictionary()


async def map_cooperatively[Item, Result](
    work: Callable[[Item], Result], items: Iterable[Item], *, at_once: int = BATCH_SIZE
) -> list[Result]:
    """`list(map(work, items))` in time slices. `items` must tolerate changes during the iteration.

    The clock is read after every `at_once` items.
    """
    return await _in_slices(partial(map, work), items, at_once)


async def filter_cooperatively[Item](
    predicate: Callable[[Item], bool], items: Iterable[Item], *, at_once: int = BATCH_SIZE
) -> list[Item]:
    """`list(filter(predicate, items))` in time slices."""
    return await _in_slices(partial(filter, predicate), items, at_once)


async def list_cooperatively[Item](items: Iterable[Item]) -> list[Item]:
    """`list(items)` in time slices."""
    return await _in_slices(iter, items, CHEAP_BATCH_SIZE // 4)


async def clear_cooperatively(items: list[Any], *, at_once: int = CHEAP_BATCH_SIZE) -> None:
    """Empty a long list in time slices. Dropping the list would free all of its items at once."""
    while items:
        del items[-at_once:]
        await yield_if_due()


def drain[Item](items: list[Item]) -> Iterator[Item]:
    """Consume a list, so that each item is freed as soon as it has been used."""
    items.reverse()
    while items:
        yield items.pop()


async def _in_slices[Item, Result](
    work: Callable[[list[Item]], Iterable[Result]], items: Iterable[Item], at_once: int
) -> list[Result]:
    results: list[Result] = []
    remaining = iter(items)
    while batch := list(islice(remaining, at_once)):
        results += work(batch)
        if is_yield_due():
            await yield_to_loop()
    return results


async def yield_if_due() -> None:
    """Yield to the event loop if the time slice is used up. Long tasks call this between steps."""
    if is_yield_due():
        await yield_to_loop()


def is_yield_due() -> bool:
    return not 0 <= perf_counter() - _time_slice.since_s <= TIME_SLICE_S * _time_slice.stretch


async def yield_to_loop() -> None:
    """Yield to the event loop. Of all the tasks that wait here, only one resumes in each iteration.

    With `asyncio.sleep(0)` alone, each of them would work in each iteration, and clients would wait for all of them.
    """
    loop = asyncio.get_running_loop()
    async with _yield_locks.get(loop) or _yield_locks.setdefault(loop, asyncio.Lock()):
        paused_s = perf_counter()
        await asyncio.sleep(0)
    _time_slice.since_s = perf_counter()
    share_s = (_time_slice.since_s - paused_s - BUSY_LOOP_LAG_S) * BUSY_SHARE
    _time_slice.stretch = (
        min(share_s / TIME_SLICE_S, SLICE_STRETCH_MAX) if share_s > TIME_SLICE_S > 0 else 1.0
    )
