"""Searches the audit trail, newest first: the outboxes in this node's metadata, and the streams in a replica."""

import heapq
import json
import zlib
from collections.abc import AsyncIterator, Iterable
from contextlib import suppress
from typing import Any, Final, NamedTuple

from cluster.interfaces import LostEntry, ReadPending, RepairPending
from node.broker.metadata.audit.sections import LEGACY_SHARED_STREAMS, OTHER_USERS
from node.broker.metadata.audit.trail import Record
from node.broker.queues import commands
from node.broker.queues.commands.special_ids import AUDIT_STREAMS
from node.control.audit_archiver import AUDIT_SHARD, MIXED_PAGE_HEAD, PAGE_HEAD
from node.management.administration import Administration
from node.management.queries import read_row
from node.management.stats.cluster import ClusterStats
from node.management.stats.shard_queries import ShardQuery
from node.management.view.node import NodeView
from node.message.records import read_record
from node.system.cooperative import yield_if_due

SEARCHED_BYTES_MAX: Final = 16 << 20
"""What one search unpacks. A page counts as at least `PAGE_BYTES_MIN`."""
PAGE_BYTES_MIN: Final = 8 << 10
ABOVE_ALL_IDS: Final = 1 << 64
"""Above all ids."""
BROKER_ACTOR: Final = "(broker)"
"""Stands for the user in what the broker has done by itself."""


class AuditFilter(NamedTuple):
    """`exact`: by field, the value that it must have. `text` and `actor` are in lower case."""

    exact: dict[str, str]
    text: str
    since_ms: int
    until_ms: int
    includes_temporary: bool
    actor: str = ""

    def matches(self, record: Record) -> bool:
        view = record.get("before") or record.get("after") or {}
        names = (record.get("name"), view.get("source"), *record.get("names", ()))
        return (
            record["at_ms"] <= self.until_ms
            and (record.get("until_ms") or record["at_ms"]) >= self.since_ms
            and (self.includes_temporary or "is_temporary" not in record)
            and all(
                value in names if field == "name" else value == record.get(field)
                for field, value in self.exact.items()
            )
            and self.matches_actor(record.get("user"))
            and (not self.text or self._matches_text(record))
        )

    def matches_actor(self, user: str | None) -> bool:
        return self.actor in (user or BROKER_ACTOR).lower()

    def _matches_text(self, record: Record) -> bool:
        values = json.dumps([record.get("user") or BROKER_ACTOR, *record.values()], ensure_ascii=False)
        # The values have their quotes and backslashes escaped.
        escaped = json.dumps(self.text, ensure_ascii=False)[1:-1]
        return any(each in values.lower() for each in (self.text, escaped))

    async def select(self, lines: Iterable[str], before: int, count: int) -> list[Record]:
        """The first matches among records in JSON whose ids are below `before`."""
        needles = [json.dumps(value) for value in self.exact.values()]
        found: list[Record] = []
        for line in lines:
            if len(found) >= count:
                break
            if all(needle in line for needle in needles):
                record = json.loads(line)
                if record["id"] < before and self.matches(record):
                    found.append(record)
            await yield_if_due()
        return found


class SearchResult(NamedTuple):
    """`next_id`: the search goes on below it; 0: it is over."""

    records: list[Record]
    next_id: int
    is_complete: bool


_OUT_OF_REACH: Final = SearchResult([], 0, is_complete=False)


class AuditPages(ShardQuery, about="audit"):
    """One row, a `SearchResult`.

    Args:
        befores: the id below which each mixed stream is searched, and then that for the sections.
    """

    filter: list[Any]
    befores: list[int]
    count: int


async def search(stats: ClusterStats, wanted: AuditFilter, before: int, count: int) -> SearchResult:
    """The outboxes are read first: what has left them by then is in the streams."""
    trail = stats.local.view.metadata.audit
    outboxes = trail.outboxes.by_stream
    records = [each for each in trail.summaries() if each["id"] < before and wanted.matches(each)]
    befores = [
        min(before, next(iter(outboxes.get(stream, ())), ABOVE_ALL_IDS)) for stream in LEGACY_SHARED_STREAMS
    ]
    rows = heapq.merge(*[list(reversed(outbox.items())) for outbox in outboxes.values()], reverse=True)
    records += await wanted.select((row.text for uid, row in rows if uid < before), before, count + 1)
    query = AuditPages([AUDIT_SHARD], list(wanted), [*befores, before], count + 1)
    answers = (await stats.query_shards(query.shards, lambda _: query)).rows
    archived, next_id, is_complete = read_row(SearchResult, answers[0]) if answers else _OUT_OF_REACH
    records = _newest_records(records + archived, next_id)
    if len(records) > count:
        next_id = records[count - 1]["id"]
    return SearchResult(records[:count], next_id, is_complete)


def displaced_ms_by_user(view: NodeView, wanted: AuditFilter) -> dict[str, int]:
    """The users whose displaced records might have matched, each with the time of the last. "" is the broker."""
    user, found = wanted.exact.get("user"), dict[str, int]()
    for section in view.metadata.audit.outboxes.sections.values():
        is_named = user in (None, section.user) and wanted.matches_actor(section.user)
        is_wanted = is_named or section.user == OTHER_USERS
        if is_wanted and section.displaced_ms >= max(wanted.since_ms, 1):
            found[section.user] = max(found.get(section.user, 0), section.displaced_ms)
    return found


