"""The generated sections of docs/performance.md, from the published run of each part.

python -m bench.page FILE...     publishes saved runs; without a file, it writes the page again
"""

import argparse
import json
import statistics
from pathlib import Path

from bench import report, svg
from bench.clusters import BASELINE
from bench.comparison import Results, Series
from bench.machine import ROOT
from bench.parts import PARTS
from bench.report import Document, measured_workloads, results_of
from bench.tables import markdown, number

DOCS = ROOT / "docs"
PAGE = "performance.md"
CHART = "performance/headlines.svg"
BEGIN = "<!-- written by `python -m bench --publish --part {}`: begin -->"
END = "<!-- end -->"
CHARTED = ("one", "small", "16k", "backlog1", "lockstep", "rpc", "celery")

Published = dict[str, Document]
"""By part."""


def load_published() -> Published:
    published: Published = json.loads((report.RESULTS / "published.json").read_text())
    return published


def publish(*documents: Document) -> None:
    """Replace the published runs of these parts. Nothing of an earlier run of a part stays."""
    published = load_published() | {document["part"]: document for document in documents}
    write_page(published, DOCS)
    report.save(published, "published")


def write_page(published: Published, docs: Path) -> None:
    """Write the chart, and for each part the text between its `BEGIN` and `END`."""
    text = (docs / PAGE).read_text()
    for name in PARTS:
        before, begin, rest = text.partition(BEGIN.format(name))
        assert begin, f"{PAGE} has no place for {name}"
        paragraphs = _section(name, published) if name in published else ["Not measured yet."]
        text = "\n\n".join([before + begin, *paragraphs, END + rest.partition(END)[2]])
    (docs / PAGE).write_text(text)
    (docs / CHART).write_text(_chart(_all_workloads(published)))


def _section(name: str, published: Published) -> list[str]:
    document = published[name]
    if name != "workloads":
        return [markdown(PARTS[name].table(results_of(document))), _provenance(document)]
    results = _all_workloads(published)
    borrowed = (
        "The workloads that have a goal are from the run above. The others: " if "goals" in published else ""
    )
    paragraphs = [
        f"![Messages a second]({CHART})",
        markdown(report.workload_table(results)),
        borrowed + _provenance(document),
        "## Where RabbitMQ is ahead",
        "\n".join(report.rival_leads(results)) or "In none of these workloads.",
    ]
    growth = [[row["title"], number(row["figure"])] for rows in document["growth"].values() for row in rows]
    if growth:
        paragraphs += ["## Resources", markdown([["Warren", ""], *growth])]
    return paragraphs


def _all_workloads(published: Published) -> Results:
    """Of both parts that have workloads, without the baseline. All figures of one workload are from one run."""
    return {
        name: {broker: series for broker, series in brokers.items() if broker != BASELINE}
        for part in ("workloads", "goals")
        if part in published
        for name, brokers in results_of(published[part]).items()
    }


def _chart(results: Results) -> str:
    workloads = [workload for workload in measured_workloads(results) if workload.name in CHARTED]
    brokers = dict.fromkeys(broker for workload in workloads for broker in results[workload.name])
    rates = {
        broker: [results[workload.name].get(broker, Series()).median("rate") for workload in workloads]
        for broker in brokers
    }
    return svg.bars("messages a second", [workload.title for workload in workloads], rates)


def _provenance(document: Document) -> str:
    machine, plan = document["machine"], document["plan"]
    all_series = [series for brokers in results_of(document).values() for series in brokers.values()]
    stolen = [value for one in all_series for value in one.values("stolen_percent")]
    has_baseline = any(BASELINE in brokers for brokers in document["workloads"].values())
    return (
        ("**A smoke run (`--quick`): do not quote these figures.** " if plan["quick"] else "")
        + f"Warren {machine['warren']} (commit {machine['commit']}{', modified' if machine['is_dirty'] else ''}, "
        + f"Python {machine['python']})"
        + (f", commit {machine['baseline']} as the baseline" if has_baseline else "")
        + (f", Mosquitto {machine['mosquitto']}" if "mosquitto" in machine else "")
        + (f" and RabbitMQ {machine['rabbitmq']}" if "rabbitmq" in machine else "")
        + f", measured {machine['taken']} on one machine: {machine['cores']} cores ({machine['processor']}), "
        + f"{machine['memory_gib']} GiB, Linux {machine['kernel']}, "
        + f"load average {machine['load_before']:.1f} at the start"
        + (f", {statistics.mean(stolen):.1f} % CPU steal" if stolen else "")
        + f". Medians of {plan['rounds']} rounds of {plan['seconds']:g} s."
        + "".join(f" A measurement failed: {one.error}." for one in all_series if one.error)
    )


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.page", description=f"write docs/{PAGE}")
    parser.add_argument("files", nargs="*", type=Path, help="runs with --part, from bench/results")
    documents = {file: json.loads(file.read_text()) for file in parser.parse_args().files}
    for file, document in documents.items():
        if document.get("part") not in PARTS:
            parser.error(f"{file} was not measured with --part")
        if document["part"] in ("goals", "mqtt", "workloads") and "rabbitmq" not in document["machine"]:
            parser.error(f"{file} was not measured against RabbitMQ")
    publish(*documents.values())


if __name__ == "__main__":
    main()
