"""The results of one benchmark run as tables and as JSON."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any, NamedTuple

from bench.clusters import WARREN
from bench.comparison import Results, Series, ratios
from bench.machine import ROOT
from bench.tables import Table, number, with_spread
from bench.workload import Plan, Workload
from bench.workloads import HABITS, WORKLOADS

RESULTS = ROOT / "bench/results"
NOTES = {
    "caught_up_s": "caught up after {} s",
    "left": "{} still queued at the end",
    "over_best": "{} times the optimal time",
    "peak_mib": "up to {} MiB on all nodes",
    "idle_max_ms": "a worker was idle for up to {} ms",
}
"""Figures that only some workloads have."""
FIGURES = {
    "rate": "per second",
    "p50_ms": "p50, ms",
    "p99_ms": "p99, ms",
    "core_percent": "CPU, % of a core",
    "cpu_us": "CPU, µs a message",
    "idle_percent": "of it on the other nodes, %",
    "disk_written": "bytes written to a disk, for each byte of a body",
    "disk_read": "bytes read from a disk, for each byte of a body",
    "private_mib": "private memory, MiB",
}
KEEPS_UP_SHARE = 0.9
"""If less than this share of the published messages is consumed, the latency shows a growing queue."""

Document = dict[str, Any]
"""One run, as `as_json` makes it."""


def measured_workloads(results: Results) -> list[Workload]:
    return [workload for workload in WORKLOADS if workload.name in results]


def workload_table(results: Results) -> Table:
    """A row for each workload and broker. The column of notes is left out if it is empty."""
    table = [["workload", "broker", "per second", "spread", "p50 ms", "p99 ms", "CPU %", "notes"]]
    for workload in measured_workloads(results):
        for broker, series in results[workload.name].items():
            spread = series.spread("rate")
            table.append(
                [
                    workload.title if broker == WARREN else "",
                    broker,
                    number(series.median("rate")),
                    "-" if spread is None else f"{100 * spread:.0f} %",
                    number(series.median("p50_ms")),
                    number(series.median("p99_ms")),
                    number(series.median("core_percent")),
                    "; ".join(notes(series)),
                ]
            )
    return table if any(row[-1] for row in table[1:]) else [row[:-1] for row in table]


def notes(series: Series) -> list[str]:
    """What the medians do not tell."""
    found = [text.format(number(series.median(key))) for key, text in NOTES.items() if series.values(key)]
    if series.error is not None:
        found.append(f"failed: {series.error}")
    if missing := sum(series.values("lost_or_late")):
        found.append(f"{missing:,.0f} late or lost")
    # The minimum, because a median hides the one round in which the consumers fell behind.
    if (share := min(series.values("share"), default=1)) < KEEPS_UP_SHARE:
        found.append(f"consumers took only {100 * share:.0f} % in one round")
    return found


class Line(NamedTuple):
    """A workload's series by broker, and the `FIGURES` by which they are compared."""

    title: str
    brokers: dict[str, Series]
    figures: tuple[str, ...]


def lines(results: Results) -> list[Line]:
    """At a fixed rate, and for single requests, latency counts. At full speed it would show only queueing."""
    found = []
    for workload in measured_workloads(results):
        brokers = results[workload.name]
        is_paced = "rate" in workload.settings or workload in HABITS
        figures = ("p50_ms", "p99_ms", "core_percent") if is_paced else ("rate",)
        found.append(Line(workload.title, brokers, figures))
    return found


def ratio_table(compared: Sequence[Line], extras: Mapping[str, str] | None = None) -> Table:
    """A row for each figure, with Warren's ratio to each rival. `extras`: more figures of Warren, with their titles."""
    extras = extras or {}
    rivals = list(dict.fromkeys(name for line in compared for name in line.brokers if name != WARREN))
    table = [
        ["workload", "", WARREN, *(cell for name in rivals for cell in (name, "ratio")), *extras.values()]
    ]
    for title, brokers, figures in compared:
        ours = brokers[WARREN]
        for row, figure in enumerate(each for each in figures if each == figures[0] or ours.values(each)):
            cells = ["" if row else title, FIGURES[figure], with_spread(ours, figure)]
            for name in rivals:
                cells += _beside(ours, brokers[name], figure) if name in brokers else ["", ""]
            table.append(cells + ["" if row else number(ours.median(extra)) for extra in extras])
    return table


def _beside(ours: Series, rival: Series, figure: str) -> list[str]:
    ratio = with_spread(ratios(ours, rival, figure), "ratio")
    return [with_spread(rival, figure), f"**{ratio}**" if is_behind(ours, rival, figure) else ratio]


def is_behind(ours: Series, rival: Series, figure: str) -> bool:
    """By the median of the rounds' ratios."""
    ratio = ratios(ours, rival, figure).median("ratio")
    return ratio is not None and (ratio < 1 if figure == "rate" else ratio > 1)


def as_json(machine: dict[str, Any], plan: Plan, results: Results, micro: dict[str, str]) -> Document:
    return {
        "machine": machine,
        "plan": {"rounds": plan.rounds, "seconds": plan.seconds, "warmup": plan.warmup, "quick": plan.quick},
        "workloads": {
            name: {broker: asdict(series) for broker, series in brokers.items()}
            for name, brokers in results.items()
        },
        "micro": micro,
    }


def results_of(document: Document) -> Results:
    return {
        name: {broker: Series(**series) for broker, series in brokers.items()}
        for name, brokers in document["workloads"].items()
    }


def save(document: Document, name: str) -> Path:
    RESULTS.mkdir(parents=True, exist_ok=True)
    file = RESULTS / f"{name}.json"
    file.write_text(json.dumps(document, indent=1) + "\n")
    return file
