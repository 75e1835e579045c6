"""Conditional requests: reads `If-Match` and `If-None-Match`, and lets a handler run only if they hold.

The check here answers early, and covers a request that turns out to change nothing. The last word has the metadata,
which checks the condition again in the `apply` that makes the change (node/broker/metadata/conditions.py).
"""

import re
from dataclasses import replace
from typing import Final

from node.broker.metadata.conditions import ANY, Condition, Subject
from node.management.api import errors
from node.management.api.request import CONDITION_HEADERS, ApiRequest

_ETAG: Final = re.compile(r'(?:W/)?"[!#-~]*"')
_ETAGS: Final = re.compile(rf"[ \t,]*+(?:{_ETAG.pattern}[ \t]*+(?:,[ \t,]*+|$))+")


async def with_condition(request: ApiRequest, subject: Subject | None) -> ApiRequest:
    """Return the request with its condition, which holds now. Raises 400 and 412."""
    if subject is None:
        raise errors.bad_request(f"this request takes neither {' nor '.join(CONDITION_HEADERS)}")
    condition = Condition(subject, *[_etags(request, header) for header in CONDITION_HEADERS])
    await request.node.changes.catch_up()
    if failure := condition.failure(request.metadata, request.view.cluster_ms()):
        raise failure
    return replace(request, condition=condition)


def _etags(request: ApiRequest, header: str) -> tuple[str, ...]:
    """Of all lines of a header. Raises 400."""
    lines = [value for name, value in request.headers.items() if name.lower() == header.lower()]
    if not lines:
        return ()
    text = ",".join(lines).strip()
    if text == ANY:
        return (ANY,)
    if not _ETAGS.fullmatch(text):
        raise errors.bad_request(f"{header} must be * or a list of ETags, each with its double quotes")
    return tuple(_ETAG.findall(text))
