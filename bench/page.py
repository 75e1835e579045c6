"""The generated sections of docs/performance.md, from one run of one commit.

python -m bench.page FILE...     publishes saved runs; without a file, it writes the page again
"""

import argparse
import json
import statistics
from pathlib import Path

from bench import report, svg
from bench.comparison import Results, Series
from bench.machine import ROOT
from bench.parts import PARTS
from bench.report import Document, measured_workloads, results_of
from bench.tables import markdown, number

DOCS = ROOT / "docs"
PAGE = "performance.md"
CHART = "performance/headlines.svg"
BEGIN = "<!-- bench: {} -->"
END = "<!-- end -->"
PROVENANCE = "machine"
CHARTED = ("one", "small", "16k", "backlog1", "lockstep", "rpc", "celery")

Published = dict[str, Document]
"""By part."""


def load_published() -> Published:
    published: Published = json.loads((report.RESULTS / "published.json").read_text())
    return published


def publish(*documents: Document) -> None:
    published = load_published()
    for document in documents:
        published = with_part(published, document)
    write_page(published, DOCS)
    report.save(published, "published")


def with_part(published: Published, document: Document) -> Published:
    """The page shows one commit, so a part of another commit takes the place of all parts."""
    commit = document["machine"]["commit"]
    kept = {name: each for name, each in published.items() if each["machine"]["commit"] == commit}
    return kept | {document["part"]: document}


def write_page(published: Published, docs: Path) -> None:
    """Write the chart, and the text between each `BEGIN` and `END`."""
    text = (docs / PAGE).read_text()
    sections = {name: _section(name, published.get(name)) for name in PARTS}
    for name, paragraphs in {PROVENANCE: [_provenance(list(published.values()))], **sections}.items():
        before, begin, rest = text.partition(BEGIN.format(name))
        assert begin, f"{PAGE} has no place for {name}"
        text = "\n\n".join([before + begin, *paragraphs, END + rest.partition(END)[2]])
    (docs / PAGE).write_text(text)
    (docs / CHART).write_text(_chart(results_of(published["workloads"]) if "workloads" in published else {}))


def _section(name: str, document: Document | None) -> list[str]:
    if document is None:
        return ["Not measured for this commit."]
    results, plan = results_of(document), document["plan"]
    failures = [one.error for brokers in results.values() for one in brokers.values() if one.error]
    paragraphs = [
        markdown(PARTS[name].table(results)),
        ("**A smoke run (`--quick`): do not quote these figures.** " if plan["quick"] else "")
        + f"Medians of {plan['rounds']} rounds of {plan['seconds']:g} s."
        + "".join(f" A measurement failed: {error}." for error in failures),
    ]
    if growth := [
        [row["title"], number(row["figure"])] for rows in document["growth"].values() for row in rows
    ]:
        paragraphs.append(markdown([["Warren alone", ""], *growth]))
    if name == "workloads":
        leads = "\n".join(report.rival_leads(results)) or "In none of these workloads."
        paragraphs += ["## Where RabbitMQ is ahead", leads]
    return paragraphs


def _chart(results: Results) -> str:
    workloads = [workload for workload in measured_workloads(results) if workload.name in CHARTED]
    brokers = dict.fromkeys(broker for workload in workloads for broker in results[workload.name])
    rates = {
        broker: [results[workload.name].get(broker, Series()).median("rate") for workload in workloads]
        for broker in brokers
    }
    return svg.bars("messages a second", [workload.title for workload in workloads], rates)


def _provenance(documents: list[Document]) -> str:
    # Each part adds the versions of its rivals. The time is that of the first part.
    machine = {key: value for document in reversed(documents) for key, value in document["machine"].items()}
    is_dirty = any(document["machine"]["is_dirty"] for document in documents)
    stolen = [
        value
        for document in documents
        for brokers in results_of(document).values()
        for series in brokers.values()
        for value in series.values("stolen_percent")
    ]
    return (
        f"Warren {machine['warren']} (commit {machine['commit']}{', modified' if is_dirty else ''}, "
        f"Python {machine['python']})"
        + (f", Mosquitto {machine['mosquitto']}" if "mosquitto" in machine else "")
        + (f" and RabbitMQ {machine['rabbitmq']}" if "rabbitmq" in machine else "")
        + f", measured {machine['taken']} on one machine: {machine['cores']} cores ({machine['processor']}), "
        + f"{machine['memory_gib']} GiB, Linux {machine['kernel']}"
        + (f", {statistics.mean(stolen):.1f} % CPU steal." if stolen else ".")
    )


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.page", description=f"write docs/{PAGE}")
    parser.add_argument("files", nargs="*", type=Path, help="runs with --part, from bench/results")
    documents = {file: json.loads(file.read_text()) for file in parser.parse_args().files}
    for file, document in documents.items():
        if document.get("part") not in PARTS:
            parser.error(f"{file} was not measured with --part")
        if document["part"] in ("mqtt", "workloads") and "rabbitmq" not in document["machine"]:
            parser.error(f"{file} was not measured against RabbitMQ")
    publish(*documents.values())


if __name__ == "__main__":
    main()
