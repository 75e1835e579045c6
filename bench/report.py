"""Figures as a table for the terminal, as JSON, and as the generated parts of the documentation.

docs/performance.md shows the few figures that most readers want, docs/performance/figures.md shows all of them.

The pages show the newest run first. Of the runs before it they keep what was not measured again, with its date.

python -m bench.report FILE...      publishes saved results, the oldest first
"""

import argparse
import json
import statistics
from collections.abc import Iterable, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

from bench import svg
from bench.comparison import Results, Series, Verdict, verdicts
from bench.growth import Row
from bench.machine import ROOT
from bench.workload import ITSELF, QUORUM, Plan, Workload
from bench.workloads import WORKLOADS

RESULTS = ROOT / "bench/results"
DOCS = ROOT / "docs"
PAGE = "performance.md"
FIGURES_PAGE = "performance/figures.md"
BEGIN = "<!-- written by `python -m bench --publish`: begin -->"
END = "<!-- end -->"
PARTS = ("workloads", "growth", "micro")
PLOTS = {"rate": ("messages a second", "rates"), "p99_ms": ("p99 end to end, ms", "latency")}
"""Figure to the title and the file of its plot, which has a bar for each workload."""
HEADLINES = {
    "one": "1 KiB messages, 1 producer, 1 consumer",
    "small": "128-byte messages, 1 producer, 1 consumer",
    "hundred": "256-byte messages, 100 queues",
    "fanout": "each message to 100 queues (deliveries)",
    "16k": "16 KiB messages",
    "1m": "1 MiB messages",
    "lockstep": "wait for each confirm before the next message",
    "rpc": "request and reply (round trips)",
}
"""The workloads that a newcomer sees, under names that need no explanation. Warren does not win all of them."""
SPREAD = (
    "The spread is (largest - smallest) / median of the rounds. "
    "A ratio stands with the smallest and largest of its rounds."
)
OLDER = "**These figures are from another run.** What they show was not measured again since."
HEADLINE_GROWTH = ("backlog", "idle")
FIGURES = {
    "rate": "rate",
    "publish_rate": "published",
    "p50_ms": "p50",
    "p99_ms": "p99",
    "share": "consumed / published",
    "p99_growth": "p99 last / first",
    "over_best": "time / best possible",
    "idle_trips": "longest wait of an idle worker / longest round trip",
}
NOTES = {
    "caught_up_s": "caught up after {} s",
    "left": "{} still waited at the end",
    "over_best": "{} times the best possible time",
    "idle_max_ms": "a worker was idle for up to {} ms",
    "idle_p99_ms": "99 of 100 times for at most {} ms",
    "trip_p50_ms": "a usual round trip took {} ms",
    "stolen_percent": "the host took {} % of the processor time",
}
"""Figures that only some workloads have."""
SIXTHS = ("first", "second", "third", "fourth", "fifth", "last")
HEAD = [
    "workload",
    "",
    "/s",
    "spread",
    "p50 ms",
    "p99 ms",
    "p50 in each sixth",
    "p99 in each sixth",
    "published /s",
    "consumed / published",
]

Cells = list[list[str]]
Growth = dict[str, list[Row]]


def number(value: float | None) -> str:
    """A figure with three digits that count, and no more than are there."""
    if value is None:
        return "-"
    if abs(value) >= 1000:
        return f"{value:,.0f}"
    return f"{value:.0f}" if abs(value) >= 100 else f"{value:.1f}" if abs(value) >= 10 else f"{value:.2f}"


def percent(value: float | None) -> str:
    """A share as a percentage."""
    return "-" if value is None else f"{100 * value:.0f} %"


def verdict_text(verdict: Verdict) -> str:
    """Ratio with its range, target, and whether it is met."""
    target = verdict.target
    sign = ">=" if target.is_floor else "<="
    name = FIGURES[target.figure]
    if target.beside not in (QUORUM, ITSELF):
        name += f" to `{target.beside}`"
    times = "" if target.beside == ITSELF else "x"
    reached = f"{name} {number(verdict.ratio)}{times} ({number(verdict.low)} to {number(verdict.high)})"
    return f"{reached}, {sign} {target.bound:g}: {'met' if verdict.is_met else 'MISSED'}"


def rows(workloads: Iterable[Workload], results: Results) -> Cells:
    """For each workload that was run a row of each contender; ours, the first, has the targets."""
    table = [[*HEAD, "notes and targets"]]
    for workload in workloads:
        if workload.name not in results:
            continue
        title, targets = workload.title, [verdict_text(verdict) for verdict in verdicts(workload, results)]
        for name, series in results[workload.name].items():
            table.append([title, name, *_cells(series), "; ".join(_notes(series) + targets)])
            title, targets = "", []
    return table


