"""Joins the answers of all nodes, and leaves out what the caller may not read."""

import heapq
from collections import defaultdict
from functools import partial
from operator import attrgetter
from typing import Any, Final

from pydantic import Field

from cluster.roster import node_name_of
from cluster.types import Query
from node.broker.metadata.records import QueueRecord
from node.management.api import errors
from node.management.api.parsing.models import Count, Flag, Model, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.resources.messages.search import checked_id
from node.management.api.resources.messages.trace import wording
from node.management.api.resources.messages.trace.queries import FOUND_MAX, FindMessage, RecentLosses
from node.management.queries import read_row
from node.message.field_types import shown, shown_text
from node.message.ids import MessageIds
from node.session.access.access_control import topic_error
from node.session.access.remote_grant import RemoteGrant
from node.session.clients.client import Row
from node.session.tracing.notes import TraceNote
from node.session.tracing.ring import Source
from node.system.cooperative import filter_cooperatively, map_cooperatively, yield_if_due

EVENTS_MAX: Final = 500
LISTED_MAX: Final = 20
"""Queues that were not searched, and gaps."""
LOSSES_MAX: Final = 100


class ScopeParams(Model):
    vhost: str | None = Field(None, description="By default all that the caller can access.")
    queue: str | None = Field(None, description="By default all that the caller may read.")


class TraceParams(ScopeParams):
    id: str = Field(description="A message id, a correlation id, a trace id or a whole `traceparent`.")


class LossParams(ScopeParams):
    count: Count = 20
    all: Flag = Field(
        default=False, description="Also duplicates, and messages that were only for listeners."
    )


