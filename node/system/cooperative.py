"""Lets the clients of a node have their turn while it answers long questions, however many people ask at once.

All that may take long is done in pieces: a piece ends after a certain time, and not after a certain number of things,
because nobody knows how long a thing takes on other machines, or with other contents.
"""

import asyncio
from collections.abc import Callable, Iterable
from functools import partial
from itertools import islice
from time import perf_counter
from typing import Any, Final, TypeVar
from weakref import WeakKeyDictionary

PIECE_S: Final = 0.001
"""A piece of work ends after this time."""
AT_ONCE: Final = 10
"""So many things are worked on before somebody looks at the clock."""

Thing = TypeVar("Thing")
Result = TypeVar("Result")


class _Loop:
    """What the tasks of one event loop share. Args: since_s: the event loop was free then, or later."""

    __slots__ = ("gate", "since_s")

    def __init__(self) -> None:
        self.gate = asyncio.Lock()
        self.since_s = 0.0


_loops: Final[WeakKeyDictionary[asyncio.AbstractEventLoop, _Loop]] = WeakKeyDictionary()


async def map_cooperatively(
    work: Callable[[Thing], Result], things: Iterable[Thing], *, at_once: int = AT_ONCE
) -> list[Result]:
    """The same as `list(map(work, things))`, in pieces.

    Args:
        work: is done with one thing after the other.
        things: an iteration over them must allow that they change meanwhile.
        at_once: so many things are worked on before somebody looks at the clock.
    """
    return await _in_pieces(partial(map, work), things, at_once)


async def filter_cooperatively(is_wanted: Callable[[Thing], bool], things: Iterable[Thing]) -> list[Thing]:
    """The same as `list(filter(is_wanted, things))`, in pieces."""
    return await _in_pieces(partial(filter, is_wanted), things, AT_ONCE)


async def clear_cooperatively(things: list[Any]) -> None:
    """Empty a long list in pieces. Otherwise Python frees at once what nobody else needs, when the list itself goes."""
    while things:
        del things[-AT_ONCE:]
        await yield_if_due()


async def _in_pieces(
    work: Callable[[list[Thing]], Iterable[Result]], things: Iterable[Thing], at_once: int
) -> list[Result]:
    loop = _here()
    results: list[Result] = []
    left = iter(things)
    while some := list(islice(left, at_once)):
        results += work(some)
        if perf_counter() - loop.since_s > PIECE_S:
            await _give_way(loop)
    return results


async def yield_if_due() -> None:
    """End a piece of work if it is time. Called again and again by what takes long, between any two steps."""
    loop = _here()
    if perf_counter() - loop.since_s > PIECE_S:
        await _give_way(loop)


async def yield_to_loop() -> None:
    """End a piece of work."""
    await _give_way(_here())


def _here() -> _Loop:
    running = asyncio.get_running_loop()
    known = _loops.get(running)
    if known is None:
        known = _loops[running] = _Loop()
    return known


async def _give_way(loop: _Loop) -> None:
    """Let everybody else go on. Of all the tasks that wait here, only one comes back in a round of the event loop.

    With `asyncio.sleep(0)` alone, each of them would work in each round, and clients would wait for all of them.
    """
    async with loop.gate:
        await asyncio.sleep(0)
    loop.since_s = perf_counter()
