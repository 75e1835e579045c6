"""Conditional requests: reads `If-Match` and `If-None-Match`, and lets a handler run only if they hold.

The check here answers early, and covers a request that turns out to change nothing. The last word has the metadata,
which checks the condition again in the `apply` that makes the change (node/broker/metadata/conditions.py).
"""

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, nullcontext, suppress
from dataclasses import replace
from typing import Final
from weakref import WeakValueDictionary

from node.broker.metadata.conditions import ANY, Condition, Subject
from node.broker.version import Capability
from node.errors import PreconditionFailed
from node.management.api import errors
from node.management.api.request import CONDITION_HEADERS, ApiRequest

_ETAG: Final = re.compile(r'(?:W/)?"[!#-~]*"')
_ETAGS: Final = re.compile(rf"[ \t,]*+(?:{_ETAG.pattern}[ \t]*+(?:,[ \t,]*+|$))+")


class Preconditions:
    def __init__(self) -> None:
        self._locks: WeakValueDictionary[Subject, asyncio.Lock] = WeakValueDictionary()

    @asynccontextmanager
    async def hold(self, request: ApiRequest, subject: Subject | None) -> AsyncIterator[ApiRequest]:
        """The block gets the request with its condition, which holds when the block begins. Raises 400 and 412.

        Nodes of release 1.2 cannot apply a condition. While there are any, only the check here decides, and the
        conditional changes of one object on this node take turns.
        """
        if subject is None:
            raise errors.bad_request(f"this request takes neither {' nor '.join(CONDITION_HEADERS)}")
        condition = Condition(subject, *[_etags(request, header) for header in CONDITION_HEADERS])
        # A new cluster reaches that version soon. No cluster does while a node is down, as during an upgrade.
        if request.metadata.version < Capability.CONDITIONS and not request.view.health.down():
            with suppress(PreconditionFailed):
                await request.require(Capability.CONDITIONS)
        is_applied = request.metadata.version >= Capability.CONDITIONS
        async with nullcontext() if is_applied else self._locks.setdefault(subject, asyncio.Lock()):
            await request.node.changes.catch_up()
            if failure := condition.failure(request.metadata, request.view.cluster_ms()):
                raise failure
            yield replace(request, condition=condition if is_applied else None)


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