class Trace(Resource, path="trace"):
    """What became of a message."""

    @takes(query=TraceParams)
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Find where it waits, or when and why it left. `coverage` says what the answer cannot know."""
        params, sight = request.params(TraceParams), _Visibility(request)
        if not (wanted := checked_id("id", params.id)):
            raise errors.bad_request("id must be a message id, a correlation id or a trace id")
        vhosts = sight.vhosts(params)
        queues = await sight.queues(vhosts, params.queue)
        rows, silent = await _query_nodes(request, FindMessage(wanted, vhosts, params.queue, list(queues)))
        events, waiting = await sight.events(rows["note"]), await sight.waiting(rows["waiting"], queues)
        searched = {uid for uids in rows["searched"] for uid in uids}
        rest = await filter_cooperatively(lambda record: record.uid not in searched, queues.values())
        unsearched, gaps = await sight.readable(rest), await sight.gaps(rows["gap"])
        coverage = {
            "since_ms": max(rows["since_ms"]),
            "silent_nodes": silent,
            "searched_queues": 0 if sight.is_remote else len(queues) - len(rest),
            "unsearched": [{"vhost": each.vhost, "queue": each.name} for each in unsearched[:LISTED_MAX]],
            "unsearched_count": len(unsearched),
            "gaps": gaps[:LISTED_MAX],
            "gap_count": len(gaps),
        }
        is_truncated = len(events) > EVENTS_MAX or len(waiting) >= FOUND_MAX
        verdict, summary = wording.verdict_of(waiting, events)
        return {
            "id": shown_text(wanted),
            "verdict": verdict,
            "summary": summary,
            "waiting": waiting[:FOUND_MAX],
            "events": events[-EVENTS_MAX:],
            "is_truncated": is_truncated,
            "coverage": coverage,
            "caveats": wording.caveats_of(coverage, is_truncated=is_truncated),
        }


class TraceLosses(Resource, path="trace/losses"):
    """The messages that were lost last."""

    @takes(query=LossParams)
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """List up to 100, the newest first. A noisy queue or exchange does not push out the last loss of another."""
        params, sight = request.params(LossParams), _Visibility(request)
        count = min(params.count, LOSSES_MAX)
        query = RecentLosses(sight.vhosts(params), params.queue, count, params.all)
        rows, silent = await _query_nodes(request, query)
        events = await sight.events(rows["note"][::-1])  # those of one millisecond keep their order
        return {"events": _latest_of_all_sources(events, count)[::-1], "silent_nodes": silent}


def _latest_of_all_sources(events: list[Row], count: int) -> list[Row]:
    """The last `count`, except that a noisy queue or exchange pushes out the last event of no other."""
    last_by_source = {
        (each["vhost"], each["queue"], None if each["queue"] else each["exchange"]): index
        for index, each in enumerate(events)
    }
    lasts = set(last_by_source.values())
    kept = heapq.nlargest(count, range(len(events)), lambda index: (index in lasts, index))
    return [events[index] for index in sorted(kept)]


async def _query_nodes(request: ApiRequest, query: Query) -> tuple[dict[str, list[Any]], list[str]]:
    """The rows by their kind, and the silent nodes."""
    by_kind: dict[str, list[Any]] = defaultdict(list)
    for row in (await request.node.queries.ask_all(query)).rows:
        for kind, value in row.items():
            by_kind[kind].append(value)
    silent = set(request.view.names.values()) - set(by_kind["node"])
    return by_kind, sorted(set(map(node_name_of, silent)))


class _Visibility:
    """What one caller may see: the notes of queues that it may read, and those of exchanges that it could bind to.

    Nobody can bind to the default exchange. A note there belongs to the queue that its routing key names, too.

    Attributes:
        is_remote: a server decides its permissions, and is asked only about what would be shown.
    """

    def __init__(self, request: ApiRequest) -> None:
        self._request = request
        self.is_remote = isinstance(request.caller.grant, RemoteGrant)

    def vhosts(self, params: ScopeParams) -> list[str]:
        """Raises 401 or 404."""
        request, vhost = self._request, params.vhost
        if vhost is None:
            grant = request.caller.grant  # the tag administrator opens no vhost of a server's user
            return [each for each in request.accessible_vhosts() if grant is None or grant.may_enter(each)]
        if not request.may_enter(vhost):
            raise errors.not_allowed("User not authorised to access virtual host")
        errors.found_or_404(request.metadata.topology.exchange(vhost, ""))
        return [vhost] if request.caller.grant is None or request.caller.grant.may_enter(vhost) else []

    async def queues(self, vhosts: list[str], name: str | None) -> dict[int, QueueRecord]:
        topology, records = self._request.metadata.topology, list[QueueRecord]()
        for vhost in vhosts:
            records += topology.queues(vhost) if name is None else filter(None, [topology.queue(vhost, name)])
            await yield_if_due()
        records = records if self.is_remote else await self.readable(records)
        return dict(zip(map(attrgetter("uid"), records), records, strict=True))

    async def readable(self, records: list[QueueRecord]) -> list[QueueRecord]:
        if not self.is_remote:
            return await filter_cooperatively(
                lambda each: self._allows(Source(each.vhost, each.name)), records
            )
        return [each for each in records[:LISTED_MAX] if await self._may_read(Source(each.vhost, each.name))]

    async def waiting(self, rows: list[Any], queues: dict[int, QueueRecord]) -> list[Row]:
        """A message that moves on during the search is found twice. Its last place counts."""
        found = {}
        for uid, ids, place, *_ in rows:
            record = queues[uid]
            if await self._may_read(Source(record.vhost, record.name)):
                shown_place = {
                    "vhost": record.vhost,
                    "queue": record.name,
                    "text": wording.waiting_text(place),
                }
                shown_ids = await self._show_ids(record.vhost, read_row(MessageIds, ids))
                found[uid, place["browse_id"]] = shown_place | place | shown_ids
            await yield_if_due()
        return list(found.values())

    async def events(self, rows: list[Any]) -> list[Row]:
        return [
            self._show(node, note) | await self._show_ids(note.vhost, note.ids)
            for node, note in _dedupe_and_sort(await map_cooperatively(_unpack, rows))
            if await self._may_read(Source(note.vhost, note.queue, note.ids.exchange), note.ids.routing_key)
        ]

    async def gaps(self, rows: list[Any]) -> list[Row]:
        """The replicas of a queue skip the same messages. Each node skips its own at an exchange."""
        merged: dict[Source, tuple[int, int, int]] = {}
        for fields, skipped, at_ms, since_ms, *_ in rows:
            source = read_row(Source, fields)
            before = merged.get(source, (0, 0, 0))
            total = max(before[0], skipped) if source.queue else before[0] + skipped
            merged[source] = (total, max(before[1], at_ms), max(before[2], since_ms))
        return [
            {
                "vhost": source.vhost,
                "queue": source.queue or None,
                "exchange": None if source.queue else shown_text(source.exchange),
                "skipped": skipped,
                "skipped_at_ms": at_ms or None,
                "since_ms": since_ms or None,
            }
            for source, (skipped, at_ms, since_ms) in sorted(merged.items(), key=lambda item: -item[1][1])
            if await self._may_read(source)
        ]

    async def _may_read(self, source: Source, routing_key: str | None = None) -> bool:
        await yield_if_due()
        return await self._request.decided(partial(self._allows, source, routing_key))

    def _allows(self, source: Source, routing_key: str | None = None) -> bool:
        vhost, queue, exchange = source
        kind, name = ("queue", queue) if queue else ("exchange", exchange)
        if not self._request.may("read", vhost, name, kind):
            return False
        if queue or routing_key is None:
            return True
        if not exchange:
            return self._request.may("read", vhost, routing_key)
        return not topic_error(self._request.principal_in(vhost), "read", exchange, [routing_key])

    async def _show_ids(self, vhost: str, ids: MessageIds) -> Row:
        """A key may name a queue, as a dead letter's often names its source. It is then left out for strangers."""
        key = ids.routing_key
        is_name = key and (not ids.exchange or self._request.metadata.topology.queue(vhost, key) is not None)
        is_hidden = is_name and not await self._may_read(Source(vhost, key))
        return {
            "exchange": shown_text(ids.exchange),
            "routing_key": "" if is_hidden else shown_text(key),
            "message_id": shown_text(ids.message_id) or None,
            "correlation_id": shown_text(ids.correlation_id) or None,
            "trace_id": ids.trace_id or None,
        }

    def _show(self, node: str, note: TraceNote) -> Row:
        details = shown(dict(note.details))
        if "user" in details and not self._request.may_act_for(details["user"], Tag.MONITORING):
            details = {
                name: details[name] for name in details.keys() - {"user", "connection", "consumer", "error"}
            }
            details |= {"error": "the publisher was told why"} if "error" in note.details else {}
        return {
            "at_ms": note.at_ms,
            "event": note.event,
            "is_loss": note.is_loss,
            "is_followed": bool(note.order),
            "node": node_name_of(node),
            "vhost": note.vhost,
            "queue": note.queue or None,
            "details": details,
            "text": wording.event_text(note.event, details),
        }


