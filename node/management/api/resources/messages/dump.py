"""`.../dump`: the node's side of `warren dump`. It pages as `.../messages` does, and decodes nothing."""

import json
import sys
from contextlib import aclosing
from typing import Final

from node.broker.queues.browse import MessageState
from node.management.api.parsing.models import takes
from node.management.api.request import ApiRequest
from node.management.api.resource import LARGE_MESSAGE_BYTES, Payload, Resource
from node.management.api.resources.messages.browse import (
    BrowseParams,
    authorized_queue,
    browse_params,
    continuation,
    search_in,
)
from node.management.api.resources.messages.search import FoundMessage
from node.message.dumped import DumpedMessage, pack_message
from node.message.records import stored_form

PAGE_MESSAGES_MAX: Final = 4000
PAGE_BYTES_MAX: Final = 4 << 20
"""A page ends with the message that passes this."""


class DumpMessages(Resource, path="queues/{vhost}/{queue}/dump", is_long=True):
    """The messages of a queue or a stream, as they are stored."""

    message_bytes = LARGE_MESSAGE_BYTES

    @takes(query=BrowseParams)
    async def get(self, request: ApiRequest) -> Payload:
        """Get a page of them, selected as by `.../messages` with `order=complete`, and never truncated.

        A line of JSON has `ids`, `next` and `unreadable`. The messages follow in the internal form of `warren dump`.
        """
        record = await authorized_queue(request)
        params = browse_params(request)
        count = min(params.count, PAGE_MESSAGES_MAX)
        search, bound = await search_in(
            request,
            record,
            params,
            ordered_states=tuple(MessageState),
            count=count,
            body_bytes_max=sys.maxsize,
            page_bytes_max=PAGE_BYTES_MAX,
        )
        ids: list[str] = []
        packed: list[bytes] = []
        size_bytes = 0
        async with aclosing(search.results()) as matches:
            async for each in matches:
                if len(ids) == count or size_bytes >= PAGE_BYTES_MAX:
                    search.cursor = each.cursor
                    break
                ids.append(each.browse_id())
                packed.append(pack_message(dumped_of(each)))
                size_bytes += len(packed[-1])
        head = {"ids": ids, **await continuation(request, record, search, bound)}
        return Payload(b"".join([json.dumps(head).encode(), b"\n", *packed]))


def dumped_of(found: FoundMessage) -> DumpedMessage:
    state, position = found.run.state, found.cursor.position
    return DumpedMessage(
        stored_form(found.record),
        position[0] if state == MessageState.DELAYED else 0,
        found.is_dead_letter,
        found.ts,
        position[2] if state == MessageState.RETAINED else -1,
    )
