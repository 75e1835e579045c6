"""A cooperative sort: sorts short runs, then merges them between sampled pivots, yielding after each step."""

from bisect import bisect_left
from collections.abc import Callable
from itertools import chain, compress, repeat
from operator import attrgetter, itemgetter, lt
from typing import Any, Final

from node.system.cooperative import (
    BATCH_SIZE,
    CHEAP_BATCH_SIZE,
    clear_cooperatively,
    map_cooperatively,
    yield_if_due,
)

ROWS_PER_RUN: Final = 1000
"""Rows sorted in one step, which takes less than a millisecond."""
SAMPLE_STRIDE: Final = 32
"""One row in this many is sampled."""
SAMPLES_PER_PIVOT: Final = 16
"""One sample in this many becomes a pivot."""


async def sorted_cooperatively[Row](
    rows: list[Row], key: Callable[[Row], Any], window: slice = slice(None)
) -> list[Row]:
    """Equals `sorted(rows, key=key)[window]`, for a window without a step. Rows outside it cost little."""
    first, last, _ = window.indices(len(rows))
    at_once = CHEAP_BATCH_SIZE if isinstance(key, attrgetter | itemgetter) or key is str else BATCH_SIZE
    if 0 < last <= ROWS_PER_RUN < len(rows):
        return (await _smallest(rows, key, last, at_once))[first:]
    keys = await map_cooperatively(key, rows, at_once=at_once)
    runs = []
    for start in range(0, len(rows), ROWS_PER_RUN):
        # The index breaks ties, which makes the sort stable.
        runs.append(sorted(zip(keys[start : start + ROWS_PER_RUN], range(start, len(rows)))))  # noqa: B905 - to the shorter end
        await yield_if_due()
    pivots = sorted([sample for run in runs for sample in run[::SAMPLE_STRIDE]])[
        SAMPLES_PER_PIVOT::SAMPLES_PER_PIVOT
    ]
    result: list[Row] = []
    done, begins = 0, [0] * len(runs)
    for pivot in (*pivots, None):
        if done >= last:
            break
        ends = [len(run) if pivot is None else bisect_left(run, pivot) for run in runs]
        count = sum(ends) - sum(begins)
        if done + count > first:
            # These rows all follow the previous pivot. Timsort detects the sorted parts and merges them.
            parts = [run[begin:end] for run, begin, end in zip(runs, begins, ends, strict=True)]
            merged = sorted(chain.from_iterable(parts))[max(first - done, 0) : max(last - done, 0)]
            result += [rows[at] for _, at in merged]
        done, begins = done + count, ends
        await yield_if_due()
    await clear_cooperatively(runs, at_once=1)
    await clear_cooperatively(keys)
    return result


async def _smallest[Row](rows: list[Row], key: Callable[[Row], Any], count: int, at_once: int) -> list[Row]:
    """A row that is behind the best so far costs one comparison, and no memory."""
    best: list[tuple[Any, int]] = []
    for start in range(0, len(rows), ROWS_PER_RUN):
        keys = await map_cooperatively(key, rows[start : start + ROWS_PER_RUN], at_once=at_once)
        pairs = zip(keys, range(start, len(rows)), strict=False)
        best += compress(pairs, map(lt, keys, repeat(best[-1][0]))) if best else pairs
        best.sort()
        del best[count:]
    return [rows[at] for _, at in best]
