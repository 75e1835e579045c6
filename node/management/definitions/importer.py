"""Applies an import plan to the cluster."""

import logging
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

from node.errors import AmqpError
from node.management.definitions.plan import ImportPlan, Remark
from node.management.interfaces import Command
from node.system.cooperative import yield_if_due

ChangeAll = Callable[[Sequence[Command]], Awaitable[list[Any]]]
"""Submits commands to the metadata group in order, and returns their replies; see `node.management.administration`."""

logger = logging.getLogger(__name__)


async def run_import(plan: ImportPlan, change_all: ChangeAll, logged_max: int | None = None) -> list[Remark]:
    """Apply the plan and log its remarks. Returns the steps that the cluster rejected.

    `logged_max` bounds the lines of each kind. None: all, for an import without an HTTP response.
    """
    await _log(plan.left_out, "left out", logged_max)
    await _log(plan.no_effect, "no effect", logged_max)
    warnings = [
        Remark({"kind": each.kind, "vhost": each.vhost, "name": each.name}, each.reason)
        for each in plan.warnings
    ]
    await _log(warnings, "warning", logged_max)
    steps = [(step, command) for step in plan.steps for command in step.commands]
    replies = await change_all([command for _, command in steps])
    refused = [
        Remark.on(step.section, step.entity, reply.text)
        for (step, _), reply in zip(steps, replies, strict=True)
        if isinstance(reply, AmqpError)
    ]
    await _log(refused, "left out", logged_max)
    return refused


async def _log(remarks: list[Remark], label: str, logged_max: int | None) -> None:
    logged = remarks[:logged_max]
    for remark in logged:
        logger.warning("definitions: %s: %s: %s", label, remark.subject, remark.reason)
        await yield_if_due()
    if len(remarks) > len(logged):
        logger.warning("definitions: %s: %d more, which the answer names", label, len(remarks) - len(logged))
