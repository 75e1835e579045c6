"""Medians, ratios, verdicts, and what is written of them."""

import json
import shutil
import xml.etree.ElementTree as ET
from pathlib import Path

import pytest

from bench import report, svg
from bench.comparison import Results, Series, topology, verdicts
from bench.growth import GROWTH, Row
from bench.workload import CLASSIC, ITSELF, QUORUM, Plan, Target, Workload, at_least, at_most
from bench.workloads import WORKLOADS

FAST = Workload("fast", "a fast one", {"queues": 2, "size": 10}, (at_least(6), at_most(0.5, "p99_ms")))
FAR = Workload("far", "from afar", {}, (Target("rate", 0.7, beside="fast"),))


def series(*rates: float, p99_ms: float = 1.0) -> Series:
    return Series([{"rate": rate, "p99_ms": p99_ms} for rate in rates])


RESULTS: Results = {
    "fast": {"warren": series(60, 90, 72), "rabbitmq": series(10, 10, 12, p99_ms=4.0)},
    "far": {"warren": series(30, 54, 36), "rabbitmq": Series(error="traffic: no route")},
    "fast beside far": {"warren": series(60, 90, 72)},
}


def test_the_middle_and_the_spread_of_the_rounds() -> None:
    one = series(60, 90, 72)
    assert one.median("rate") == 72
    assert one.spread("rate") == pytest.approx(30 / 72)
    assert one.median("p42") is None
    assert Series().spread("rate") is None


def test_ratios_are_taken_round_by_round() -> None:
    rate, p99 = verdicts(FAST, RESULTS)
    assert (rate.ratio, rate.low, rate.high, rate.is_met) == (6, 6, 9, True)
    assert (p99.ratio, p99.is_met) == (0.25, True)


def test_a_target_may_be_another_workload_here() -> None:
    (verdict,) = verdicts(FAR, RESULTS)
    assert verdict.ratio == pytest.approx(0.5)
    assert not verdict.is_met


def test_without_another_cluster_there_is_no_ratio() -> None:
    assert verdicts(FAST, {"fast": {"warren": series(60)}}) == []


def test_each_kind_of_queue_of_the_other_cluster_has_its_own_target() -> None:
    both = Workload("both", "", {}, (at_least(2, beside=CLASSIC), at_least(4)), kinds=(QUORUM, CLASSIC))
    results = {"both": {"warren": series(60), "rabbitmq": series(10), "rabbitmq classic": series(20)}}
    assert [verdict.ratio for verdict in verdicts(both, results)] == [3, 6]
    assert [row[1] for row in report.rows([both], results)[1:]] == ["warren", "rabbitmq", "rabbitmq classic"]


def test_a_figure_may_have_a_bound_of_its_own() -> None:
    alone = Workload("alone", "", {}, (at_least(0.98, "share", ITSELF),))
    (verdict,) = verdicts(alone, {"alone": {"warren": Series([{"share": 0.99}, {"share": 0.5}])}})
    assert (verdict.ratio, verdict.low, verdict.is_met) == (0.745, 0.5, False)


def test_the_table_names_what_was_missed_and_what_failed() -> None:
    table = report.rows([FAST, FAR], RESULTS)
    assert len({len(row) for row in table}) == 1
    assert [row[0] for row in table] == ["workload", "a fast one", "", "from afar", ""]
    assert table[1][-1].startswith("rate 6.00x (6.00 to 9.00), >= 6: met; p99 0.25x")
    assert "0.50x" in table[3][-1] and "MISSED" in table[3][-1]
    assert "failed: traffic: no route" in table[4]
    assert report.plain(table).count("\n") == 4
    assert report.markdown(table).splitlines()[1] == "|" + "---|" * len(table[0])


def test_messages_that_did_not_come_are_shown() -> None:
    late = Series([{"rate": 10.0, "lost_or_late": 3.0}])
    table = report.rows([FAST], {"fast": {"warren": late}})
    assert "3 late or lost" in table[1][2]


def test_a_run_in_which_consumers_fell_behind_is_shown() -> None:
    """Two runs of three kept up, so no median tells of the third."""
    runs = [
        {"share": share, "first_p99_ms": 5.0, "last_p99_ms": last}
        for share, last in ((1, 5), (0.6, 900), (1, 6))
    ]
    (_, row) = report.rows([FAST], {"fast": {"warren": Series(runs)}})
    assert row[-4:-1] == ["5.00, -, -, -, -, 6.00", "-", "1.00, least 0.60"]


