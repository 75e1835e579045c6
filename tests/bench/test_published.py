"""The run that the manual shows: how it is resumed, and what is written from it. All figures here are made up."""

import json
import shutil
import sys
from dataclasses import replace
from pathlib import Path

import pytest

import bench.__main__ as command
from bench import fairness, machine, node_down, page, processes, protocols, report, scaling, standby, streams
from bench.clusters import WARREN
from bench.comparison import Results, Series
from bench.mqtt import loads
from bench.parts import PARTS, Run
from bench.published import saved, tables
from bench.wide import compared, sizes
from bench.workload import Plan
from bench.workloads import WORKLOADS

MACHINE = {**machine.describe(), "is_dirty": False, "rabbitmq": "4.2.0", "mosquitto": "2.0.0"}
PAGES = (page.PAGE, page.SIZING, page.PROCESSES, page.README)
OURS = {WARREN, *(row.ours for table in tables.COMPARISONS.values() for row in table.rows)}


def results_for(part: str, plan: Plan, ours: tuple[float, ...] = (20,) * 5) -> Results:
    """Each rival has 10 in every figure."""
    results: Results = {}
    for need in tables.needs():
        if need.part == part and need.workload in plan.only:
            empty = Series([{"connections": 7} for _ in range(need.rounds)])
            series = results.setdefault(need.workload, {}).setdefault(need.contender, empty)
            for run, value in zip(series.runs, ours, strict=False):
                run[need.figure] = value if need.contender in OURS else 10
    return results


def document(part: str, plan: Plan, results: Results, **about: object) -> report.Document:
    return json.loads(json.dumps({"part": part, **report.as_json(MACHINE | about, plan, results, {})}))


def whole_run(*ours: float) -> dict[str, report.Document]:
    return {
        part: document(part, plan, results_for(part, plan, ours)) for part, plan in tables.plans().items()
    }


@pytest.fixture
def docs(tmp_path: Path) -> Path:
    folder = tmp_path / "docs"
    for name in (*PAGES, page.CHART):
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(page.DOCS / name, folder / name)
    return folder