def _unpack(row: list[Any]) -> tuple[str, TraceNote]:
    note = read_row(TraceNote, row[1:])
    return row[0], note._replace(
        ids=read_row(MessageIds, note.ids), name=tuple(note.name), order=tuple(note.order)
    )


def _dedupe_and_sort(notes: list[tuple[str, TraceNote]]) -> list[tuple[str, TraceNote]]:
    """Each fact once, by time. Clocks differ, so a step in a queue is never put before the step that it follows."""
    followed = {(note.name, note.event) for _, note in notes if note.order}
    facts: dict[object, tuple[str, TraceNote]] = {}
    for node, note in notes:
        if note.order or (note.name, note.event) not in followed:
            facts.setdefault(note.order or (note.name, note.event, note.at_ms), (node, note))
    ordered, latest_ms = [], dict[tuple[int, ...], int]()
    for node, note in sorted(
        facts.values(), key=lambda fact: (fact[1].order, fact[1].event.startswith("dead_"))
    ):
        at_ms = latest_ms[note.order[:-1]] = max(
            note.at_ms, latest_ms.get(note.order[:-1], 0) if note.order else 0
        )
        ordered.append((node, note._replace(at_ms=at_ms)))
    return sorted(ordered, key=lambda fact: fact[1].at_ms)
