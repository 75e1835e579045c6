"""The results of one benchmark run as tables and as JSON."""

import json
from dataclasses import asdict
from pathlib import Path
from typing import Any

from bench.clusters import BASELINE, WARREN
from bench.comparison import Results, Series
from bench.growth import Row
from bench.machine import ROOT
from bench.tables import Table, number
from bench.workload import Plan, Workload
from bench.workloads import WORKLOADS

RESULTS = ROOT / "bench/results"
NOTES = {
    "caught_up_s": "caught up after {} s",
    "left": "{} still queued at the end",
    "over_best": "{} times the optimal time",
    "idle_max_ms": "a worker was idle for up to {} ms",
}
"""Figures that only some workloads have."""
KEEPS_UP_SHARE = 0.9
"""If less than this share of the published messages is consumed, the latency shows a growing queue."""

Growth = dict[str, list[Row]]
Document = dict[str, Any]
"""One run, as `as_json` makes it."""


def measured_workloads(results: Results) -> list[Workload]:
    return [workload for workload in WORKLOADS if workload.name in results]


def workload_table(results: Results) -> Table:
    """A row for each workload and broker. The column of notes is left out if it is empty."""
    table = [["workload", "broker", "per second", "spread", "p50 ms", "p99 ms", "notes"]]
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
                    "; ".join(_notes(series)),
                ]
            )
    return table if any(row[-1] for row in table[1:]) else [row[:-1] for row in table]


def _notes(series: Series) -> list[str]:
    notes = [text.format(number(series.median(key))) for key, text in NOTES.items() if series.values(key)]
    if series.error is not None:
        notes.append(f"failed: {series.error}")
    if missing := sum(series.values("lost_or_late")):
        notes.append(f"{missing:,.0f} late or lost")
    # The minimum, because a median hides the one round in which the consumers fell behind.
    if (share := min(series.values("share"), default=1)) < KEEPS_UP_SHARE:
        notes.append(f"consumers took only {100 * share:.0f} % in one round")
    return notes


def rival_leads(results: Results) -> list[str]:
    """A list item for each workload and rival that has a better median than Warren in rate, p50 or p99."""
    items = []
    for workload in measured_workloads(results):
        figures = ["p50_ms", "p99_ms"] if "rate" in workload.settings else ["rate", "p50_ms", "p99_ms"]
        warren = results[workload.name][WARREN]
        for broker, rival in results[workload.name].items():
            leads = [lead for figure in figures if (lead := _lead(figure, warren, rival))]
            if leads and broker != BASELINE:
                items.append(f"- {broker}, {workload.title}: {', '.join(leads)}.")
    return items


def _lead(figure: str, warren: Series, rival: Series) -> str | None:
    """By how much the rival's median is better, and in how many rounds it won; None if it is not better."""
    ours, theirs = warren.median(figure), rival.median(figure)
    sign = 1 if figure == "rate" else -1
    if not ours or not theirs or sign * (theirs - ours) <= 0:
        return None
    rounds = list(zip(warren.values(figure), rival.values(figure), strict=False))
    won = sum(sign * (other - own) > 0 for own, other in rounds)
    difference = f"{100 * abs(theirs - ours) / ours:.0f} % {'higher' if sign > 0 else 'lower'}"
    return f"{figure.removesuffix('_ms')} {difference} (ahead in {won} of {len(rounds)} rounds)"


def as_json(
    machine: dict[str, Any], plan: Plan, results: Results, growth: Growth, micro: dict[str, str]
) -> Document:
    return {
        "machine": machine,
        "plan": {"rounds": plan.rounds, "seconds": plan.seconds, "warmup": plan.warmup, "quick": plan.quick},
        "workloads": {
            name: {broker: asdict(series) for broker, series in brokers.items()}
            for name, brokers in results.items()
        },
        "growth": {name: [asdict(row) for row in rows] for name, rows in growth.items()},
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
