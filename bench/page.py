"""The generated sections of docs/performance.md and of the README, and their charts.

python -m bench.page FILE...     publishes saved runs; without a file, it writes the page again
"""

import argparse
import json
from pathlib import Path

from bench import curve, report, svg
from bench.clusters import WARREN
from bench.comparison import Results
from bench.machine import ROOT
from bench.parts import PARTS
from bench.report import Document, measured_workloads, results_of
from bench.tables import markdown, number

DOCS = ROOT / "docs"
PAGE = "performance.md"
CHART = "performance/headlines.svg"
BEGIN = "<!-- bench: {} -->"
END = "<!-- end -->"
CURVE = "performance/curve.svg"
README = "../README.md"
QUORUM_QUEUES = "RabbitMQ quorum"
STEADY = ("thirty100", "thirty250", "thirty500")
CHARTED = {
    ("p50_ms", "median latency in ms: less is better"): STEADY,
    ("core_percent", "CPU of three nodes in % of a core: less is better"): STEADY[:1],
    ("rate", "messages a second: more is better"): (
        *("thirty", "plain", "keys", "expiring", "ranked"),
        *("small", "16k", "backlog1", "lockstep", "rpc", "celery"),
    ),
}
RIVALS = {"rabbitmq": "RabbitMQ", "mosquitto": "Mosquitto", "perftest": "PerfTest"}
BESIDE_RABBITMQ = (
    "headline",
    "habits",
    "curve",
    "perftest",
    "mqtt",
    "protocols",
    "workloads",
    "links",
    "streams",
)

Published = dict[str, Document]
"""By part."""


def load_published() -> Published:
    published: Published = json.loads((report.RESULTS / "published.json").read_text())
    return published


def publish(*documents: Document) -> None:
    """Other parts keep their figures, also those of another machine: each table names its own run."""
    published = load_published() | {document["part"]: document for document in documents}
    write_page(published, DOCS)
    report.save(published, "published")


def write_page(published: Published, docs: Path) -> None:
    """Write the charts, and the text between each `BEGIN` and `END`."""
    results = {name: results_of(document) for name, document in published.items()}
    workloads = results.get("workloads", {}) | results.get("headline", {}) | results.get("habits", {})
    sections = {name: _section(name, published.get(name)) for name in PARTS}
    _fill(docs / PAGE, {"machine": [_machines(published)], **sections})
    _fill(docs / README, {"leads": [_leads(workloads)]})
    (docs / CHART).write_text(_chart(workloads))
    if "curve" in results:
        (docs / CURVE).write_text(curve.chart(results["curve"]))


def _fill(file: Path, sections: dict[str, list[str]]) -> None:
    text = file.read_text()
    for name, paragraphs in sections.items():
        before, begin, rest = text.partition(BEGIN.format(name))
        assert begin, f"{file.name} has no place for {name}"
        text = "\n\n".join([before + begin, *paragraphs, END + rest.partition(END)[2]])
    file.write_text(text)


def _section(name: str, document: Document | None) -> list[str]:
    if document is None:
        return ["Not measured."]
    results = results_of(document)
    paragraphs = [f"![Latency over the offered rate]({CURVE})"] if name == "curve" else []
    paragraphs.append(markdown(PARTS[name].table(results)))
    if growth := [
        [row["title"], number(row["figure"])] for rows in document["growth"].values() for row in rows
    ]:
        paragraphs.append(markdown([["Warren alone", ""], *growth]))
    return [*paragraphs, " ".join([_provenance(document), *_remarks(name, results)])]


def _provenance(document: Document) -> str:
    plan, machine = document["plan"], document["machine"]
    rounds = "1 round" if plan["rounds"] == 1 else f"{plan['rounds']} rounds"
    length = f" of {plan['seconds']:g} s" if plan["seconds"] else ""
    rivals = [f"{title} {machine[key]}" for key, title in RIVALS.items() if key in machine]
    return (
        ("**A smoke run (`--quick`): do not quote these figures.** " if plan["quick"] else "")
        + f"{rounds}{length} on {machine['taken']}, on {_hardware(machine)}"
        + (f", at {machine['stolen_percent']:.0f} % CPU steal" if "stolen_percent" in machine else "")
        + f": {', '.join([f'commit {_commit(machine)}', *rivals])}."
    )


def _commit(machine: Document) -> str:
    return f"{machine['commit']}{' (modified)' if machine['is_dirty'] else ''}"


def _remarks(name: str, results: Results) -> list[str]:
    """On the curve, only failures: it has its own mark for a broker that falls behind."""
    titles = {
        each.name: each.title for each in measured_workloads(results) if name in ("headline", "workloads")
    }
    return [
        f"{broker}, {titles.get(row, row)}: {', '.join(notes)}."
        for row, brokers in results.items()
        for broker, series in brokers.items()
        if (notes := report.notes(series)) and (row in titles or series.error)
    ]


def _hardware(machine: Document) -> str:
    return f"{machine['cores']} cores ({machine['processor']})"


def _machines(published: Published) -> str:
    machines = dict.fromkeys(
        f"{_hardware(each)}, {each['memory_gib']} GiB, Linux {each['kernel']}, Python {each['python']}"
        for each in [document["machine"] for document in published.values()]
    )
    lead = "All ran on one machine" if len(machines) == 1 else "Each table ran on one of these machines"
    return f"{lead}: {'; '.join(machines)}."


def _leads(results: Results) -> str:
    """For the README: where quorum queues have the higher rate, or at a fixed rate the lower median latency."""
    titles = [
        f"{title} ({'rate' if figures[0] == 'rate' else 'latency'})"
        for title, brokers, figures in report.lines(results)
        if QUORUM_QUEUES in brokers and report.is_behind(brokers[WARREN], brokers[QUORUM_QUEUES], figures[0])
    ]
    if not titles:
        return "RabbitMQ's quorum queues lead in none of these workloads, in rate or median latency."
    return f"**RabbitMQ's quorum queues are ahead** with: {'; '.join(titles)}."


def _chart(results: Results) -> str:
    titles = {workload.name: workload.title for workload in measured_workloads(results)}
    sections = {
        heading: {
            titles[name]: {
                broker: value for broker, series in results[name].items() if (value := series.median(figure))
            }
            for name in names
            if name in titles
        }
        for (figure, heading), names in CHARTED.items()
    }
    return svg.bars({heading: rows for heading, rows in sections.items() if rows})


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.page", description=f"write docs/{PAGE}")
    parser.add_argument("files", nargs="*", type=Path, help="runs with --part, from bench/results")
    documents = {file: json.loads(file.read_text()) for file in parser.parse_args().files}
    for file, document in documents.items():
        if document.get("part") not in PARTS:
            parser.error(f"{file} was not measured with --part")
        if document["part"] in BESIDE_RABBITMQ and "rabbitmq" not in document["machine"]:
            parser.error(f"{file} was not measured against RabbitMQ")
    publish(*documents.values())


if __name__ == "__main__":
    main()
