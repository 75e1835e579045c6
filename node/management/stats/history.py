"""A week of cluster-wide totals, downsampled with age. In memory only: a node without peers loses it on restart."""

from collections import deque
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

STEP_S: Final = 10
"""From one row to the next."""
TIERS: Final = ((1, 360), (6, 360), (60, 1008))
"""Per tier: the steps averaged into one row, and the rows kept (an hour, six hours, a week)."""


class Row(NamedTuple):
    """Args: at_s: seconds since 1970; values: see `totals.COLUMNS`."""

    at_s: float
    values: tuple[float, ...]


class History:
    """Rows from the oldest to the newest."""

    def __init__(self) -> None:
        self._tiers = [deque[Row](maxlen=kept) for _, kept in TIERS]
        self._unmerged_rows: list[list[Row]] = [[] for _ in TIERS]  # until they make a row of their tier
        self._adopted_rows: Sequence[Row] = ()

    def add(self, row: Row) -> None:
        for (steps, _), tier, waiting in zip(TIERS, self._tiers, self._unmerged_rows, strict=True):
            waiting.append(row)
            if len(waiting) == steps:
                tier.append(_mean(waiting))
                waiting.clear()

    def take_over(self, rows: Iterable[Row]) -> None:
        """Adopt a peer's rows for the time before the first local row."""
        self._adopted_rows = sorted(rows)

    def rows(self) -> list[Row]:
        """All rows; the resolution is finest at the end."""
        merged: list[Row] = []
        for tier in (*self._tiers, self._adopted_rows):
            first_s = merged[0].at_s if merged else float("inf")
            merged = [row for row in tier if row.at_s < first_s] + merged
        kept_s = TIERS[-1][0] * TIERS[-1][1] * STEP_S
        return [row for row in merged if row.at_s > merged[-1].at_s - kept_s]


def _mean(rows: Sequence[Row]) -> Row:
    columns = zip(*[row.values for row in rows], strict=True)
    return Row(rows[-1].at_s, tuple([round(sum(column) / len(rows), 2) for column in columns]))
