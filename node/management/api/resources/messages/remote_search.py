"""Searches a queue of which this node has no replica. The search runs on one that has, a part in each query."""

import time
from base64 import b64decode, b64encode
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing
from dataclasses import fields, replace
from typing import Any, Final

from node.broker.metadata.records import QueueRecord
from node.broker.queues.browse import BrowsedRun, MessageState
from node.broker.queues.commands.provenance import Provenance
from node.management.api.resources.messages.demand import Demand
from node.management.api.resources.messages.history_search import local_search
from node.management.api.resources.messages.search import Cursor, Filters, FoundMessage, Search
from node.management.queries import read_row
from node.management.stats.cluster import ClusterStats
from node.management.stats.shard_queries import ShardQuery
from node.management.view.node import NodeView
from node.message.records import Record
from node.session.clients.client import Row
from node.system.cooperative import yield_if_due

QUERY_TIME_BUDGET_S: Final = 0.5
"""After so long a replica ends its response, well before the timeout of the query."""
RESPONSE_BYTES_MAX: Final = 2 << 20
"""Headers and bodies in one response."""
BODY_PART_BYTES_MAX: Final = 32 << 20
"""Of a single body that is downloaded. Each part reads the whole log entry."""
ROW_BYTES_MAX: Final = 128 << 10
"""Of a body in one row, which is encoded without a pause."""


class MessageSearch(ShardQuery, about="messages"):
    """A part of a search. Each match is a row, followed by rows of its body. The last row says how to go on.

    Args:
        budget: the messages and the bytes that it may still read.
        body: where the wanted part of each body begins and ends.
    """

    uid: int
    filters: Row
    cursor: str
    budget: tuple[int, int]
    matches: int
    body: tuple[int, int]


class RemoteSearch(Search):
    """`matches_max`: how many the caller takes at most. `body_bytes_max`: how much of each body it needs."""

    def __init__(
        self,
        stats: ClusterStats,
        queue: QueueRecord,
        filters: Filters,
        cursor: Cursor | None,
        *,
        matches_max: int,
        body_bytes_max: int,
    ) -> None:
        super().__init__(stats.local.view, queue.group, queue.uid, filters, cursor)
        self._stats = stats
        self._matches_left = matches_max
        self._body_bytes_max = body_bytes_max

    async def results(self) -> AsyncGenerator[FoundMessage]:
        """Raises UnansweredError."""
        while self.cursor is not None and self.has_budget:
            found, (cursor, unreadable, self.left, self.left_bytes) = await self._query(
                self.filters, self.cursor, matches=max(self._matches_left, 1)
            )
            self.unreadable += unreadable
            self._matches_left -= len(found)
            for each in found:
                if (whole := await self._with_body(each)) is not None:
                    yield whole
            self.cursor = cursor and Cursor.parse(cursor)

    async def _with_body(self, found: FoundMessage) -> FoundMessage | None:
        """Fetch what the response lacked of the body. None: the message has just left the queue."""
        parts, size_bytes = [found.record.body], len(found.record.body)
        index, command_offset, record = found.cursor.position[3:]
        only = Filters(self.filters.states, names={(index, command_offset): frozenset([record])})
        if found.cursor.is_by_place:
            only = replace(only, ordered_states=())
        if found.run.state == MessageState.RETAINED:
            only = Filters(self.filters.states, offsets=[found.cursor.position[2]])
        while size_bytes < min(found.size_bytes, self._body_bytes_max):
            again, _ = await self._query(only, found.cursor, matches=1, offset=size_bytes)
            if not again:
                return None
            parts.append(again[0].record.body)
            size_bytes += len(parts[-1])
        return found._replace(record=found.record._replace(body=b"".join(parts)))

    async def _query(
        self, filters: Filters, cursor: Cursor, *, matches: int, offset: int = 0
    ) -> tuple[list[FoundMessage], Any]:
        budget, part = (1, 1) if offset else (self.left, self.left_bytes), (offset, self._body_bytes_max)
        query = MessageSearch(
            [self._group], self._uid, _pack_filters(filters), str(cursor), budget, matches, part
        )
        rows = await self._stats.query_shard(query)
        found: list[tuple[Any, list[bytes]]] = []
        for row in rows[:-1]:
            if isinstance(row, str):
                found[-1][1].append(b64decode(row))
            else:
                found.append((row, []))
            await yield_if_due()
        messages = []
        for row, body in found:
            messages.append(_unpack_found(row, b"".join(body)))
            await yield_if_due()
        return messages, rows[-1]