class Bench:
    """The command, with parts that only note their workloads. Those in `failing` have an error."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, docs: Path) -> None:
        self.failing: set[str] = set()
        self.about = dict(MACHINE)
        self._measured: dict[str, tuple[str, ...]] = {}
        self._monkeypatch = monkeypatch
        monkeypatch.setattr(report, "RESULTS", docs.parent / "results")
        monkeypatch.setattr(page, "DOCS", docs)
        monkeypatch.setattr(machine, "describe", lambda _=None: dict(self.about))
        monkeypatch.setattr(command, "_obstacle", lambda _: None)
        monkeypatch.setattr(command.signal, "signal", lambda *_: None)
        for name in tables.PLANS:
            fake = replace(
                PARTS[name], measure=lambda run, name=name: self._measure(name, run), table=lambda _: []
            )
            monkeypatch.setitem(PARTS, name, fake)

    def _measure(self, part: str, run: Run) -> Results:
        self._measured[part] = run.plan.only
        results = results_for(part, run.plan)
        for name in self.failing & results.keys():
            results[name][WARREN].error = "no route"
        return results

    def publish(self, *options: str) -> tuple[int, dict[str, tuple[str, ...]]]:
        """The exit status, and the workloads that were measured."""
        for file in sorted(report.RESULTS.glob("2*"), reverse=True):  # a real run does not fit into a second
            file.rename(file.with_name(f"1{file.name}"))
        self._measured = {}
        self._monkeypatch.setattr(sys, "argv", ["bench", "--publish", *options])
        return command.main(), self._measured


@pytest.fixture
def bench(monkeypatch: pytest.MonkeyPatch, docs: Path) -> Bench:
    return Bench(monkeypatch, docs)


EVERYTHING = {part: plan.only for part, plan in tables.plans().items()}


def test_a_second_run_measures_only_the_workload_that_failed(bench: Bench, docs: Path) -> None:
    before = (docs / page.PAGE).read_text()
    bench.failing = {"1m"}
    assert bench.publish() == (1, EVERYTHING)
    assert (docs / page.PAGE).read_text() == before
    bench.failing = set()
    assert bench.publish() == (0, {"workloads": ("1m",)})
    assert "| 1 MiB, 50 in flight | 20 | 10 | 2.0 (2.0) | Warren |" in (docs / page.PAGE).read_text()
    assert saved.objection(saved.load_published()) is None


def test_a_part_that_is_named_is_measured_again(bench: Bench) -> None:
    bench.publish()
    assert bench.publish() == (0, {})
    assert bench.publish("--part", "mqtt") == (0, {"mqtt": EVERYTHING["mqtt"]})


def test_a_single_part_is_published_from_other_code_and_the_page_names_both_runs(
    bench: Bench, docs: Path
) -> None:
    bench.publish()
    assert "All figures come from one run" in (docs / page.PAGE).read_text()
    bench.about = {key: value for key, value in MACHINE.items() if key not in ("rabbitmq", "mosquitto")}
    bench.about["product"] = "newer"
    assert bench.publish("--part", "nodes") == (0, {"nodes": EVERYTHING["nodes"]})
    older, newer = [line for line in (docs / page.PAGE).read_text().splitlines() if "from one run" in line]
    assert f"(commit {MACHINE['product']}) beside RabbitMQ 4.2.0" in older and "more nodes" not in older
    assert newer.startswith("The figures for more nodes come from") and "(commit newer). " in newer


def test_a_single_part_that_is_incomplete_is_not_published(bench: Bench) -> None:
    bench.publish()
    before = saved.load_published()
    bench.about["product"], bench.failing = "newer", {"1m"}
    assert bench.publish("--part", "workloads")[0] == 1
    assert saved.load_published() == before


def test_nothing_is_resumed_from_other_code(bench: Bench) -> None:
    bench.publish()
    bench.about["product"] = "another"
    assert bench.publish() == (0, EVERYTHING)
    bench.about["is_dirty"] = True
    assert bench.publish() == (1, {})


def test_saved_files_are_published_by_hand(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    bench.publish()
    expected = saved.load_published()
    (report.RESULTS / "published.json").unlink()
    monkeypatch.setattr(sys, "argv", ["page", *map(str, report.RESULTS.iterdir())])
    page.main()
    assert saved.load_published() == expected


def test_the_later_measurement_counts_unless_it_failed() -> None:
    plan = replace(tables.PLANS["workloads"], only=("keys",))
    first, second = (results_for("workloads", plan, (rate,) * 5) for rate in (1, 2))
    failed = results_for("workloads", plan, (3, 3))
    joined = saved.join(document("workloads", plan, each) for each in (first, second, failed))
    assert report.results_of(joined["workloads"])["keys"][WARREN].median("rate") == 2


@pytest.mark.parametrize("change", [{"rounds": 4}, {"seconds": 1.0}, {"quick": True}])
def test_only_the_published_plan_counts(change: dict) -> None:
    run = whole_run(*[1] * 5)
    assert saved.objection(run) is None
    run["mqtt"]["plan"] |= change
    del run["mqtt"]["workloads"]["mqtt-devices"][WARREN]["runs"][run["mqtt"]["plan"]["rounds"] :]
    assert "mqtt-devices" in saved.objection(run)


@pytest.mark.parametrize("change", [{"product": "another"}, {"processor": "another"}, {"is_dirty": True}])
def test_parts_of_two_runs_are_not_joined(change: dict) -> None:
    run = whole_run(*[1] * 5)
    run["mqtt"]["machine"] |= change
    with pytest.raises(ValueError, match="one machine and one unmodified commit"):
        saved.join(run.values())


def test_page_has_medians_of_two_digits_and_the_range_of_the_ratios(docs: Path) -> None:
    page.write_pages(whole_run(5, 12_345, 12_345, 12_345, 20_000), docs)
    assert "| 1 queue | 12,000 | 10 | 1,200 (0.50 to 2,000) | unclear |" in (docs / page.PAGE).read_text()
    assert "| nothing | 5.0 | 5.0 | 5.0 |" in (docs / page.SIZING).read_text()
    assert "Warren is **" not in (docs / page.README).read_text()


def test_a_higher_rate_is_ahead_and_a_longer_time_is_behind(docs: Path) -> None:
    run = whole_run(*[20] * 5)
    for each in run["protocols"]["workloads"]["STOMP, 30 queues"][WARREN]["runs"]:
        each["rate"] = 5
    page.write_pages(run, docs)
    text, readme = ((docs / name).read_text() for name in (page.PAGE, page.README))
    assert "| 1 queue, 200 messages/s | 20 | 10 | 2.0 (2.0) | **RabbitMQ** |" in text
    assert "one subscriber; MQTT devices with a subscriber each | - | connecting many" in text
    assert "| latency under light load; small messages |" in readme


@pytest.mark.parametrize("ours", [10.3, 9.7])
def test_a_small_difference_in_every_round_names_no_winner(docs: Path, ours: float) -> None:
    page.write_pages(whole_run(*[ours] * 5), docs)
    (row,) = [line for line in (docs / page.PAGE).read_text().splitlines() if line.startswith("| STOMP")]
    assert row.endswith("| unclear |")


def test_each_part_has_the_workloads_that_the_tables_show() -> None:
    phases = (*streams.PHASES, streams.SHARED_PHASE)
    known = {
        "workloads": [each.name for each in WORKLOADS],
        "protocols": protocols.LOADS,
        "mqtt": loads.NAMES,
        "stream-protocol": [f"{phase}, {title}" for phase in phases for title in streams.PORT_MESSAGES],
        "wide": compared.CASES,
        "sizing": sizes.CASES,
        "node-down": node_down.LOADS,
        "fairness": fairness.LOADS,
        "nodes": scaling.LAYOUTS,
        "processes": processes.CASES,
        "standby": (standby.RATE, standby.COPY),
    }
    assert [need for need in tables.needs() if need.workload not in known[need.part]] == []
    assert tables.MINUTES.keys() == tables.SUBJECTS.keys() == tables.PLANS.keys() <= PARTS.keys()


def test_the_manual_shows_the_published_run(docs: Path) -> None:
    assert saved.objection(saved.load_published()) is None
    page.write_pages(saved.load_published(), docs)
    for name in (*PAGES, page.CHART):
        assert (docs / name).read_text() == (page.DOCS / name).read_text(), name
