"""Time series of what one node counts, for the rates and samples of the HTTP API. They are in memory only."""

from bisect import bisect_right
from collections.abc import Collection, Hashable, Iterable, Iterator, Sequence
from struct import Struct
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

LENGTH_COLUMNS: Final = ("messages_ready", "messages_unacknowledged")
PROCESS_COLUMNS: Final = ("mem_used", "fd_used", "sockets_used", "proc_used", "disk_free", "gc_num", "cpu_ms")
COLUMNS: Final[dict[str, tuple[str, ...]]] = {
    "queue": Traffic.kinds,
    "exchange": Traffic.kinds,
    "vhost": Traffic.kinds,
    "node": (*PROCESS_COLUMNS, *Churn.kinds),
    "replicated queue": LENGTH_COLUMNS,
    "replicated vhost": LENGTH_COLUMNS,  # only asked for: the sum of the next kind over all shards
    "shard vhost": LENGTH_COLUMNS,
    "exclusive queue": LENGTH_COLUMNS,
    "exclusive vhost": LENGTH_COLUMNS,
}
"""The values in each kind of series. Each replica has all of a replicated one, and each node its part of the others."""

Key = tuple[str, Hashable]
"""A kind in `COLUMNS`, and the uid or name of what is counted."""
Values = tuple[int, ...]


Series = bytes
"""Points, each a time and its values. These hold until the next point, and those of the first also before it.

It is immutable, so the queues of a fleet, whose numbers go alike, share one.
"""
INTERNED_SERIES_MAX: Final = 256
"""So many of a round's new series are remembered, to be shared."""

_TIME_STRUCT: Final = Struct("q")
_VALUE_STRUCTS: Final = {kind: Struct(f"{len(columns)}q") for kind, columns in COLUMNS.items()}


def _times(kind: str, series: Series) -> Sequence[int]:
    return memoryview(series).cast("q")[:: len(COLUMNS[kind]) + 1]


def _values_at(kind: str, series: Series, at_s: int) -> Values:
    index, values = max(bisect_right(_times(kind, series), at_s) - 1, 0), _VALUE_STRUCTS[kind]
    return values.unpack_from(series, index * (_TIME_STRUCT.size + values.size) + _TIME_STRUCT.size)


