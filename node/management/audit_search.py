"""Searches the audit trail, newest first: the outboxes in this node's metadata, and the streams in a replica."""

import json
import zlib
from collections.abc import AsyncIterator, Iterable
from contextlib import suppress
from typing import Any, Final, NamedTuple

from cluster.interfaces import LostEntry, ReadPending, RepairPending
from node.broker.metadata.audit.trail import STREAMS, Record
from node.broker.queues import commands
from node.broker.queues.commands.special_ids import AUDIT_STREAMS
from node.control.auditor import AUDIT_SHARD, PAGE_HEAD
from node.core import NodeCore
from node.management.administration import Administration
from node.management.awaiting import await_readable
from node.management.queries import read_row
from node.management.stats.cluster import ClusterStats
from node.management.stats.shard_queries import ShardQuery
from node.message.records import read_record
from node.system.cooperative import yield_if_due

PAGES_MAX: Final = 64
"""Pages of each stream that one search unpacks."""
NO_ID: Final = 1 << 64
"""Above all ids."""


class AuditFilter(NamedTuple):
    """`exact`: by field, the value that it must have. `text` is in lower case."""

    exact: dict[str, str]
    text: str
    since_ms: int
    until_ms: int
    has_temporary: bool

    def matches(self, record: Record) -> bool:
        view = record.get("before") or record.get("after") or {}
        names = (record.get("name"), view.get("source"), *record.get("names", ()))
        return (
            record["at_ms"] <= self.until_ms
            and (record.get("until_ms") or record["at_ms"]) >= self.since_ms
            and (self.has_temporary or "is_temporary" not in record)
            and all(
                value in names if field == "name" else value == record.get(field)
                for field, value in self.exact.items()
            )
            and (not self.text or self.text in json.dumps([*record.values()], ensure_ascii=False).lower())
        )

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


class Found(NamedTuple):
    """`next_id`: the search goes on below it; 0: it is over."""

    records: list[Record]
    next_id: int
    is_complete: bool


class AuditPages(ShardQuery, about="audit"):
    """A `Found` for each stream. `befores`: for each, the id below which it is searched."""

    filter: list[Any]
    befores: list[int]
    count: int


async def search(stats: ClusterStats, wanted: AuditFilter, before: int, count: int) -> Found:
    """The outboxes are read first: what has left them by then is in the streams."""
    trail = stats.local.core.metadata.audit
    records = [each for each in trail.summaries() if each["id"] < before and wanted.matches(each)]
    befores = [min(before, next(iter(outbox), NO_ID)) for outbox in trail.outboxes]
    for rows in [list(outbox.values()) for outbox in trail.outboxes]:
        records += await wanted.select((row.text for row in reversed(rows)), before, count + 1)
    query = AuditPages([AUDIT_SHARD], list(wanted), befores, count + 1)
    rows, unreachable = await stats.query_shards(query.shards, lambda _: query)
    parts = [read_row(Found, row) for row in rows]
    next_id = max([part.next_id for part in parts], default=0)
    records += [record for part in parts for record in part.records]
    records = sorted([each for each in records if each["id"] >= next_id], key=lambda each: -each["id"])
    is_complete = not unreachable and all(part.is_complete for part in parts)
    return Found(records[:count], records[count - 1]["id"] if len(records) > count else next_id, is_complete)


async def answer_pages(
    core: NodeCore, changes: Administration, query: AuditPages
) -> AsyncIterator[list[Any]]:
    is_current = await changes.shard_barrier(AUDIT_SHARD)
    if AUDIT_SHARD not in core.shards:
        yield [[]]
        return
    yield [[AUDIT_SHARD]]
    wanted = read_row(AuditFilter, query.filter)
    for stream in STREAMS:
        found = await _search_stream(core, AUDIT_STREAMS[stream], wanted, query.befores[stream], query.count)
        yield [found._replace(is_complete=found.is_complete and is_current)]


async def _search_stream(core: NodeCore, uid: int, wanted: AuditFilter, before: int, count: int) -> Found:
    records: list[Record] = []
    pages_left, is_complete = PAGES_MAX, True
    async for page in _pages(core, uid):
        if page is None:
            is_complete = False
            continue
        lowest_id, made_ms = PAGE_HEAD.unpack_from(page)
        if made_ms < wanted.since_ms:
            break
        if lowest_id < before:
            if not pages_left:
                return Found(records, before, is_complete)
            lines = zlib.decompress(page[PAGE_HEAD.size :]).decode().split("\n")
            records += await wanted.select(reversed(lines), before, count - len(records))
            pages_left, before = pages_left - 1, lowest_id  # an older page may overlap this one
        if len(records) >= count:
            break
    return Found(records, 0, is_complete)


async def _pages(core: NodeCore, uid: int) -> AsyncIterator[bytes | None]:
    """The messages of a stream, newest first. None: one that cannot be read. A merge may move them meanwhile."""
    machine, end = core.shards.get(AUDIT_SHARD), NO_ID
    while machine is not None and core.shards.get(AUDIT_SHARD) is machine:
        history = machine.history(uid)
        if history is None or (offset := min(end, history.end) - 1) < history.start:
            return
        extent, page = next(history.extents(offset)), None
        index, command_offset, first = extent.run[:3]
        with suppress(RepairPending, LostEntry, KeyError):
            try:
                data = core.host.repair.entry(AUDIT_SHARD, index).data
            except ReadPending:
                await await_readable(core)
                continue
            found = commands.find(data, command_offset, first + offset - extent.start, 1)
            page = read_record(found.data, found.offset)[0].body if found.data else None
        end = offset
        yield page
        await yield_if_due()
    yield None  # the replica has left this node
