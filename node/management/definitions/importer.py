"""Applies an import plan to the cluster."""

import logging

from node.broker.metadata.machine import MetadataMachine
from node.management.administration import Administration
from node.management.definitions.files import PAUSED_FIELD
from node.management.definitions.paused_queues import pause_queues
from node.management.definitions.plan import ImportPlan, Remark
from node.management.definitions.topology import QueueSection
from node.management.interfaces import Caller
from node.system.cooperative import drain, filter_cooperatively, map_cooperatively, yield_if_due

logger = logging.getLogger(__name__)


async def run_import(
    plan: ImportPlan,
    administration: Administration,
    metadata: MetadataMachine,
    caller: Caller,
    *,
    text: str,
    is_growth: bool = False,
    logged_max: int | None = None,
) -> list[Remark]:
    """Apply the plan, which loses its steps, and log its remarks. Returns the steps that the cluster rejected.

    Args:
        text: for the audit log. Like `is_growth`, see `Administration.commit_imports`.
        logged_max: bounds the lines of each kind. None: all, for an import without an HTTP response.
    """
    await _log(plan.left_out, "left out", logged_max)
    await _log(plan.no_effect, "no effect", logged_max)
    warnings = await map_cooperatively(
        lambda each: Remark({"kind": each.kind, "vhost": each.vhost, "name": each.name}, each.reason),
        plan.outcome.warnings,
    )
    warnings += await map_cooperatively(
        lambda each: Remark(
            {"kind": each.kind, "vhost": each.vhost, "name": each.names[0]}, str(each.finding.problem)
        ),
        plan.outcome.overridden,
    )
    await _log(warnings, "warning", logged_max)
    count = sum(await map_cooperatively(lambda step: len(step.commands), plan.steps))
    paused = await filter_cooperatively(
        lambda step: isinstance(step.section, QueueSection) and PAUSED_FIELD in step.entity, plan.steps
    )
    changes = (
        (step, command, step.section.charge) for step in drain(plan.steps) for command in step.commands
    )
    refused = await map_cooperatively(
        lambda each: Remark.on(each[0].section, each[0].entity, each[1].plain_text),
        await administration.commit_imports(caller, text, changes, count, is_growth=is_growth),
    )
    await pause_queues(
        administration, metadata, caller, [(each.entity["vhost"], each.entity["name"]) for each in paused]
    )
    await _log(refused, "left out", logged_max)
    return refused


async def _log(remarks: list[Remark], label: str, logged_max: int | None) -> None:
    logged = remarks[:logged_max]
    for remark in logged:
        logger.warning("definitions: %s: %s: %s", label, remark.subject, remark.reason)
        await yield_if_due()
    if len(remarks) > len(logged):
        logger.warning("definitions: %s: %d more, which the answer names", label, len(remarks) - len(logged))
