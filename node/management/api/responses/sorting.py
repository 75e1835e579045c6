"""Puts long lists in order while the clients of the node go on."""

from bisect import bisect_left
from collections.abc import Callable
from itertools import chain
from typing import Any, Final, TypeVar

from node.system.cooperative import clear_cooperatively, map_cooperatively, yield_if_due

RUN: Final = 1000
"""So many rows are sorted in one go, which takes less than a millisecond."""
STRIDE: Final = 32
"""One of so many rows is looked at to find out where to cut."""
CUT: Final = 16
"""One of so many of these is a place to cut."""
Row = TypeVar("Row")


async def sorted_cooperatively(
    rows: list[Row], key: Callable[[Row], Any], wanted: slice = slice(None)
) -> list[Row]:
    """The same as `sorted(rows, key=key)[wanted]`. Args: wanted: has no step. The other rows cost little."""
    first, last, _ = wanted.indices(len(rows))
    keys = await map_cooperatively(key, rows)
    runs = []
    for start in range(0, len(rows), RUN):
        # The place of a row makes it differ from those with the same key.
        runs.append(sorted(zip(keys[start : start + RUN], range(start, len(rows)))))  # noqa: B905 - to the shorter end
        await yield_if_due()
    cuts = sorted([mark for run in runs for mark in run[::STRIDE]])[CUT::CUT]
    found: list[Row] = []
    done, begins = 0, [0] * len(runs)
    for cut in (*cuts, None):
        if done >= last:
            break
        ends = [len(run) if cut is None else bisect_left(run, cut) for run in runs]
        count = sum(ends) - sum(begins)
        if done < last and done + count > first:
            # All rows here come after those before the last cut. Python finds out that each part is in order.
            parts = [run[begin:end] for run, begin, end in zip(runs, begins, ends, strict=True)]
            some = sorted(chain.from_iterable(parts))[max(first - done, 0) : max(last - done, 0)]
            found += [rows[at] for _, at in some]
        done, begins = done + count, ends
        await yield_if_due()
    await clear_cooperatively(runs)
    await clear_cooperatively(keys)
    return found