def _cells(series: Series) -> list[str]:
    if series.error is not None:
        return [f"failed: {series.error}", *[""] * (len(HEAD) - 3)]
    late = sum(series.values("lost_or_late"))
    rate = number(series.median("rate")) + (f" ({late:,.0f} late or lost)" if late else "")
    return [
        rate,
        percent(series.spread("rate")),
        number(series.median("p50_ms")),
        number(series.median("p99_ms")),
        _development(series, "p50_ms"),
        _development(series, "p99_ms"),
        number(series.median("publish_rate") or None),
        _usual_and_least(series.values("share")),
    ]


def _notes(series: Series) -> list[str]:
    return [
        text.format(number(series.median(figure))) for figure, text in NOTES.items() if series.values(figure)
    ]


def _development(series: Series, percentile: str) -> str:
    """A latency in each sixth of a run. With all six, a reader can tell a rise from chance."""
    figures = [series.median(f"{part}_{percentile}") for part in SIXTHS]
    return ", ".join(map(number, figures)) if any(figures) else "-"


def _usual_and_least(shares: Sequence[float]) -> str:
    """A workload may have two states, which chance chooses for each run: a median shows only the one of most runs."""
    return f"{statistics.median(shares):.2f}, least {min(shares):.2f}" if shares else "-"


def headline_rows(results: Results) -> Cells:
    """A row for each of `HEADLINES` that was run: rate and p99 of each contender."""
    names = _contenders(HEADLINES, results)
    table = [["", *[f"{name}, {unit}" for unit in ("msg/s", "p99 ms") for name in names]]]
    for workload, title in HEADLINES.items():
        if workload in results:
            found = [results[workload].get(name, Series()) for name in names]
            rates = [number(series.median("rate")) for series in found]
            table.append([title, *rates, *[number(series.median("p99_ms")) for series in found]])
    return table


def growth_rows(growth: Growth) -> Cells:
    """A row for each figure of growth."""
    table = [["what", "figure", "target", ""]]
    for found in growth.values():
        for row in found:
            met = {True: "met", False: "MISSED", None: ""}[row.is_met]
            table.append([row.title, number(row.figure), row.target, met])
    return table


def plain(table: Cells) -> str:
    """A table for the terminal."""
    widths = [max(len(row[i]) for row in table) for i in range(len(table[0]))]
    lines = []
    for row in table:
        cells = [row[0].ljust(widths[0])] + [
            cell.rjust(width) if i < len(row) - 2 else cell.ljust(width)
            for i, (cell, width) in enumerate(zip(row[1:], widths[1:], strict=True))
        ]
        lines.append("  ".join(cells).rstrip())
    return "\n".join(lines)


def markdown(table: Cells) -> str:
    """A table for a page."""
    first, *rest = [f"| {' | '.join(row)} |" for row in table]
    return "\n".join([first, "|" + "---|" * len(table[0]), *rest])


def as_json(
    machine: dict[str, Any], plan: Plan, results: Results, growth: Growth, micro: dict[str, str]
) -> dict[str, Any]:
    """Everything that was measured."""
    return {
        "machine": machine,
        "plan": {"rounds": plan.rounds, "seconds": plan.seconds, "warmup": plan.warmup, "quick": plan.quick},
        "workloads": {
            name: {
                cluster: {
                    "runs": one.runs,
                    "error": one.error,
                    "rate": one.median("rate"),
                    "spread": one.spread("rate"),
                }
                for cluster, one in series.items()
            }
            for name, series in results.items()
        },
        "growth": {name: [asdict(row) for row in found] for name, found in growth.items()},
        "micro": micro,
    }


def save(document: dict[str, Any], name: str) -> Path:
    """Write it under bench/results."""
    RESULTS.mkdir(parents=True, exist_ok=True)
    file = RESULTS / f"{name}.json"
    file.write_text(json.dumps(document, indent=1) + "\n")
    return file


def load(document: dict[str, Any]) -> tuple[Results, Growth]:
    """What `as_json` wrote."""
    results: Results = {
        name: {cluster: Series(one["runs"], one["error"]) for cluster, one in series.items()}
        for name, series in document["workloads"].items()
    }
    growth = {name: [Row(**row) for row in found] for name, found in document["growth"].items()}
    return results, growth


def publish(document: dict[str, Any]) -> None:
    """Add it to the published results, and show them in the documentation."""
    published = json.loads((RESULTS / "published.json").read_text())
    write_pages(save_published([*reversed(published), document]), DOCS)


def save_published(documents: Sequence[dict[str, Any]]) -> list[dict[str, Any]]:
    """Save the published results anew, from documents of which the oldest comes first. Returns them."""
    published = newest_first(documents)
    (RESULTS / "published.json").write_text(json.dumps(published, indent=1) + "\n")
    return published


