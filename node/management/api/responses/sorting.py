"""A cooperative sort: sorts short runs, then merges them between sampled pivots, yielding after each step."""

from bisect import bisect_left
from collections.abc import Callable
from itertools import chain
from typing import Any, Final, TypeVar

from node.system.cooperative import clear_cooperatively, map_cooperatively, yield_if_due

RUN: Final = 1000
"""Rows sorted in one step, which takes less than a millisecond."""
STRIDE: Final = 32
"""One row in this many is sampled."""
SAMPLES_PER_PIVOT: Final = 16
"""One sample in this many becomes a pivot."""
Row = TypeVar("Row")


async def sorted_cooperatively(
    rows: list[Row], key: Callable[[Row], Any], window: slice = slice(None)
) -> list[Row]:
    """Equals `sorted(rows, key=key)[window]`, for a window without a step. Rows outside it cost little."""
    first, last, _ = window.indices(len(rows))
    keys = await map_cooperatively(key, rows)
    runs = []
    for start in range(0, len(rows), RUN):
        # The index breaks ties, which makes the sort stable.
        runs.append(sorted(zip(keys[start : start + RUN], range(start, len(rows)))))  # noqa: B905 - to the shorter end
        await yield_if_due()
    pivots = sorted([sample for run in runs for sample in run[::STRIDE]])[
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
