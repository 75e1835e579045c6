"""The results of one benchmark run as tables, as JSON, and as the generated part of docs/performance.md.

python -m bench.report FILE     publishes a saved run
"""

import argparse
import json
import statistics
from dataclasses import asdict
from pathlib import Path
from typing import Any

from bench import svg
from bench.comparison import WARREN, Results, Series
from bench.growth import Row
from bench.machine import ROOT
from bench.workload import Plan, Workload
from bench.workloads import WORKLOADS

RESULTS = ROOT / "bench/results"
DOCS = ROOT / "docs"
PAGE = "performance.md"
CHART = "performance/headlines.svg"
BEGIN = "<!-- written by `python -m bench --publish`: begin -->"
END = "<!-- end -->"
CHARTED = ("one", "small", "16k", "backlog1", "lockstep", "rpc", "celery")
NOTES = {
    "caught_up_s": "caught up after {} s",
    "left": "{} still queued at the end",
    "over_best": "{} times the optimal time",
    "idle_max_ms": "a worker was idle for up to {} ms",
}
"""Figures that only some workloads have."""
KEEPS_UP_SHARE = 0.9
"""If less than this share of the published messages is consumed, the latency shows a growing queue."""

Table = list[list[str]]
Growth = dict[str, list[Row]]
Document = dict[str, Any]
"""One run, as `as_json` makes it."""


def number(value: float | None) -> str:
    """Three significant digits, or all digits before the point."""
    if value is None:
        return "-"
    if abs(value) >= 100:
        return f"{value:,.0f}"
    return f"{value:.1f}" if abs(value) >= 10 else f"{value:.2f}"


def _measured(results: Results) -> list[Workload]:
    return [workload for workload in WORKLOADS if workload.name in results]


def workload_table(results: Results) -> Table:
    """A row for each workload and broker. The column of notes is left out if it is empty."""
    table = [["workload", "broker", "per second", "spread", "p50 ms", "p99 ms", "notes"]]
    for workload in _measured(results):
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
    for workload in _measured(results):
        figures = ["p50_ms", "p99_ms"] if "rate" in workload.settings else ["rate", "p50_ms", "p99_ms"]
        warren = results[workload.name][WARREN]
        for broker, rival in results[workload.name].items():
            if leads := [lead for figure in figures if (lead := _lead(figure, warren, rival))]:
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


def plain(table: Table) -> str:
    widths = [max(map(len, column)) for column in zip(*table, strict=True)]
    return "\n".join("  ".join(map(str.ljust, row, widths)).rstrip() for row in table)


def markdown(table: Table) -> str:
    header, *rows = [f"| {' | '.join(row)} |" for row in table]
    return "\n".join([header, "|" + "---|" * len(table[0]), *rows])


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


def save(document: Document, name: str) -> Path:
    RESULTS.mkdir(parents=True, exist_ok=True)
    file = RESULTS / f"{name}.json"
    file.write_text(json.dumps(document, indent=1) + "\n")
    return file


def publish(document: Document) -> None:
    """Replace the published run. Nothing of the previous one stays: figures of two runs cannot be compared."""
    write_page(document, DOCS)
    save(document, "published")


def write_page(document: Document, docs: Path) -> None:
    """Write the chart, and the part of the page between `BEGIN` and `END`."""
    results = {
        name: {broker: Series(**series) for broker, series in brokers.items()}
        for name, brokers in document["workloads"].items()
    }
    parts = [
        _provenance(document, results),
        f"![Messages a second]({CHART})",
        markdown(workload_table(results)),
        "## Where RabbitMQ is ahead",
        "\n".join(rival_leads(results)) or "In none of these workloads.",
    ]
    growth = [[row["title"], number(row["figure"])] for rows in document["growth"].values() for row in rows]
    if growth:
        parts += ["## Resources", markdown([["Warren", ""], *growth])]
    before, _, rest = (docs / PAGE).read_text().partition(BEGIN)
    (docs / PAGE).write_text("\n\n".join([before + BEGIN, *parts, END + rest.partition(END)[2]]))
    (docs / CHART).write_text(_chart(results))


def _chart(results: Results) -> str:
    workloads = [workload for workload in _measured(results) if workload.name in CHARTED]
    brokers = dict.fromkeys(broker for workload in workloads for broker in results[workload.name])
    rates = {
        broker: [results[workload.name].get(broker, Series()).median("rate") for workload in workloads]
        for broker in brokers
    }
    return svg.bars("messages a second", [workload.title for workload in workloads], rates)


def _provenance(document: Document, results: Results) -> str:
    machine, plan = document["machine"], document["plan"]
    all_series = [series for brokers in results.values() for series in brokers.values()]
    steal = statistics.mean([value for one in all_series for value in one.values("stolen_percent")] or [0])
    return (
        ("**A smoke run (`--quick`): do not quote these figures.** " if plan["quick"] else "")
        + f"Warren {machine['warren']} (commit {machine['commit']}{', modified' if machine['is_dirty'] else ''}, "
        f"Python {machine['python']}) and RabbitMQ {machine['rabbitmq']}, measured {machine['taken']} on one "
        f"machine: {machine['cores']} cores ({machine['processor']}), {machine['memory_gib']} GiB, Linux "
        f"{machine['kernel']}, load average {machine['load_before']:.1f} at the start, {steal:.1f} % CPU steal. "
        f"Medians of {plan['rounds']} rounds of {plan['seconds']:g} s."
    )


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.report", description=f"write docs/{PAGE}")
    parser.add_argument("file", type=Path, help="a run with --against rabbitmq, from bench/results")
    document = json.loads(parser.parse_args().file.read_text())
    if "rabbitmq" not in document["machine"]:
        parser.error("this run was not measured against RabbitMQ")
    publish(document)


if __name__ == "__main__":
    main()