def newest_first(documents: Sequence[dict[str, Any]]) -> list[dict[str, Any]]:
    """The documents, of which the oldest comes first, turned around. Each keeps what no later one has."""
    found: list[dict[str, Any]] = []
    known: set[tuple[str, str]] = set()
    for document in reversed(documents):
        kept = {
            part: {name: value for name, value in document[part].items() if (part, name) not in known}
            for part in PARTS
        }
        known.update((part, name) for part in PARTS for name in document[part])
        if any(kept.values()):
            found.append({**document, **kept})
    return found


def write_pages(documents: Sequence[dict[str, Any]], docs: Path) -> None:
    """Write the generated parts of both pages, which are there. The plots show the newest document with workloads."""
    few: list[str] = []
    everything: list[str] = []
    drawn = next((document for document in documents if document["workloads"]), None)
    for document in documents:
        results, growth = load(document)
        if document is drawn:
            _draw(results, (docs / FIGURES_PAGE).parent)
        older = [] if document is documents[0] else [OLDER]
        headlines = _headlines(results, growth, is_drawn=document is drawn)
        if headlines:
            few += [*older, _provenance(document), *headlines]
        everything += [*older, f"{_provenance(document)} {SPREAD}"]
        everything += _figures(results, growth, document["micro"], is_drawn=document is drawn)
    for page, parts in ((docs / PAGE, few), (docs / FIGURES_PAGE, everything)):
        page.write_text(replaced(page.read_text(), "\n\n".join(parts)))


def _draw(results: Results, folder: Path) -> None:
    titles = {name: title for name, title in HEADLINES.items() if name in results}
    picture = svg.beside("messages a second", list(titles.values()), _medians("rate", titles, results))
    (folder / "headlines.svg").write_text(picture)
    titles = {workload.name: workload.title for workload in WORKLOADS if workload.name in results}
    for figure, (title, file) in PLOTS.items():
        medians = _medians(figure, titles, results)
        (folder / f"{file}.svg").write_text(svg.bars(title, list(titles.values()), medians))


def _headlines(results: Results, growth: Growth, *, is_drawn: bool) -> list[str]:
    """What docs/performance.md shows of one document."""
    parts = ["![messages a second](performance/headlines.svg)"] if is_drawn else []
    if not HEADLINES.keys().isdisjoint(results):
        parts.append(markdown(headline_rows(results)))
    if not growth.keys().isdisjoint(HEADLINE_GROWTH):
        parts.append(
            markdown(growth_rows({name: growth[name] for name in HEADLINE_GROWTH if name in growth}))
        )
    return parts


def _figures(results: Results, growth: Growth, micro: dict[str, str], *, is_drawn: bool) -> list[str]:
    """What docs/performance/figures.md shows of one document: all."""
    parts = [f"![{title}]({file}.svg)" for title, file in PLOTS.values()] if is_drawn else []
    if results:
        parts.append(markdown(rows(WORKLOADS, results)))
    if growth:
        parts += ["## Growth", markdown(growth_rows(growth))]
    if micro:
        hops = [f"### {name}\n\n```\n{text.strip()}\n```" for name, text in micro.items()]
        parts += ["## Hop by hop", *hops]
    return parts


def _contenders(workloads: Iterable[str], results: Results) -> list[str]:
    """All that were measured in any of the workloads."""
    return list(dict.fromkeys(name for workload in workloads for name in results.get(workload, ())))


def _medians(figure: str, workloads: Iterable[str], results: Results) -> dict[str, list[float | None]]:
    """The medians of one figure for each contender, in the order of the workloads."""
    return {
        name: [results[workload].get(name, Series()).median(figure) for workload in workloads]
        for name in _contenders(workloads, results)
    }


def replaced(page: str, generated: str) -> str:
    """The page with a new generated part."""
    before, _, rest = page.partition(BEGIN)
    _, _, after = rest.partition(END)
    return f"{before}{BEGIN}\n\n{generated}\n\n{END}{after}"


def _provenance(document: dict[str, Any]) -> str:
    machine, plan = document["machine"], document["plan"]
    dirty = " with changes" if machine["is_dirty"] else ""
    beside = f"; RabbitMQ {machine['rabbitmq']}" if "rabbitmq" in machine else ""
    warning = "**A quick look on a machine in use: no figures of record.** " if plan["quick"] else ""
    return (
        f"{warning}Taken {machine['taken']} at commit {machine['commit']}{dirty}: {machine['cores']} cores "
        f"({machine['processor']}), {machine['memory_gib']} GiB, Linux {machine['kernel']}, Python "
        f"{machine['python']}{beside}; {plan['rounds']} x {plan['seconds']:g} s, load average "
        f"{machine['load_before']:.1f} at the start. Figures are medians."
    )


def main() -> None:
    """Publish what was saved."""
    parser = argparse.ArgumentParser(
        prog="python -m bench.report", description="write the figures of docs/performance"
    )
    parser.add_argument("files", nargs="+", type=Path, help="saved results, the oldest first")
    documents = [json.loads(file.read_text()) for file in parser.parse_args().files]
    write_pages(save_published(documents), DOCS)


if __name__ == "__main__":
    main()
