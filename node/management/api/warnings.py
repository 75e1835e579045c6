"""Tells the caller of a change its consequences, in headers: scripts depend on its status, and 204 has no body."""

import logging
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any, Final

from node.management.api.request import ApiRequest
from node.management.consequences import Consequence, ProposedChanges, find_consequences, show_consequences

HEADER: Final = "Warren-Warning"
LISTED_MAX: Final = 5
LINE_CHARS_MAX: Final = 500
"""All lines fit the 4 KiB that proxies commonly allow for the headers of a response."""

logger = logging.getLogger(__name__)


async def preview(request: ApiRequest, proposal: ProposedChanges) -> dict[str, Any]:
    """The response of a dry run."""
    await request.node.changes.read_barrier()
    found = await find_consequences(request.view, request.node.stats, proposal)
    return {"warnings": show_consequences(found)}


@asynccontextmanager
async def warn_of_consequences(request: ApiRequest, proposal: ProposedChanges) -> AsyncIterator[None]:
    """For the block that makes the change. If it succeeds, the response and the log name the consequences."""
    found = await find_consequences(request.view, request.node.stats, proposal)
    yield
    for line in add_warnings(request, found):
        logger.warning("a change by user %r: %s", request.caller.name, line)


def add_warnings(request: ApiRequest, consequences: Sequence[Consequence]) -> list[str]:
    """Returns the lines of the header. Each effect is among the first."""
    first: dict[str, Consequence] = {}
    for each in consequences:
        first.setdefault(each.effect, each)
    named = list(dict.fromkeys([*first.values(), *consequences[:LISTED_MAX]]))[:LISTED_MAX]
    lines = [_header_line(each) for each in named]
    if len(consequences) > len(named):
        lines.append(f"and {len(consequences) - len(named):,} more; a dry run before a change lists all")
    request.response_headers.extend((HEADER, line) for line in lines)
    return lines


def _header_line(consequence: Consequence) -> str:
    """In printable ASCII. Long names give way to the reason."""
    names = {field: getattr(consequence, field)[:60] for field in ("vhost", "name")}
    text = str(consequence._replace(**names))
    return "".join([each if " " <= each <= "~" else ascii(each)[1:-1] for each in text])[:LINE_CHARS_MAX]
