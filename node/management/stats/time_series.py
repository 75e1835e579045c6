"""Time series of what one node counts, for the rates and samples of the HTTP API. They are in memory only."""

from array import array
from bisect import bisect_right
from collections.abc import Hashable, Iterator, Sequence
from typing import Any, Final

from node.session.monitoring.counters import Churn, Traffic

SAMPLE_S: Final = 5
"""From one sample to the next."""
RETENTION: Final = ((600, 5), (3600, 60), (28_800, 600), (86_400, 1800))
"""Up to which age samples are kept, and how far apart, in seconds. These are RabbitMQ's for a virtual host."""
POINTS_MAX: Final = 300
"""Of one series: a few more than `RETENTION` leaves, so that it is seldom thinned."""
POINTS_MIN: Final = 3
BUDGET_BYTES: Final = 16 * 1024 * 1024
"""For the points of all series. Each has an equal share, and loses its oldest points beyond it."""

GROWTH_AGES_S: Final = (60, 45, 30, 15, 0)
"""The samples that decide whether a queue grows. With closer ones, every ripple would count as a fall."""

LENGTHS: Final = ("messages_ready", "messages_unacknowledged")
PROCESS: Final = ("mem_used", "fd_used", "sockets_used", "proc_used", "disk_free", "gc_num", "cpu_ms")
COLUMNS: Final[dict[str, tuple[str, ...]]] = {
    "queue": Traffic.kinds,
    "exchange": Traffic.kinds,
    "vhost": Traffic.kinds,
    "node": (*PROCESS, *Churn.kinds),
    "replicated queue": LENGTHS,
    "replicated vhost": LENGTHS,  # only asked for: the sum of the next kind over all shards
    "shard vhost": LENGTHS,
    "exclusive queue": LENGTHS,
    "exclusive vhost": LENGTHS,
}
"""The values in each kind of series. Each replica has all of a replicated one, and each node its part of the others."""

Key = tuple[str, Hashable]
"""A kind in `COLUMNS`, and the uid or name of what is counted."""
Values = tuple[int, ...]


class TimeSeries:
    """Values that hold from their time until the next point. The first point also holds for all time before it."""

    __slots__ = ("_times_s", "_values", "newest", "seen_s")

    def __init__(self, at_s: int, values: Values) -> None:
        self._times_s = array("q", [at_s])
        self._values = array("q", values)
        self.newest = values
        self.seen_s = at_s

    @property
    def size_bytes(self) -> int:
        """Of its points."""
        return (len(self._times_s) + len(self._values)) * self._values.itemsize

    def record(self, at_s: int, values: Values, size_bytes_max: int) -> None:
        """Add a point, unless nothing has changed."""
        self.seen_s = at_s
        if values != self.newest:
            self._times_s.append(at_s)
            self._values.extend(values)
            self.newest = values
        if len(self._times_s) > POINTS_MIN:
            points_max = size_bytes_max * len(self._times_s) // self.size_bytes
            points_max = max(POINTS_MIN, min(POINTS_MAX, points_max))
            if len(self._times_s) > points_max:
                self._thin(at_s, max(POINTS_MIN, points_max * 9 // 10))

    def at(self, at_s: int) -> Sequence[int]:
        return self._point(max(bisect_right(self._times_s, at_s) - 1, 0))

    def _point(self, index: int) -> Sequence[int]:
        width = len(self.newest)
        return self._values[index * width : (index + 1) * width]

    def _thin(self, now_s: int, points_max: int) -> None:
        """Keep the last point of each interval of `RETENTION`, so that the values at its end stay exact."""
        last_in: dict[int, int] = {}  # by the end of the interval; 0: all that is too old
        for index, at_s in enumerate(self._times_s):
            step_s = next((step_s for age_s, step_s in RETENTION if now_s - at_s <= age_s), None)
            last_in[-(-at_s // step_s) * step_s if step_s else 0] = index
        kept = sorted({0, *last_in.values()})[-points_max:]
        self._values = array("q", [value for index in kept for value in self._point(index)])
        self._times_s = array("q", [self._times_s[index] for index in kept])


class Samples:
    """All series of a node. What has never been anything but zero has none.

    A round of sampling is `begin`, `record` for all that exists, and `end`.

    Attributes:
        capacities: by uid, the moving averages of capacity.py.
    """

    def __init__(self, budget_bytes: int = BUDGET_BYTES) -> None:
        self._budget_bytes = budget_bytes
        self.capacities: dict[int, float] = {}
        self._series: dict[Key, TimeSeries] = {}
        self._now_s = 0  # of the round that runs
        self._complete_s = (0, 0)  # of the last two rounds that have ended

    def begin(self, now_s: int) -> None:
        """Begin a round. If the clock was set back, all series are dropped."""
        if now_s < self._now_s:
            self._series, self._complete_s = {}, (0, 0)
        self._now_s = now_s

    def record(self, key: Key, values: Values, *, is_first: bool = False) -> None:
        """`is_first`: the last round could not see this, as in a replica that has just arrived."""
        series = self._series.get(key)
        if series is None:
            if not any(values):
                return
            # What the first round finds has not grown from nothing: it was there before the node started.
            last_s = 0 if is_first else self._complete_s[1]
            series = TimeSeries(last_s, (0,) * len(values)) if last_s else TimeSeries(self._now_s, values)
            self._series[key] = series
        series.record(self._now_s, values, self._budget_bytes // len(self._series))

    def end(self) -> None:
        """Evict the series of all that is gone."""
        for key in [key for key, series in self._series.items() if series.seen_s != self._now_s]:
            del self._series[key]
        self._complete_s = (self._complete_s[1], self._now_s)

    def rates(self, key: Key) -> dict[str, float]:
        """By how much the values have changed in a second, between the last two rounds; only those that have."""
        series, (before_s, last_s) = self._series.get(key), self._complete_s
        if series is None or before_s == last_s:
            return {}
        changes = _changes(key, series.at(before_s), series.at(last_s))
        return {name: change / (last_s - before_s) for name, change in changes.items()}

    def growth(self, key: Key, total: int) -> int:
        """By how much the sum of the values, now `total`, has risen in a minute; 0 unless it rose steadily.

        That is from above zero, in both halves of the minute, and without a fall. A queue that comes into use, or holds
        a few messages now and then, does not grow.
        """
        series = self._series.get(key)
        if series is None:
            return 0
        totals = [sum(series.at(self._complete_s[1] - age_s)) for age_s in GROWTH_AGES_S]
        is_steady = 0 < totals[0] < totals[len(totals) // 2] < totals[-1] and totals == sorted(totals)
        return max(total - totals[0], 0) if is_steady else 0

    def changes(self, key: Key, times_s: Sequence[int]) -> Iterator[tuple[int, dict[str, int]]]:
        """The index of each time at which values differ from those before, and by how much. All begin at zero."""
        series = self._series.get(key)
        if series is None:
            return
        before: Sequence[int] = (0,) * len(series.newest)
        for index, at_s in enumerate(times_s):
            values = series.at(at_s)
            if changes := _changes(key, before, values):
                yield index, changes
            before = values


def key_of(kind: str, name: Any) -> Key:
    """A key that has come as JSON, which has no tuples."""
    return kind, tuple(name) if isinstance(name, list) else name


def _changes(key: Key, before: Sequence[int], after: Sequence[int]) -> dict[str, int]:
    pairs = zip(COLUMNS[key[0]], before, after, strict=True)
    return {name: new - old for name, old, new in pairs if new != old}
