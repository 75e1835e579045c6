"""Writes every measured figure of the manual and of the README, and their chart. The page names each part's run.

python -m bench.page FILE...     publishes these parts of a run in place of the older ones, and writes the pages
"""

import argparse
import enum
import json
import statistics
from pathlib import Path
from typing import Any

from bench import report, svg
from bench.clusters import WARREN
from bench.comparison import Series, ratios
from bench.machine import ROOT
from bench.mqtt.brokers import MOSQUITTO, RABBITMQ
from bench.published import saved
from bench.published.saved import Published
from bench.published.tables import COMPARISONS, LISTINGS, SUBJECTS, Comparison, Listing, Row
from bench.report import results_of
from bench.tables import markdown

DOCS = ROOT / "docs"
PAGE = "performance.md"
SIZING = "operations/sizing.md"
PROCESSES = "operations/processes.md"
CHART = "performance/headlines.svg"
README = "../README.md"
BEGIN = "<!-- bench: {} -->"
END = "<!-- end -->"
CHARTED = {
    "median latency in ms: less is better": "latency",
    "small messages a second: more is better": "throughput",
    "large messages a second": "large",
    "messages a second in a stream": "streams",
}
MARGIN = 1.05
"""A smaller ratio can turn round in the next run."""


class Verdict(enum.Enum):
    """Warren is ahead or behind only if it was so in every round, and by `MARGIN` in the median."""

    AHEAD = "Warren is faster with"
    LEVEL = "No clear difference"
    BEHIND = "Warren is slower with"


def publish(published: Published) -> None:
    report.save(dict(published), "published")
    write_pages(published, DOCS)


def write_pages(published: Published, docs: Path) -> None:
    """Write the chart, and the text between each `BEGIN` and `END`."""
    tables = {name: _comparison(published, table) for name, table in COMPARISONS.items()}
    tables |= {name: _listing(published, table) for name, table in LISTINGS.items()}
    _fill(docs / SIZING, {"sizes": f"{tables.pop('sizes')}\n\n{_connections(published)}"})
    _fill(docs / PAGE, {"summary": _summary(published), "run": _run(published), **tables})
    _fill(docs / PROCESSES, {"processes": tables["processes"]})
    _fill(docs / README, {"headline": _headline(published)})
    (docs / CHART).write_text(_chart(published))


def _fill(file: Path, sections: dict[str, str]) -> None:
    text = file.read_text()
    for name, section in sections.items():
        before, begin, rest = text.partition(BEGIN.format(name))
        assert begin, f"{file.name} has no place for {name}"
        text = "\n\n".join([before + begin, section, END + rest.partition(END)[2]])
    file.write_text(text)


def _comparison(published: Published, table: Comparison) -> str:
    lines = [["Workload", *filter(None, table.columns), "Ratio (range)", *["Faster"] * bool(table.beside)]]
    for row in table.rows:
        shown = zip(table.columns, _series(published, row), strict=False)
        medians = [rounded(series.median(row.figure)) for column, series in shown if column]
        ratio = _ratios(published, row)
        cells = [row.title, *medians, f"{rounded(ratio.median('ratio'))} ({_span(ratio.values('ratio'))})"]
        winners = {
            Verdict.AHEAD: WARREN,
            Verdict.LEVEL: "unclear",
            Verdict.BEHIND: f"**{row.rival.split()[0]}**",
        }
        lines.append(cells + [winners[_verdict(published, row)]] * bool(table.beside))
    return markdown(lines)


def _listing(published: Published, table: Listing) -> str:
    results = results_of(published[table.part])
    lines = [
        [title, *(rounded(results[workload][WARREN].median(figure)) for figure in table.columns)]
        for workload, title in table.rows.items()
    ]
    return markdown([[table.heading, *table.columns.values()], *lines])


def _connections(published: Published) -> str:
    """The machine's limit of open files decides how many."""
    count = results_of(published["sizing"])["sessions"][WARREN].median("connections")
    return f"Of the MQTT sessions, {count:,.0f} have a connected device."


def _summary(published: Published) -> str:
    lines = [
        [beside, *("; ".join(topics[verdict]) or "-" for verdict in Verdict)]
        for beside, topics in _topics(published).items()
    ]
    return markdown([["Compared with", *(verdict.value for verdict in Verdict)], *lines])


