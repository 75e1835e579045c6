"""Lists that shards hold, and that are too long to count or sort. A client reads them with a cursor."""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Any, Final

from pydantic import Field

from node.management.api import errors
from node.management.api.parsing.models import Count, Model
from node.management.api.request import ApiRequest
from node.management.api.responses.json_writer import LongText
from node.management.api.responses.pagination import PAGE_SIZE_DEFAULT, PAGE_SIZE_MAX
from node.management.interfaces import Command, UnansweredError
from node.session.clients.client import Row
from node.system.cooperative import yield_to_loop

PAGE_CHARACTERS_MAX: Final = 1 << 20
"""Of the texts in a page. The last item may exceed it."""

Rows = AsyncGenerator[tuple[str, Row]]
"""The rows that the caller may see, each with the cursor that resumes after it."""


class PageParams(Model):
    count: Count = Field(PAGE_SIZE_DEFAULT, description=f"Items of a page, from 1 to {PAGE_SIZE_MAX}.")
    cursor: str = Field("", description="`next` of the page before.")


async def page_of(rows: Rows, params: PageParams) -> dict[str, Any]:
    """`items`, and the cursor `next`, which is None at the end. It names no row that is hidden from the caller."""
    if not 1 <= params.count <= PAGE_SIZE_MAX:
        raise errors.bad_request(f"count must be from 1 to {PAGE_SIZE_MAX}")
    check_text("cursor", params.cursor)
    items: list[Row] = []
    last, size = "", 0
    async with aclosing(rows):
        async for cursor, row in rows:
            if last and (len(items) >= params.count or size >= PAGE_CHARACTERS_MAX):  # "" is the start
                return {"items": items, "next": last}
            items.append(row)
            last = cursor
            size += sum([len(value) for value in row.values() if isinstance(value, str)])
            size += sum([value.size_bytes for value in row.values() if isinstance(value, LongText)])
    return {"items": items, "next": None}


def check_text(name: str, text: str) -> str:
    """Raises 400 for what no command can carry."""
    try:
        text.encode()
    except UnicodeEncodeError:
        raise errors.bad_request(f"{name} is not valid Unicode") from None
    return text


async def read_page(request: ApiRequest, shard: int, command: Command) -> bytes:
    """Raises UnansweredError."""
    if not request.view.mqtt.is_ready(shard):
        raise UnansweredError(f"shard {shard} is not ready for MQTT: see `warren status`")
    page = await request.node.changes.read(shard, command)
    await yield_to_loop()  # the replies of all shards may come in one turn
    assert isinstance(page, bytes), page
    return page
