"""Joins the saved parts of a run, and finds what it still lacks. So only a workload that has failed is repeated."""

import json
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any

from bench import report
from bench.comparison import Results, Series
from bench.published.tables import PLANS, needs, plans
from bench.report import Document, results_of
from bench.workload import Plan

SUFFIX = "publish"
"""Ends the name of a file that `--publish` has saved. It resumes from no others."""

Published = Mapping[str, Document]
"""By part."""


def load_published() -> Published:
    published: Published = json.loads((report.RESULTS / "published.json").read_text())
    return published


def resume(machine: Mapping[str, Any]) -> Published:
    """What `--publish` has measured so far on this machine and this code."""
    files = sorted(report.RESULTS.glob(f"*-{SUFFIX}.json"))
    documents = [json.loads(file.read_text()) for file in files]
    return join(each for each in documents if identity(each["machine"]) == identity(machine))


def join(documents: Iterable[Document]) -> Published:
    """The complete workloads of each part. Of two measurements, the later in `documents` counts.

    Raises:
        ValueError: if the documents are not of one machine and one unmodified commit.
    """
    published: dict[str, Document] = {}
    identities = set()
    for document in documents:
        identities.add(identity(document["machine"]))
        if len(identities) > 1 or document["machine"]["is_dirty"]:
            raise ValueError("the parts were not measured on one machine and one unmodified commit")
        if workloads := _complete_workloads(document):
            before = published.get(document["part"], {"machine": {}, "workloads": {}})
            published[document["part"]] = document | {
                "machine": before["machine"] | document["machine"],
                "workloads": before["workloads"] | workloads,
            }
    return published


def with_older_parts(newer: Published) -> Published:
    """The parts of which `newer` has no workload stay as they were published. No part mixes two runs."""
    older = load_published() if (report.RESULTS / "published.json").exists() else {}
    return {**older, **newer}


def lacking(published: Published) -> dict[str, Plan]:
    """By part, the plan that measures what is still missing."""
    found = {}
    for part, plan in plans().items():
        present = _complete_workloads(published[part]) if part in published else {}
        if only := tuple(name for name in plan.only if name not in present):
            found[part] = replace(plan, only=only)
    return found


def objection(published: Published) -> str | None:
    """Why this run cannot be published."""
    missing = [f"{part} ({'; '.join(plan.only)})" for part, plan in lacking(published).items()]
    return f"these lack rounds of the published plan: {', '.join(missing)}" if missing else None


def identity(machine: Mapping[str, Any]) -> tuple[object, ...]:
    return tuple(machine[key] for key in ("product", "is_dirty", "processor", "cores", "python"))


def _complete_workloads(document: Document) -> dict[str, Any]:
    part, measured = document["part"], document["plan"]
    if part not in PLANS or measured["quick"] or measured["seconds"] != PLANS[part].seconds:
        return {}
    results = results_of(document)
    return {name: each for name, each in document["workloads"].items() if _is_complete(part, name, results)}


def _is_complete(part: str, workload: str, results: Results) -> bool:
    needed = [need for need in needs() if (need.part, need.workload) == (part, workload)]
    for need in needed:
        series = results[workload].get(need.contender, Series())
        values = series.values(need.figure)
        if series.error or len(values) != need.rounds or not all(values):
            return False
    return bool(needed)
