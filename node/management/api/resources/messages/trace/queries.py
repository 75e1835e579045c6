"""What each node adds to a trace: its notes, their gaps, and a search of the queues whose groups it leads."""

import heapq
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import aclosing
from itertools import islice
from operator import attrgetter
from typing import Any, Final
from zlib import crc32

from cluster.types import Query
from node.broker.queues.browse import MessageState
from node.management.actions import NodeActions
from node.management.api.resources.messages.history_search import local_search
from node.management.api.resources.messages.search import Filters, FoundMessage
from node.management.stats.keys import read_hold_reason, read_key
from node.management.view.node import NodeView
from node.message.ids import ids_of
from node.session.clients.client import Row
from node.session.tracing.notes import TraceNote
from node.session.tracing.ring import NoteRing, Source, SourceNotes
from node.system.cooperative import filter_cooperatively, map_cooperatively, yield_if_due

SEARCH_TIMEOUT_S: Final = 1.0
"""A node searches its queues for so long, the shortest first. That is half the timeout of a query."""
SEARCHED_MAX: Final = 1_000_000
SEARCHED_BYTES_MAX: Final = 1 << 30
"""Of each state of a queue. Time mostly ends the search before."""
HISTORY_SEARCHED_MAX: Final = 100_000
"""Of a stream or a history, only the newest messages are searched."""
FOUND_MAX: Final = 100
NOTES_MAX: Final = 1_000
SOURCES_MAX: Final = 100
"""In the answer of one node: waiting messages, notes, and the queues and exchanges with the latest news."""
_STATES: Final = (
    MessageState.DELAYED, MessageState.READY, MessageState.HELD, MessageState.OUTBOX, MessageState.RETAINED,
)  # fmt: skip
"""In the order in which a message passes them, so that it does not slip past a search."""


class FindMessage(Query, about="trace"):
    """Each row is a dict with one key. `node` and `since_ms` come once; `note`, `gap`, `waiting`, `searched` repeat.

    Args:
        queue: only this one, without any exchange.
        uids: the queues to search.
    """

    wanted: str
    vhosts: list[str]
    queue: str | None
    uids: list[int]


class RecentLosses(Query, about="losses"):
    """The newest `count`, and the newest of each source, since the caller may not read all. Rows: `node`, `note`.

    Args:
        has_harmless: also the drops that are no losses.
    """

    vhosts: list[str]
    queue: str | None
    count: int
    has_harmless: bool = False

    def wants(self, note: TraceNote) -> bool:
        return note.is_drop if self.has_harmless else note.is_loss


async def answer_find(view: NodeView, actions: NodeActions, query: FindMessage) -> AsyncIterator[list[Row]]:
    """The notes come last: a message that leaves during the search is among them."""
    async for rows in _search(view, query):
        yield rows
    await actions.flush_traces()
    tracer, notes = view.traces, list[TraceNote]()
    rings = (tracer.losses, tracer.timelines, tracer.sampled)
    for ring in rings:
        gaps: list[Row] = []
        for source, kept in _sources(ring, query):
            notes += [note for note in kept.notes if note.ids.has(query.wanted)]
            if (kept.skipped or kept.since_ms) and len(gaps) < SOURCES_MAX and ring is not tracer.sampled:
                gaps.append({"gap": (source, kept.skipped, kept.skipped_at_ms, kept.since_ms)})
            await yield_if_due()
        yield gaps
    newest = heapq.nlargest(NOTES_MAX, notes, attrgetter("at_ms"))
    for start in range(0, len(newest), FOUND_MAX):
        yield [_pack(view, note) for note in newest[start : start + FOUND_MAX]]
        await yield_if_due()
    yield [{"node": view.node_name}, {"since_ms": max(tracer.started_ms, tracer.losses.since_ms)}]


def answer_losses(view: NodeView, query: RecentLosses) -> Iterator[Row | None]:
    yield {"node": view.node_name}
    notes: list[TraceNote] = []
    for _, kept in islice(_sources(view.traces.losses, query), SOURCES_MAX):
        losses = list(islice(filter(query.wants, reversed(kept.notes)), query.count))
        notes += losses[1:]
        yield _pack(view, losses[0]) if losses else None
    yield from (_pack(view, note) for note in heapq.nlargest(query.count, notes, attrgetter("at_ms")))