def _newest_records(records: list[Record], lowest_id: int = 0) -> list[Record]:
    """Each once, because pages may overlap each other and the outboxes."""
    by_id = {each["id"]: each for each in records if each["id"] >= lowest_id}
    return [by_id[uid] for uid in sorted(by_id, reverse=True)]


async def answer_pages(
    view: NodeView, changes: Administration, query: AuditPages
) -> AsyncIterator[list[Any]]:
    is_current = await changes.shard_barrier(AUDIT_SHARD)
    if AUDIT_SHARD not in view.shards:
        yield [[]]
        return
    yield [[AUDIT_SHARD]]
    found = await _StreamSearch(view, read_row(AuditFilter, query.filter)).run(query.befores, query.count)
    yield [found._replace(is_complete=found.is_complete and is_current)]


class _Page(NamedTuple):
    """Pages sort by `rank`: the negative of an id that is above all that are wanted of this one."""

    rank: int
    stream: int
    offset: int
    lowest_id: int


class _StreamSearch:
    """Reads the pages of all streams in this node's replica, those with the highest ids first."""

    def __init__(self, view: NodeView, wanted: AuditFilter) -> None:
        self._view = view
        self._machine = view.shards[AUDIT_SHARD]
        self._filter = wanted
        self._next_pages: list[_Page] = []  # a heap, with one page of each stream
        self._is_complete = True

    async def run(self, befores: list[int], count: int) -> SearchResult:
        for stream, uid in enumerate(AUDIT_STREAMS):
            if self._machine.has_queue(uid):
                before = befores[min(stream, len(befores) - 1)]
                await self._push_older_page(stream, await self._find_end_offset(stream, before), before)
        records: list[Record] = []
        left_bytes, first_rank = SEARCHED_BYTES_MAX, self._next_pages[0].rank if self._next_pages else 0
        while self._next_pages and (len(records) < count or -self._next_pages[0].rank > records[-1]["id"]):
            page = heapq.heappop(self._next_pages)
            if left_bytes <= 0 and page.rank > first_rank:  # so the cursor has moved
                return SearchResult(records, -page.rank, self._is_complete)
            body = await self._read(page.stream, page.offset)
            head = MIXED_PAGE_HEAD if page.stream in LEGACY_SHARED_STREAMS else PAGE_HEAD
            text = zlib.decompress(body[head.size :]).decode() if body else ""
            left_bytes -= max(len(text), PAGE_BYTES_MIN)
            if found := await self._filter.select(reversed(text.splitlines()), -page.rank, count):
                records = _newest_records(records + found)[:count]
            await self._push_older_page(page.stream, page.offset, page.lowest_id)
        return SearchResult(records, 0, self._is_complete)

    async def _find_end_offset(self, stream: int, before: int) -> int:
        """An offset from which on no page has a lower id. The lowest ids of a stream's pages never fall."""
        history = self._machine.history(AUDIT_STREAMS[stream])
        low, high = (history.start, history.end) if history is not None else (0, 0)
        offset = high - 1  # most searches begin there
        while low < high:
            body = await self._read(stream, offset)
            if body and MIXED_PAGE_HEAD.unpack_from(body)[0] >= before:
                high = offset
            else:
                low = offset + 1
            offset = (low + high) // 2
        return high

    async def _push_older_page(self, stream: int, end: int, before: int) -> None:
        """Find the last page before an offset that has a lower id than `before`."""
        history = self._machine.history(AUDIT_STREAMS[stream])
        while history is not None and (end := end - 1) >= history.start:
            if not (body := await self._read(stream, end)):
                continue
            lowest_id, made_ms = MIXED_PAGE_HEAD.unpack_from(body)
            if made_ms < self._filter.since_ms:
                return
            if lowest_id < before:
                above = before if stream in LEGACY_SHARED_STREAMS else PAGE_HEAD.unpack_from(body)[2] + 1
                heapq.heappush(self._next_pages, _Page(-min(above, before), stream, end, lowest_id))
                return

    async def _read(self, stream: int, offset: int) -> bytes:
        """Empty: the stream has dropped the page, or it cannot be read. A merge may move it meanwhile."""
        view = self._view
        await yield_if_due()
        while view.shards.get(AUDIT_SHARD) is self._machine:
            history = self._machine.history(AUDIT_STREAMS[stream])
            if history is None or not history.start <= offset < history.end:
                return b""
            extent = next(history.extents(offset))
            index, command_offset, first = extent.run[:3]
            with suppress(RepairPending, LostEntry, KeyError):
                try:
                    data = view.entry(AUDIT_SHARD, index).data
                except ReadPending:
                    await view.await_disk_read()
                    continue
                found = commands.find(data, command_offset, first + offset - extent.start, 1)
                if found.data:
                    return read_record(found.data, found.offset)[0].body
            break
        self._is_complete = False
        return b""