def _downsample(kind: str, series: Series, now_s: int, points_max: int) -> Series:
    """Keep the last point of each interval of `RETENTION`, so that the values at its end stay exact."""
    last_in: dict[int, int] = {}  # by the end of the interval; 0: all that is too old
    for index, at_s in enumerate(_times(kind, series)):
        step_s = next((step_s for age_s, step_s in RETENTION if now_s - at_s <= age_s), None)
        last_in[-(-at_s // step_s) * step_s if step_s else 0] = index
    kept, size = sorted({0, *last_in.values()})[-points_max:], _TIME_STRUCT.size + _VALUE_STRUCTS[kind].size
    return b"".join([series[index * size : (index + 1) * size] for index in kept])


class Samples:
    """All series of a node. What has never been anything but zero has none.

    A round of sampling is `begin`, `record` or `repeat` for all that exists, and `end`.

    Attributes:
        capacities: by uid, the moving averages of capacity.py.
    """

    def __init__(self, budget_bytes: int = BUDGET_BYTES) -> None:
        self._budget_bytes = budget_bytes
        self.capacities: dict[int, float] = {}
        self._series: dict[str, dict[Hashable, Series]] = {kind: {} for kind in COLUMNS}
        self._seen_keys: dict[str, list[Hashable]] = {}  # in this round, of the kinds that are not repeated
        # By the former series and the new values.
        self._interned_series: dict[tuple[Series, bytes], Series] = {}
        self._now_s = 0  # of the round that runs
        self._last_two_rounds_s = (0, 0)  # of the last two rounds that have ended

    def begin(self, now_s: int) -> bool:
        """Begin a round, and return whether it follows one. If the clock was set back, all series are dropped."""
        if now_s < self._now_s:
            self._series, self._last_two_rounds_s = {kind: {} for kind in COLUMNS}, (0, 0)
        self._now_s, self._seen_keys, self._interned_series = now_s, {kind: [] for kind in COLUMNS}, {}
        return bool(self._last_two_rounds_s[1])

    def record(self, kind: str, rows: Iterable[tuple[Hashable, Values]], *, is_first: bool = False) -> None:
        """`is_first`: the last round could not see these, as in a replica that has just arrived."""
        table, seen, layout = self._series[kind], self._seen_keys[kind], _VALUE_STRUCTS[kind]
        zeros, size = (0,) * len(COLUMNS[kind]), _TIME_STRUCT.size + layout.size
        share = self._budget_bytes // (sum(map(len, self._series.values())) or 1) // size
        points_max = max(POINTS_MIN, min(POINTS_MAX, share))
        # What the first round finds has not grown from nothing: it was there before the node started.
        last_s = 0 if is_first else self._last_two_rounds_s[1]
        start = _TIME_STRUCT.pack(last_s) + layout.pack(*zeros) if last_s else b""
        for name, values in rows:
            if name in table or values != zeros:
                seen.append(name)
                series, packed = table.get(name, start), layout.pack(*values)
                if not series.endswith(packed) or len(series) > points_max * size:
                    table[name] = self._interned_series.get((series, packed)) or self._append_point(
                        kind, series, packed, points_max
                    )

    def _append_point(self, kind: str, series: Series, packed: bytes, points_max: int) -> Series:
        longer = series if series.endswith(packed) else series + _TIME_STRUCT.pack(self._now_s) + packed
        if len(_times(kind, longer)) > points_max:
            longer = _downsample(kind, longer, self._now_s, max(POINTS_MIN, points_max * 9 // 10))
        if len(self._interned_series) >= INTERNED_SERIES_MAX:
            self._interned_series.clear()
        self._interned_series[series, packed] = longer
        return longer

    def repeat(self, kind: str) -> None:
        """All of this kind are as in the last round."""
        del self._seen_keys[kind]

    def names(self, kind: str) -> Collection[Any]:
        """Of those that have a series. A live view."""
        return self._series[kind].keys()

    def end(self) -> None:
        """Evict the series of all that is gone."""
        for kind, seen in self._seen_keys.items():
            table = self._series[kind]
            for name in table.keys() - seen if len(seen) != len(table) else ():
                del table[name]
        self._seen_keys, self._interned_series = {}, {}
        self._last_two_rounds_s = (self._last_two_rounds_s[1], self._now_s)

    def rates(self, key: Key) -> dict[str, float]:
        """By how much the values have changed in a second, between the last two rounds; only those that have."""
        series, (before_s, last_s) = self._find(key), self._last_two_rounds_s
        if series is None or before_s == last_s or _times(key[0], series)[-1] <= before_s:
            return {}
        changes = _column_deltas(
            key, _values_at(key[0], series, before_s), _values_at(key[0], series, last_s)
        )
        return {name: change / (last_s - before_s) for name, change in changes.items()}

    def growth(self, key: Key, total: int) -> int:
        """By how much the sum of the values, now `total`, has risen in a minute; 0 unless it rose steadily.

        That is from above zero, in both halves of the minute, and without a fall. A queue that comes into use, or holds
        a few messages now and then, does not grow.
        """
        series = self._find(key)
        if series is None:
            return 0
        totals = [
            sum(_values_at(key[0], series, self._last_two_rounds_s[1] - age_s)) for age_s in GROWTH_AGES_S
        ]
        is_steady = 0 < totals[0] < totals[len(totals) // 2] < totals[-1] and totals == sorted(totals)
        return max(total - totals[0], 0) if is_steady else 0

    def changes(self, key: Key, times_s: Sequence[int]) -> Iterator[tuple[int, dict[str, int]]]:
        """The index of each time at which values differ from those before, and by how much. All begin at zero."""
        series = self._find(key)
        if series is None:
            return
        before: Sequence[int] = (0,) * len(COLUMNS[key[0]])
        for index, at_s in enumerate(times_s):
            values = _values_at(key[0], series, at_s)
            if changes := _column_deltas(key, before, values):
                yield index, changes
            before = values

    def _find(self, key: Key) -> Series | None:
        """A later release may ask for a kind that this one lacks."""
        return self._series[key[0]].get(key[1]) if key[0] in self._series else None


def key_of(kind: str, name: Any) -> Key:
    """A key that has come as JSON, which has no tuples."""
    return kind, tuple(name) if isinstance(name, list) else name


def _column_deltas(key: Key, before: Sequence[int], after: Sequence[int]) -> dict[str, int]:
    pairs = zip(COLUMNS[key[0]], before, after, strict=True)
    return {name: new - old for name, old, new in pairs if new != old}
