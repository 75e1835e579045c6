"""The counts as a table."""

from bench.clusters import BASELINE, WARREN
from bench.comparison import Series
from bench.counts.measure import IDLE, RATE, TITLES
from bench.tables import Table, number, with_spread


def counts_table(series: dict[str, Series]) -> Table:
    """`a message` is net of the idle cost; `with idle` is all that happens, divided by the messages."""
    ours, baseline = series[WARREN], series.get(BASELINE)
    if baseline is None:
        header = ["three nodes together", "a message", "with idle", "an idle second"]
        return [header, *[_row(name, ours) for name in TITLES]]
    header = ["three nodes together", "a message", "baseline", "ratio"]
    header += ["with idle", "baseline", "ratio", "an idle second", "baseline"]
    return [header, *[_compared_row(name, ours, baseline) for name in TITLES]]


def _row(name: str, ours: Series) -> list[str]:
    return [
        TITLES[name],
        with_spread(ours, name),
        number(_gross(ours, name)),
        number(ours.median(IDLE + name)),
    ]


def _compared_row(name: str, ours: Series, baseline: Series) -> list[str]:
    gross = _gross(ours, name), _gross(baseline, name)
    return [
        TITLES[name],
        *(with_spread(series, name) for series in (ours, baseline)),
        _ratio(ours.median(name), baseline.median(name)),
        *map(number, gross),
        _ratio(*gross),
        *(number(series.median(IDLE + name)) for series in (ours, baseline)),
    ]


def _gross(series: Series, name: str) -> float | None:
    return Series([{name: run[name] + run[IDLE + name] / RATE} for run in series.runs if name in run]).median(
        name
    )


def _ratio(ours: float | None, baseline: float | None) -> str:
    return number(ours / baseline if ours is not None and baseline else None)
