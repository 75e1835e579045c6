"""Cooperative multitasking for long management requests, so that clients are served meanwhile.

Work is cut into time slices, not into a fixed number of items: the cost of an item depends on machine and content.
"""

import asyncio
from collections.abc import Callable, Iterable
from functools import partial
from itertools import islice
from time import perf_counter
from typing import Any, Final, TypeVar
from weakref import WeakKeyDictionary

TIME_SLICE_S: Final = 0.001
BATCH_SIZE: Final = 10
"""Items between two readings of the clock."""

Item = TypeVar("Item")
Result = TypeVar("Result")


class _LoopState:
    """Shared by the tasks of one event loop. `since_s` is when the current time slice began."""

    __slots__ = ("gate", "since_s")

    def __init__(self) -> None:
        self.gate = asyncio.Lock()
        self.since_s = 0.0


_loops: Final[WeakKeyDictionary[asyncio.AbstractEventLoop, _LoopState]] = WeakKeyDictionary()


async def map_cooperatively(
    work: Callable[[Item], Result], items: Iterable[Item], *, at_once: int = BATCH_SIZE
) -> list[Result]:
    """`list(map(work, items))` in time slices. `items` must tolerate changes during the iteration.

    The clock is read after every `at_once` items.
    """
    return await _in_slices(partial(map, work), items, at_once)


async def filter_cooperatively(predicate: Callable[[Item], bool], items: Iterable[Item]) -> list[Item]:
    """`list(filter(predicate, items))` in time slices."""
    return await _in_slices(partial(filter, predicate), items, BATCH_SIZE)


async def clear_cooperatively(items: list[Any]) -> None:
    """Empty a long list in time slices. Dropping the list would free all of its items at once."""
    while items:
        del items[-BATCH_SIZE:]
        await yield_if_due()


async def _in_slices(
    work: Callable[[list[Item]], Iterable[Result]], items: Iterable[Item], at_once: int
) -> list[Result]:
    loop = _loop_state()
    results: list[Result] = []
    remaining = iter(items)
    while batch := list(islice(remaining, at_once)):
        results += work(batch)
        if perf_counter() - loop.since_s > TIME_SLICE_S:
            await _yield(loop)
    return results


async def yield_if_due() -> None:
    """Yield to the event loop if the time slice is used up. Long tasks call this between steps."""
    loop = _loop_state()
    if perf_counter() - loop.since_s > TIME_SLICE_S:
        await _yield(loop)


async def yield_to_loop() -> None:
    await _yield(_loop_state())


def _loop_state() -> _LoopState:
    running = asyncio.get_running_loop()
    state = _loops.get(running)
    if state is None:
        state = _loops[running] = _LoopState()
    return state


async def _yield(loop: _LoopState) -> None:
    """Yield to the event loop. Of all the tasks that wait here, only one resumes in each iteration.

    With `asyncio.sleep(0)` alone, each of them would work in each iteration, and clients would wait for all of them.
    """
    async with loop.gate:
        await asyncio.sleep(0)
    loop.since_s = perf_counter()