async def answer_search(view: NodeView, query: MessageSearch) -> AsyncIterator[list[Any]]:
    (group,), (offset, body_bytes_max) = query.shards, query.body
    if group not in view.shards:
        yield [[]]
        return
    search = local_search(view, group, query.uid, _unpack_filters(query.filters), Cursor.parse(query.cursor))
    search.left, search.left_bytes = query.budget
    search.ends_s = time.monotonic() + QUERY_TIME_BUDGET_S
    matches_left, left_bytes = query.matches, BODY_PART_BYTES_MAX if offset else RESPONSE_BYTES_MAX
    search.demand = Demand(matches_left, left_bytes, body_bytes_max)
    part: list[Any] = [[group]]
    part_bytes = 0
    async with aclosing(search.results()) as matches:
        async for each in matches:
            if matches_left == query.matches:  # reading a large entry may have taken all the time
                search.ends_s = max(search.ends_s, time.monotonic() + QUERY_TIME_BUDGET_S / 2)
            part.append(_pack_found(each))
            size_bytes = len(each.record.header) + 200
            body = memoryview(each.record.body)[offset:body_bytes_max]
            for start in range(0, max(len(body), 1), ROW_BYTES_MAX):
                piece = body[start : start + ROW_BYTES_MAX]
                part.append(b64encode(piece).decode())
                size_bytes += len(piece)
                left_bytes, part_bytes, size_bytes = left_bytes - size_bytes, part_bytes + size_bytes, 0
                if part_bytes >= ROW_BYTES_MAX // 4:
                    yield part
                    part, part_bytes = [], 0
                if left_bytes <= 0 or time.monotonic() > search.ends_s:
                    matches_left = 0
                    break
            matches_left -= 1
            if matches_left <= 0:
                break
    yield [*part, (search.cursor and str(search.cursor), search.unreadable, search.left, search.left_bytes)]


def _pack_found(found: FoundMessage) -> list[Any]:
    exchange, routing_key, header, _ = found.record
    head = (exchange, routing_key, b64encode(header).decode())
    row = [str(found.cursor), found.run, found.ts, found.is_dead_letter, head, found.size_bytes]
    return [*row, found.moved_provenance] if found.moved_provenance else row


def _unpack_found(row: Any, body: bytes) -> FoundMessage:
    cursor, (position, state, *run), ts, is_dead_letter, (exchange, routing_key, header), size_bytes = row[:6]
    return FoundMessage(
        Cursor.parse(cursor),
        read_row(BrowsedRun, (tuple(position), MessageState(state), *run)),
        ts,
        is_dead_letter,
        Record(exchange, routing_key, b64decode(header), body),
        size_bytes,
        *map(Provenance._make, row[6:7]),
    )


def _pack_filters(filters: Filters) -> Row:
    """A field that has its default is left out, because the last release fails on one that it does not know."""
    names = filters.names
    given = [each.name for each in fields(filters) if getattr(filters, each.name) != each.default]
    return {name: getattr(filters, name) for name in given} | {
        "header": filters.header,
        "text": None if filters.text is None else filters.text.hex(),
        "names": None if names is None else [(*command, *records) for command, records in names.items()],
    }


def _unpack_filters(row: Row) -> Filters:
    names, ordered = row["names"], row.get("ordered_states")
    return replace(
        Filters(**row),
        states=tuple(map(MessageState, row["states"])),
        header=row["header"] and tuple(row["header"]),
        text=None if row["text"] is None else bytes.fromhex(row["text"]),
        more_headers=tuple(map(tuple, row.get("more_headers", ()))),
        end=row.get("end") and tuple(row["end"]),
        ordered_states=None if ordered is None else tuple(map(MessageState, ordered)),
        names=None if names is None else {(each[0], each[1]): frozenset(each[2:]) for each in names},
    )
