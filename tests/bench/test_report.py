"""Medians, tables and charts."""

import xml.etree.ElementTree as ET

import pytest

from bench import report, svg, tables
from bench.clusters import WARREN
from bench.comparison import Series, in_turns, ratios, topology
from bench.generator import Figures, LoadError
from bench.published.tables import plans
from bench.workload import CLASSIC, QUORUM, Workload
from bench.workloads import FURTHER, HEADLINE, WORKLOADS

RIVAL = "RabbitMQ quorum"


def series(*rates: float, p99_ms: float = 1.0) -> Series:
    return Series([{"rate": rate, "p99_ms": p99_ms} for rate in rates])


def test_median_and_spread_of_the_rounds() -> None:
    one = series(60, 90, 72)
    assert one.median("rate") == 72
    assert one.spread("rate") == pytest.approx(30 / 72)
    assert one.median("p42") is None
    assert Series().spread("rate") is None


def test_table_has_a_row_for_each_broker() -> None:
    table = report.workload_table({"one": {WARREN: series(60, 90, 72), RIVAL: series(10)}})
    assert tables.markdown(table).splitlines() == [
        "| workload | broker | per second | spread | p50 ms | p99 ms | CPU % |",
        "|---|---|---|---|---|---|---|",
        "| 1 KiB messages | Warren | 72.0 | 42 % | - | 1.00 | - |",
        "|  | RabbitMQ quorum | 10.0 | 0 % | - | 1.00 | - |",
    ]


@pytest.mark.parametrize(
    ("rounds", "note"),
    [
        (Series(error="traffic: no route"), "failed: traffic: no route"),
        (Series([{"lost_or_late": 3.0}]), "3 late or lost"),
        (Series([{"share": 1}, {"share": 0.6}, {"share": 1}]), "consumers took only 60 % in one round"),
    ],
)
def test_table_shows_what_a_median_hides(rounds: Series, note: str) -> None:
    assert tables.plain(report.workload_table({"one": {WARREN: rounds}})).endswith(note)


def test_a_failed_round_costs_only_itself() -> None:
    """And the ratios still pair the rounds that ran together."""
    rates = iter([10, None, 30])

    def flaky() -> Figures:
        if (rate := next(rates)) is None:
            raise LoadError("no route")
        return {"rate": rate}

    (ours,) = in_turns({WARREN: flaky}, 3).values()
    assert ours.error == "no route"
    assert ratios(ours, series(1, 2, 3), "rate").values("ratio") == [10, 10]


def test_every_figure_in_which_the_rival_is_ahead_is_bold() -> None:
    """At a fixed rate only latency counts."""
    results = {
        "one": {WARREN: series(100), RIVAL: series(125, p99_ms=0.5)},
        "small": {WARREN: series(100), RIVAL: series(10)},
        "steady": {
            WARREN: Series([{"rate": 1, "p50_ms": 1, "p99_ms": 4}]),
            RIVAL: Series([{"rate": 2, "p50_ms": 2, "p99_ms": 2}]),
        },
    }
    assert [row[1:] for row in report.ratio_table(report.lines(results))[1:]] == [
        ["per second", "100", "125", "**0.80**"],
        ["per second", "100", "10.0", "10.0"],
        ["p50, ms", "1.00", "2.00", "0.50"],
        ["p99, ms", "4.00", "2.00", "**2.00**"],
    ]


@pytest.mark.parametrize(
    ("value", "text"), [(None, "-"), (123456.7, "123,457"), (123.4, "123"), (12.34, "12.3"), (0.1234, "0.12")]
)
def test_figures_have_three_digits(value: float | None, text: str) -> None:
    assert tables.number(value) == text


def test_each_group_of_bars_has_its_own_scale() -> None:
    chart = svg.bars({"rates <1>": {"a": {"x": 1000, "y": 500}, "b & c": {"x": 2, "y": 4}, "d": {}}})
    rects = ET.fromstring(chart).iter("{http://www.w3.org/2000/svg}rect")
    _legend, *bars = [rect for rect in rects if rect.get("x") == str(svg.LEFT)]
    longest = float(svg.WIDTH - svg.LEFT - svg.RIGHT)
    assert [float(bar.get("width", 0)) / longest for bar in bars] == [1, 0.5, 0.5, 1]


def test_workload_names_are_unique_and_the_published_ones_exist() -> None:
    names = [workload.name for workload in WORKLOADS]
    assert len(set(names)) == len(names)
    assert {*plans()["workloads"].only, *HEADLINE, *FURTHER} <= set(names)


def test_each_queue_type_has_its_own_topology() -> None:
    fast = Workload("fast", "", {"queues": 2, "size": 10})
    classic = fast.with_queue_type(CLASSIC)
    assert fast.with_queue_type(QUORUM) is fast
    assert topology(fast.settings, fast.name) == {"name": "bench-fast", "queues": 2}
    assert topology(classic.settings, classic.name) == {
        "name": "bench-fast-classic",
        "kind": CLASSIC,
        "queues": 2,
    }
