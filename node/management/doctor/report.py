"""Gathers the evidence for one caller, and runs the checklist on it."""

import asyncio
import os
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any

from cluster.roster import node_name_of
from node.auth.http_login import PROXY_PSEUDO_ADDRESS
from node.management.alarms.privacy import with_visible_alarms
from node.management.alarms.table import ALARMS, Severity
from node.management.api.request import ApiRequest, Tag
from node.management.doctor.account_survey import AccountSurvey, survey_accounts
from node.management.doctor.checklist import CHECKLIST, OTHER_ALARMS, Item, Needs
from node.management.doctor.deployment import detect_deployment
from node.management.doctor.process_facts import Checkup, ProcessFacts
from node.management.doctor.queue_survey import survey_queues
from node.management.doctor.results import Evidence, Result, Unknown, list_some
from node.management.finding import Finding
from node.management.queries import read_row
from node.management.stats.local import NodeInfo
from node.system.cooperative import yield_if_due


async def examine(request: ApiRequest) -> dict[str, list[Any]]:
    """The answer to `GET /api/doctor`. An item has passed only if none of the other lists has it."""
    is_administrator = request.has_tag(Tag.ADMINISTRATOR)
    vhosts = None if is_administrator else await request.decided(request.accessible_vhosts)
    evidence = await _gather(request, vhosts)
    gaps, alarms = _gaps(evidence, vhosts), _alarms_by_item(evidence)
    report: dict[str, list[Any]] = {"findings": [], "unchecked": [], "unknown": [], "passed": []}
    for item in CHECKLIST:
        await yield_if_due()
        reasons = [text for need, text in gaps if need in item.needs]
        results: list[Result] = [*alarms[item.name], *([Unknown(item.unknown)] if item.unknown else [])]
        if Needs.ADMINISTRATOR in item.needs and not is_administrator:
            reasons = ["only an administrator may check this"]
        elif item.check is not None:
            results = [*item.check(evidence), *results]
        _add_to(report, item, results, reasons)
    return report


async def _gather(request: ApiRequest, vhosts: list[str] | None) -> Evidence:
    metadata, queries = request.metadata, request.node.queries
    nodes, checkups = await asyncio.gather(
        queries.ask_all(NodeInfo(has_subjects=True)), queries.ask_all(Checkup(vhosts))
    )
    return Evidence(
        request.view,
        processes=[read_row(ProcessFacts, row) for row in checkups.rows],
        rows={row["name"]: with_visible_alarms(row, vhosts) for row in nodes.rows},
        silent=sorted({node_name_of(name) for name in (*nodes.unreachable, *checkups.unreachable)}),
        queues=await survey_queues(
            metadata,
            metadata.vhosts.names() if vhosts is None else vhosts,
            has_consumer_timeout=request.node.config().consumer_timeout_ms > 0,
        ),
        accounts=await survey_accounts(metadata) if vhosts is None else AccountSurvey(),
        deployment=detect_deployment(os.environ),
        is_proxied=request.host == PROXY_PSEUDO_ADDRESS,
        is_proxy_encrypted=request.headers.get("X-Forwarded-Proto", "").lower().startswith("https"),
    )


def _gaps(evidence: Evidence, vhosts: list[str] | None) -> list[tuple[Needs, str]]:
    """What is missing, and why."""
    gaps = []
    if evidence.silent:
        gaps.append((Needs.ANSWERS, f"no answer from {list_some(evidence.silent)}"))
    if not evidence.view.health.has_majority():
        gaps.append((Needs.MAJORITY, "this node reaches no majority, so what it knows may be out of date"))
    if vhosts is not None and len(vhosts) < len(evidence.view.metadata.vhosts.names()):
        gaps.append((Needs.ALL_VHOSTS, "the user may not enter all virtual hosts"))
    return gaps


def _alarms_by_item(evidence: Evidence) -> Mapping[str, list[Finding]]:
    """One problem for each alarm, in the words of the first node that has it."""
    items = {alarm: item.name for item in CHECKLIST for alarm in item.alarms}
    passing = {each.name for each in ALARMS if each.severity is Severity.INFO}
    raised: defaultdict[str, dict[str, str]] = defaultdict(dict)
    for name, row in evidence.rows.items():
        for alarm in row.get("alarms", ()):
            raised[alarm["name"]].setdefault(node_name_of(name), alarm["text"])
    problems = defaultdict(list)
    for alarm, texts in raised.items():
        if alarm not in passing:
            node, text = next(iter(texts.items()))
            problem = Finding(f"The alarm {alarm} is raised on {list_some(texts)}.", f"{node} says: {text}")
            problems[items.get(alarm, OTHER_ALARMS)].append(problem)
    return problems


def _add_to(report: dict[str, list[Any]], item: Item, results: Sequence[Result], reasons: list[str]) -> None:
    for result in results:
        if isinstance(result, Finding):
            report["findings"].append({"item": item.name, **result.show()})
        else:
            report["unknown"].append({"item": item.name, "text": result.text})
    report["unchecked"] += [{"item": item.name, "reason": reason} for reason in reasons]
    if not results and not reasons:
        report["passed"].append(item.name)
