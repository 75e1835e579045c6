"""Medians, tables, charts and the published page."""

import json
import shutil
import xml.etree.ElementTree as ET
from pathlib import Path

import pytest

from bench import machine, page, report, svg, tables
from bench.clusters import WARREN
from bench.comparison import Results, Series, topology
from bench.growth import GROWTH, Row
from bench.workload import CLASSIC, QUORUM, Plan, Workload
from bench.workloads import PUBLISHED, WORKLOADS

RIVAL = "RabbitMQ quorum"


def series(*rates: float, p99_ms: float = 1.0) -> Series:
    return Series([{"rate": rate, "p99_ms": p99_ms} for rate in rates])


def document(results: Results, growth: report.Growth) -> report.Document:
    """A run, after a round trip through JSON."""
    run = report.as_json({**machine.describe(), "rabbitmq": "4.2.0"}, Plan(), results, growth, {})
    loaded: report.Document = json.loads(json.dumps(run))
    return loaded


@pytest.fixture
def docs(tmp_path: Path) -> Path:
    (tmp_path / "performance").mkdir()
    shutil.copy(page.DOCS / page.PAGE, tmp_path)
    return tmp_path


def test_median_and_spread_of_the_rounds() -> None:
    one = series(60, 90, 72)
    assert one.median("rate") == 72
    assert one.spread("rate") == pytest.approx(30 / 72)
    assert one.median("p42") is None
    assert Series().spread("rate") is None


def test_table_has_a_row_for_each_broker() -> None:
    table = report.workload_table({"one": {WARREN: series(60, 90, 72), RIVAL: series(10)}})
    assert tables.markdown(table).splitlines() == [
        "| workload | broker | per second | spread | p50 ms | p99 ms |",
        "|---|---|---|---|---|---|",
        "| 1 KiB messages | Warren | 72.0 | 42 % | - | 1.00 |",
        "|  | RabbitMQ quorum | 10.0 | 0 % | - | 1.00 |",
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


def test_every_figure_in_which_the_rival_is_ahead_is_listed() -> None:
    """At a fixed rate only latency counts."""
    results = {
        "one": {WARREN: series(100, 100, 130), RIVAL: series(120, 120, 120, p99_ms=2)},
        "small": {WARREN: series(100), RIVAL: series(10), "failed": Series(error="no route")},
        "steady": {WARREN: series(2000), RIVAL: series(2001, p99_ms=0.75)},
    }
    assert report.rival_leads(results) == [
        "- RabbitMQ quorum, 1 KiB messages: rate 20 % higher (ahead in 2 of 3 rounds).",
        "- RabbitMQ quorum, a steady 2,000 messages a second: p99 25 % lower (ahead in 1 of 1 rounds).",
    ]


def test_page_keeps_nothing_of_the_previous_run(docs: Path) -> None:
    page.write_page(
        {"workloads": document({"16k": {WARREN: series(7777)}}, {"idle": [Row("CPU", 8888)]})}, docs
    )
    first = (docs / page.PAGE).read_text()
    page.write_page({"workloads": document({"one": {WARREN: series(9999)}}, {})}, docs)
    second = (docs / page.PAGE).read_text()
    assert "7,777" in first and "8,888" in first
    assert "7,777" not in second and "8,888" not in second
    assert "9,999" in second and "RabbitMQ 4.2.0" in second
    assert second.rpartition(page.END)[2] == first.rpartition(page.END)[2] != ""


def test_page_shows_the_parts_of_one_commit_only() -> None:
    def run(part: str, commit: str) -> report.Document:
        return {"part": part, "machine": {"commit": commit}}

    published = page.with_part({"workloads": run("workloads", "abc")}, run("mqtt", "abc"))
    assert list(published) == ["workloads", "mqtt"]
    assert list(page.with_part(published, run("counts", "def"))) == ["counts"]


def test_page_shows_the_published_run(docs: Path) -> None:
    page.write_page(page.load_published(), docs)
    for name in (page.PAGE, page.CHART):
        assert (docs / name).read_text() == (page.DOCS / name).read_text(), name


@pytest.mark.parametrize(
    ("value", "text"), [(None, "-"), (123456.7, "123,457"), (123.4, "123"), (12.34, "12.3"), (0.1234, "0.12")]
)
def test_figures_have_three_digits(value: float | None, text: str) -> None:
    assert tables.number(value) == text


def test_each_group_of_bars_has_its_own_scale() -> None:
    chart = svg.bars("rates <1>", ["a", "b & c", "d"], {"x": [1000, 2, None], "y": [500, 4, None]})
    rects = ET.fromstring(chart).iter("{http://www.w3.org/2000/svg}rect")
    _legend, *bars = [rect for rect in rects if rect.get("x") == str(svg.LEFT)]
    longest = float(svg.WIDTH - svg.LEFT - svg.RIGHT)
    assert [float(bar.get("width", 0)) / longest for bar in bars] == [1, 0.5, 0.5, 1]


def test_workload_names_are_unique_and_the_published_ones_exist() -> None:
    names = [workload.name for workload in WORKLOADS] + list(GROWTH)
    assert len(set(names)) == len(names)
    assert set(page.CHARTED) <= set(PUBLISHED) <= set(names)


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
