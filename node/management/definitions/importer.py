"""Applies an import plan to the cluster."""

import logging
from collections.abc import Awaitable, Callable, Iterator

from node.errors import AmqpError
from node.management.administration import ImportCommand
from node.management.definitions.plan import ImportPlan, ImportStep, Remark
from node.system.cooperative import drain, map_cooperatively, yield_if_due

ChangeAll = Callable[
    [Iterator[ImportCommand[ImportStep]], int], Awaitable[list[tuple[ImportStep, AmqpError]]]
]
"""See `Administration.commit_imports`."""

logger = logging.getLogger(__name__)


async def run_import(plan: ImportPlan, change_all: ChangeAll, logged_max: int | None = None) -> list[Remark]:
    """Apply the plan, which loses its steps, and log its remarks. Returns the steps that the cluster rejected.

    `logged_max` bounds the lines of each kind. None: all, for an import without an HTTP response.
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
    changes = (
        (step, command, step.section.charge) for step in drain(plan.steps) for command in step.commands
    )
    refused = await map_cooperatively(
        lambda each: Remark.on(each[0].section, each[0].entity, each[1].text),
        await change_all(changes, count),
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
