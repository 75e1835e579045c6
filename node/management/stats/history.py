"""What went on in the cluster in the last days, in a few numbers. It is in memory: a node without peers loses it."""

from collections import deque
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

STEP_S: Final = 10
"""From one row to the next."""
TIERS: Final = ((1, 360), (6, 360), (60, 1008))
"""Older rows are means of so many steps. So many of them are kept: for an hour, for six, and for a week."""


class Row(NamedTuple):
    """Args: at_s: seconds since 1970; values: see `totals.COLUMNS`."""

    at_s: float
    values: tuple[float, ...]


class History:
    """Rows from the oldest to the newest. None is as old as the last one that was added."""

    def __init__(self) -> None:
        self._tiers = [deque[Row](maxlen=kept) for _, kept in TIERS]
        self._waiting: list[list[Row]] = [[] for _ in TIERS]  # until they make a row of their tier
        self._before: Sequence[Row] = ()

    def add(self, row: Row) -> None:
        """Note what goes on now."""
        for (steps, _), tier, waiting in zip(TIERS, self._tiers, self._waiting, strict=True):
            waiting.append(row)
            if len(waiting) == steps:
                tier.append(_mean(waiting))
                waiting.clear()

    def take_over(self, rows: Iterable[Row]) -> None:
        """Add the rows of another node that are older than the first row here."""
        self._before = sorted(rows)

    def rows(self) -> list[Row]:
        """All rows. The distance between them is smaller towards the end."""
        found: list[Row] = []
        for tier in (*self._tiers, self._before):
            first_s = found[0].at_s if found else float("inf")
            found = [row for row in tier if row.at_s < first_s] + found
        kept_s = TIERS[-1][0] * TIERS[-1][1] * STEP_S
        return [row for row in found if row.at_s > found[-1].at_s - kept_s]


def _mean(rows: Sequence[Row]) -> Row:
    columns = zip(*[row.values for row in rows], strict=True)
    return Row(rows[-1].at_s, tuple([round(sum(column) / len(rows), 2) for column in columns]))