def test_what_is_saved_can_be_read_again() -> None:
    growth = {"idle": [Row("cpu", 1.5, "<= 2", is_met=True)]}
    machine = {"commit": "c"}
    document = report.as_json(machine, Plan(), RESULTS, growth, {})
    results, rows = report.load(document)
    assert results["fast"]["warren"].median("rate") == 72
    assert rows == growth


def test_what_was_not_measured_again_keeps_its_older_run() -> None:
    old = report.as_json({"commit": "a"}, Plan(), RESULTS, {"idle": [Row("cpu", 2.5)]}, {"codec": "old"})
    new = report.as_json(
        {"commit": "b"}, Plan(), {"fast": RESULTS["fast"]}, {"idle": [Row("cpu", 1.5)]}, {"codec": "new"}
    )
    first, second = report.newest_first([old, new])
    assert first == new
    assert second["machine"] == {"commit": "a"}
    assert list(second["workloads"]) == ["far", "fast beside far"]
    assert second["growth"] == second["micro"] == {}
    assert report.newest_first([old, old]) == [old]


def test_pages_show_the_published_results(tmp_path: Path) -> None:
    """Written anew from bench/results/published.json, pages and plots are as the repository has them."""
    plots = [f"performance/{name}.svg" for name in ("headlines", "rates", "latency")]
    (tmp_path / "performance").mkdir()
    for page in (report.PAGE, report.FIGURES_PAGE):
        shutil.copy(report.DOCS / page, tmp_path / page)
    report.write_pages(json.loads((report.RESULTS / "published.json").read_text()), tmp_path)
    for name in (report.PAGE, report.FIGURES_PAGE, *plots):
        assert (tmp_path / name).read_text() == (report.DOCS / name).read_text(), name


def test_only_the_generated_part_of_the_page_changes() -> None:
    page = f"before\n{report.BEGIN}\nold\n{report.END}\nafter\n"
    once = report.replaced(page, "new")
    assert once.startswith("before\n") and once.endswith("\nafter\n")
    assert "new" in once and "old" not in once
    assert report.replaced(once, "new") == once


@pytest.mark.parametrize(
    ("value", "text"), [(None, "-"), (123456.7, "123,457"), (123.4, "123"), (12.34, "12.3"), (0.1234, "0.12")]
)
def test_figures_have_three_digits(value: float | None, text: str) -> None:
    assert report.number(value) == text


def test_a_plot_is_a_picture_with_a_bar_for_each_value() -> None:
    picture = svg.bars("rates <1>", ["a", "b & c"], {"warren": [1000, 20], "rabbitmq": [10, None]})
    root = ET.fromstring(picture)
    bars = [r for r in root.iter("{http://www.w3.org/2000/svg}rect") if r.get("x") == str(svg.LEFT)]
    # Three values, and the first name of the legend.
    assert len(bars) == 4


def test_the_longest_bar_of_each_group_is_as_long_as_any() -> None:
    """Groups of very different size can be read in one picture."""
    root = ET.fromstring(svg.beside("rates", ["a", "b"], {"warren": [1000, 2], "rabbitmq": [500, 4]}))
    bars = [r for r in root.iter("{http://www.w3.org/2000/svg}rect") if r.get("x") == str(svg.LEFT)][1:]
    longest = float(svg.WIDTH - svg.LEFT - svg.RIGHT)
    assert [float(bar.get("width", 0)) / longest for bar in bars] == [1, 0.5, 0.5, 1]


def test_a_plot_of_nothing_is_a_picture() -> None:
    ET.fromstring(svg.bars("nothing", ["a"], {"warren": [None]}))


def test_workloads_have_names_of_their_own() -> None:
    names = [workload.name for workload in WORKLOADS] + list(GROWTH)
    assert len(set(names)) == len(names)
    assert not {QUORUM, CLASSIC, ITSELF} & set(names)
    bases = {target.base for workload in WORKLOADS for target in workload.targets if target.base}
    assert bases <= set(names)


def test_workloads_name_the_kinds_of_queue_that_their_targets_need() -> None:
    for workload in WORKLOADS:
        needed = {target.beside for target in workload.targets if target.beside in (QUORUM, CLASSIC)}
        assert needed <= set(workload.kinds), workload.name
        assert all(target.figure in report.FIGURES for target in workload.targets), workload.name


def test_another_kind_of_queue_is_another_queue() -> None:
    classic = FAST.with_queue(CLASSIC)
    assert topology(classic.settings, classic.name) == {
        "name": "bench-fast-classic",
        "kind": CLASSIC,
        "queues": 2,
    }
    assert FAST.with_queue(QUORUM) is FAST


def test_only_the_topology_is_declared_and_deleted() -> None:
    assert topology(FAST.settings, "fast") == {"name": "bench-fast", "queues": 2}