def _run(published: Published) -> str:
    """Parts belong to one run if they were measured on the same machine and the same code."""
    runs: dict[tuple[object, ...], list[str]] = {}
    for part in SUBJECTS:
        runs.setdefault(saved.identity(published[part]["machine"]), []).append(part)
    paragraphs = []
    for parts in runs.values():
        machine = {key: value for part in parts for key, value in published[part]["machine"].items()}
        subjects = f"The figures for {_enumerate([each for part in parts for each in SUBJECTS[part]])}"
        paragraphs.append(f"{subjects if len(runs) > 1 else 'All figures'} come from {_describe(machine)}")
    return "\n\n".join(paragraphs)


def _enumerate(words: list[str]) -> str:
    return " and ".join(filter(None, [", ".join(words[:-1]), words[-1]]))


def _describe(machine: dict[str, Any]) -> str:
    rivals = [f"{name} {machine[name.lower()]}" for name in (RABBITMQ, MOSQUITTO) if name.lower() in machine]
    beside = f" beside {_enumerate(rivals)}" if rivals else ""
    return (
        f"one run on {machine['taken'].split()[0]}, of Warren {machine['warren']} "
        f"(commit {machine['product']}){beside}. "
        f"The machine has {machine['cores']} cores ({machine['processor']}), {machine['memory_gib']} GiB of memory "
        f"and Python {machine['python']}."
    )


def _headline(published: Published) -> str:
    def span(table: str) -> str:
        return _span([_ratios(published, row).median("ratio") or 0 for row in COMPARISONS[table].rows])

    figures = (
        f"On one machine with {published['workloads']['machine']['cores']} cores, Warren carries {span('throughput')} "
        "times as many small messages over AMQP 0-9-1 as RabbitMQ's quorum queues, depending on the workload. "
        f"Under light load, its median latency is {span('latency')} times RabbitMQ's."
    )
    return f"{figures}\n\n{_summary(published)}"


def _chart(published: Published) -> str:
    def medians(row: Row) -> dict[str, float]:
        series = zip((WARREN, RABBITMQ), _series(published, row), strict=True)
        return {broker: float(f"{each.median(row.figure):.2g}") for broker, each in series}

    return svg.bars(
        {
            heading: {row.title: medians(row) for row in COMPARISONS[table].rows}
            for heading, table in CHARTED.items()
        }
    )


def _topics(published: Published) -> dict[str, dict[Verdict, list[str]]]:
    """By rival. A topic has the worst verdict of its rows."""
    verdicts: dict[tuple[str, str], list[Verdict]] = {}
    for table in COMPARISONS.values():
        for row in table.rows if table.beside else ():
            verdicts.setdefault((table.beside, row.topic), []).append(_verdict(published, row))
    topics: dict[str, dict[Verdict, list[str]]] = {}
    for (beside, topic), found in verdicts.items():
        worst = max(found, key=list(Verdict).index)
        topics.setdefault(beside, {verdict: [] for verdict in Verdict})[worst].append(topic)
    return topics


def _verdict(published: Published, row: Row) -> Verdict:
    """Every figure but the rate is a time."""
    gains = [each if row.figure == "rate" else 1 / each for each in _ratios(published, row).values("ratio")]
    if min(gains) > 1 and statistics.median(gains) > MARGIN:
        return Verdict.AHEAD
    return Verdict.BEHIND if max(gains) < 1 and statistics.median(gains) < 1 / MARGIN else Verdict.LEVEL


def _ratios(published: Published, row: Row) -> Series:
    return ratios(*_series(published, row), row.figure)


def _series(published: Published, row: Row) -> tuple[Series, Series]:
    contenders = results_of(published[row.part])[row.workload]
    return contenders[row.ours], contenders[row.rival]


def _span(values: list[float]) -> str:
    return " to ".join(dict.fromkeys([rounded(min(values)), rounded(max(values))]))


def rounded(value: float | None) -> str:
    """Two significant digits: the rounds differ by more than the third."""
    assert value is not None
    value = float(f"{value:.2g}")
    return f"{value:,.0f}" if value >= 10 else f"{value:#.2g}"


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.page", description="write the manual's figures")
    parser.add_argument("files", nargs="*", type=Path, help="the parts of a run, from bench/results")
    files = sorted(parser.parse_args().files, key=lambda file: file.name)  # each name begins with its time
    try:
        published = saved.with_older_parts(saved.join(json.loads(file.read_text()) for file in files))
    except ValueError as error:
        parser.error(str(error))
    if reason := saved.objection(published):
        parser.error(reason)
    publish(published)


if __name__ == "__main__":
    main()