def _sources(ring: NoteRing, query: FindMessage | RecentLosses) -> Iterator[tuple[Source, SourceNotes]]:
    """The one with the latest news comes first."""
    vhosts = set(query.vhosts)
    for source, kept in reversed(ring.by_source.copy().items()):
        if source.vhost in vhosts and query.queue in (None, source.queue):
            yield source, kept


def _pack(view: NodeView, note: TraceNote) -> Row:
    return {"note": (view.node_name, *note._replace(details=dict(note.details), span=None))}


async def _search(view: NodeView, query: FindMessage) -> AsyncIterator[list[Row]]:
    ends_s, found_count = time.monotonic() + SEARCH_TIMEOUT_S, 0
    led = view.led_machines()

    def weigh(uid: int) -> tuple[int, int, int]:
        """A count of -1: another node has to search the queue."""
        record = view.metadata.topology.queue_by_uid(uid)
        if record is None or (machine := led.get(record.group)) is None:
            return -1, 0, uid
        history = machine.history(uid)
        kept = min(history.count, HISTORY_SEARCHED_MAX) if history is not None else 0
        return sum(machine.backlog(uid)[:2]) + sum(machine.waiting(uid)) + kept, record.group, uid

    queues = await map_cooperatively(weigh, query.uids)
    searched = [uid for count, _, uid in queues if not count]
    for _, group, uid in sorted([each for each in queues if each[0] > 0]):
        if time.monotonic() >= ends_s or found_count >= FOUND_MAX:
            break
        found, is_whole = await _search_queue(view, group, uid, query.wanted, ends_s)
        searched += [uid] if is_whole else []
        found_count += len(found)
        if found:
            yield [{"waiting": (uid, *each)} for each in found]
    groups = {uid: group for _, group, uid in queues}

    def has_stayed(uid: int) -> bool:
        return not view.is_in_cutover(uid) and uid in view.metadata.topology.uids_in(groups[uid])

    yield [{"searched": await filter_cooperatively(has_stayed, searched)}]


async def _search_queue(
    view: NodeView, group: int, uid: int, wanted: str, ends_s: float
) -> tuple[list[Any], bool]:
    """The matches, and whether it has looked at every message."""
    found, is_whole = list[Any](), True
    for state in _STATES:
        if group not in view.queues:
            return found, False
        history = view.queues[group].history(uid) if state == MessageState.RETAINED else None
        offset, stream = 0, view.queues[group].stream(uid)
        if history is not None and history.count > HISTORY_SEARCHED_MAX:
            offset = (
                stream.offset_after(history.count - HISTORY_SEARCHED_MAX)
                if stream
                else history.end - HISTORY_SEARCHED_MAX
            )
            is_whole = False
        if state == MessageState.HELD and stream is not None:
            continue  # what its readers hold is retained too
        search = local_search(view, group, uid, Filters((state,), offset=offset, known_as=wanted), None)
        search.left, search.left_bytes, search.ends_s = SEARCHED_MAX, SEARCHED_BYTES_MAX, ends_s
        async with aclosing(search.results()) as matches:
            async for each in matches:
                place = _place_of(each)
                if state == MessageState.READY and (reason := await _hold_reason(view, group, uid, each)):
                    place["held_by"] = reason
                found.append((ids_of(each.record), place))
                if len(found) == FOUND_MAX:
                    return found, False
        is_whole = is_whole and search.cursor is None and not search.unreadable
    return found, is_whole


async def _hold_reason(view: NodeView, group: int, uid: int, found: FoundMessage) -> str | None:
    record, key = view.metadata.topology.queue_by_uid(uid), None
    if record is not None and record.settings.key_by:
        key = (await read_key(view, group, record.settings.key_by, found.cursor.position[3:])).key
    machine = view.queues.get(group)
    return (
        None if machine is None else read_hold_reason(view, machine, uid, None if key is None else crc32(key))
    )


def _place_of(found: FoundMessage) -> Row:
    state, position = found.run.state, found.cursor.position
    own: dict[MessageState, Row] = {
        MessageState.HELD: {"state": "unacked"},
        MessageState.AHEAD: {"state": "ready"},
        MessageState.READY: {"state": "ready", "position": found.cursor.number},
        MessageState.DELAYED: {"state": "delayed", "deliver_at_ms": position[0]},
        MessageState.OUTBOX: {"state": "outbox"},
        MessageState.RETAINED: {"state": "retained", "offset": position[2]},
    }
    return own[state] | {
        "browse_id": found.browse_id(),
        "since_ms": found.ts or None,
        "redelivered": found.run.returns > 0,
    }
