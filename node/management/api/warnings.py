"""Tells the caller of a change its effects. Scripts depend on its status and 204 has no body, so warnings are headers.

A dry run, and a change with `effects=true`, have the whole outcome as their body.
"""

import logging
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from itertools import islice
from typing import Any, Final

from pydantic import Field

from node.management.api.parsing.models import Flag, Model
from node.management.api.request import ApiRequest
from node.management.consequences import Consequence
from node.management.effects.outcome import Outcome, find_outcome
from node.management.effects.overrides import Override
from node.management.effects.prerequisites import find_missing_upstreams
from node.management.effects.proposal import ProposedChanges

HEADER: Final = "Warren-Warning"
LISTED_MAX: Final = 5
LINE_CHARS_MAX: Final = 500
"""All lines fit the 4 KiB that proxies commonly allow for the headers of a response."""
NAME_CHARS_MAX: Final = 60

logger = logging.getLogger(__name__)


class EffectsParams(Model):
    effects: Flag = Field(default=False, description="Answer with 200 and the effects, as a dry run does.")


async def preview(request: ApiRequest, proposal: ProposedChanges) -> dict[str, Any]:
    """The response of a dry run. It is refused like the change."""
    await request.node.changes.read_barrier()
    return (await _admitted_outcome(request, proposal)).show()


@asynccontextmanager
async def report_effects(
    request: ApiRequest, proposal: ProposedChanges
) -> AsyncIterator[dict[str, Any] | None]:
    """For the block that makes the change. It gets the body of the response, if the caller wants one.

    If the block succeeds, the headers and the log have the warnings. Raises ResourceError before the block if the
    queues have no room for their new settings.
    """
    has_body = request.params(EffectsParams).effects
    outcome = await _admitted_outcome(request, proposal)
    yield outcome.show() if has_body else None
    for line in add_warnings(request, outcome):
        logger.warning("a change by user %r: %s", request.caller.name, line)


async def _admitted_outcome(request: ApiRequest, proposal: ProposedChanges) -> Outcome:
    outcome = await find_outcome(request.view, request.node.stats, proposal)
    request.node.changes.check_room(outcome.growth_bytes)
    outcome.warnings += find_missing_upstreams(request.metadata, proposal)
    return outcome


def add_warnings(request: ApiRequest, outcome: Outcome) -> list[str]:
    """Returns the lines of the header. Each effect is among the first, and so is one overridden setting."""
    first: dict[str, Consequence] = {}
    for each in outcome.warnings:
        first.setdefault(each.effect, each)
    named = dict.fromkeys([*first.values(), *outcome.warnings[:LISTED_MAX]])
    warnings = [_warning_line(each) for each in named]
    overrides = [_override_line(each) for each in outcome.overridden[:LISTED_MAX]]
    lines = [*overrides[:1], *warnings, *overrides[1:]][:LISTED_MAX]
    if (rest := len(outcome.warnings) + len(outcome.overridden) - len(lines)) > 0:
        lines.append(f"and {rest:,} more; a dry run before a change lists all")
    request.response_headers.extend((HEADER, line) for line in lines)
    return lines


def warn(request: ApiRequest, texts: Iterable[str]) -> None:
    """For a change that has no dry run."""
    request.response_headers.extend((HEADER, _fit_header(text)) for text in islice(texts, LISTED_MAX))


def _warning_line(consequence: Consequence) -> str:
    """Long names give way to the reason."""
    names = {field: getattr(consequence, field)[:NAME_CHARS_MAX] for field in ("vhost", "name")}
    return _fit_header(str(consequence._replace(**names)))


def _override_line(override: Override) -> str:
    """It has the commands only if it can have them whole."""
    name, vhost, others = (
        override.names[0][:NAME_CHARS_MAX],
        override.vhost[:NAME_CHARS_MAX],
        len(override.names) - 1,
    )
    subject = f"{override.kind} {name!r}{f' and {others:,} more' if others else ''}"
    finding = override.finding
    line = f"{subject} in the virtual host {vhost!r}: {finding.problem}"
    if finding.remedy:
        line += f". {finding.remedy}"
    whole = f"{line}: {' && '.join(finding.commands)}"
    return whole if finding.commands and _fit_header(whole) == whole else _fit_header(line)


def _fit_header(text: str) -> str:
    """In printable ASCII."""
    escaped = [each if " " <= each <= "~" else ascii(each)[1:-1] for each in text[:LINE_CHARS_MAX]]
    return "".join(escaped)[:LINE_CHARS_MAX]
