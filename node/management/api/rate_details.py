"""The `*_details` beside a number: its rate, and its samples if the query asks for a range of time.

As in RabbitMQ, `lengths_age=60&lengths_incr=5` asks for the numbers of messages of the last minute, five seconds apart.
The prefixes "msg_rates" and "node_stats" do the same for counters of messages and for the numbers of a node.
"""

import re
import time
from collections.abc import Iterable, Sequence
from itertools import accumulate
from typing import Any, Final

from node.management.api import errors
from node.management.api.request import ApiRequest
from node.management.stats.cluster import SeriesDeltas
from node.management.stats.message_stats import DELIVERY_COUNTERS
from node.management.stats.queue_reader import Lengths
from node.management.stats.time_series import LENGTH_COLUMNS, SAMPLE_S, Key
from node.units import parse_duration_in

INTERVALS_MAX: Final = 500
"""Age divided by increment. RabbitMQ refuses more."""
SAMPLES_MAX: Final = 50_000
"""Rows of an answer, times the samples of a range. Beyond either bound, a multiple of the increment is used."""
SAMPLING_LAG_S: Final = 1
"""A range ends at least this long ago, because a sampling round takes a moment."""

_SOURCE_SERIES: Final = {
    "messages": LENGTH_COLUMNS,
    "deliver_get": DELIVERY_COUNTERS,
    "publish_in": ("publish",),
}
"""Numbers that are not sampled under their own names."""
_INTEGER: Final = re.compile(r"[-+]?[0-9]{1,18}")


def show_lengths(lengths: Lengths) -> dict[str, Any]:
    """Message counts with their rates of change."""
    ready, unacked, _, ready_rate, unacked_rate, *_ = lengths
    return {
        "messages": ready + unacked,
        "messages_details": {"rate": round(ready_rate + unacked_rate, 2)},
        "messages_ready": ready,
        "messages_ready_details": {"rate": round(ready_rate, 2)},
        "messages_unacknowledged": unacked,
        "messages_unacknowledged_details": {"rate": round(unacked_rate, 2)},
    }


class SampleRange:
    """One range of a request. If the query does not have it, the methods do nothing.

    Args:
        request: raises 400 if its range is empty.
        prefix: of the parameters, such as "lengths".
        ends_ahead: the newest sample is the number as it is now, with the time of the next increment.
    """

    def __init__(self, request: ApiRequest, prefix: str, *, ends_ahead: bool = False) -> None:
        self._stats = request.node.stats
        self._times_s: Sequence[int] = ()
        self._ends_with_live_value = ends_ahead
        self._age_s = self._step_s = 0
        self._series_deltas: SeriesDeltas = {}
        age_s, step_s = [_read_seconds(request.query.get(f"{prefix}_{name}", "")) for name in ("age", "incr")]
        if age_s is None or step_s is None:
            return  # RabbitMQ, too, ignores an incomplete range
        if age_s <= 0 or step_s <= 0:
            raise errors.bad_request(f"Invalid range parameters: age {age_s}, incr {step_s}")
        self._age_s, self._step_s = age_s, step_s

    @property
    def is_wanted(self) -> bool:
        return self._age_s > 0

    async def load(self, keys: Iterable[Key], *, rows: int = 1) -> None:
        """Fetch these series from the nodes, for a response of `rows` rows."""
        if not self._age_s:
            return
        samples_max = max(1, min(INTERVALS_MAX + 1, SAMPLES_MAX // max(1, rows)))
        step_s = self._step_s * (self._age_s // (self._step_s * samples_max) + 1)
        last_s = (int(time.time()) - SAMPLING_LAG_S) // step_s * step_s + (
            step_s if self._ends_with_live_value else 0
        )
        age_s = self._age_s if step_s == self._step_s else self._age_s // step_s * step_s
        self._times_s = range(last_s - age_s, last_s + 1, step_s)
        self._series_deltas = await self._stats.samples(list(keys), self._times_s)

    def add_to(self, shown: dict[str, Any], keys: Iterable[Key]) -> dict[str, Any]:
        """Put the sum of these series into all details of `shown`, and return it."""
        if not self._times_s:
            return shown
        parts = [self._series_deltas[key] for key in keys if key in self._series_deltas]
        for name in [name for name in shown if f"{name}_details" in shown]:
            steps = [0] * len(self._times_s)
            for part in parts:
                for column in _SOURCE_SERIES.get(name, (name,)):
                    for index, change in part.get(column, ()):
                        steps[index] += change
            values = list(accumulate(steps))
            if self._ends_with_live_value:
                values[-1] = shown[name]
            shown[f"{name}_details"] = shown[f"{name}_details"] | self._details(values)
        return shown

    async def fill(self, shown: dict[str, Any], keys: Sequence[Key]) -> dict[str, Any]:
        """`load` and `add_to`, for a single object."""
        await self.load(keys)
        return self.add_to(shown, keys)

    def _details(self, values: list[int]) -> dict[str, Any]:
        times_s = self._times_s
        samples = [
            {"sample": value, "timestamp": at_s * 1000} for value, at_s in zip(values, times_s, strict=True)
        ]
        details: dict[str, Any] = {"samples": samples[::-1]}
        if len(values) > 1:
            details["avg"] = sum(values) / len(values)
            details["avg_rate"] = (values[-1] - values[0]) / (times_s[-1] - times_s[0])
        # An increment that has only begun says too little about a rate, and one between two samples nothing.
        past = values[:-1] if self._ends_with_live_value else values
        if len(past) > 1 and times_s[1] - times_s[0] >= SAMPLE_S:
            details["rate"] = round((past[-1] - past[-2]) / (times_s[1] - times_s[0]), 2)
        return details


def _read_seconds(text: str) -> int | None:
    try:
        seconds = int(text) if _INTEGER.fullmatch(text) else parse_duration_in("s", text)
    except ValueError:
        return None
    return seconds if seconds < 10**18 else None
