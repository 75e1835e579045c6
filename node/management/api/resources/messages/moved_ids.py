"""Translates between the provenances of messages, which ids and cursors have, and their places after a move.

There is no table. Each copy in the log has its provenance, and provenances ascend with places, so this is a binary
search over the entries of the queue.
"""

import time
from bisect import bisect_right
from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from operator import attrgetter, itemgetter
from typing import Any, Final, NamedTuple

from cluster.interfaces import LostEntry, RepairPending
from node.broker.metadata.records import NO_MOVE, QueueRecord
from node.broker.queues.commands import hollow
from node.broker.queues.commands.framing import MalformedCommand
from node.broker.queues.commands.provenance import NO_PROVENANCE, Provenance
from node.broker.queues.moves.entry_runs import EntryRuns
from node.management.stats.cluster import ClusterStats
from node.management.stats.shard_queries import ShardQuery
from node.management.view.node import NodeView
from node.system.cooperative import yield_if_due

QUERY_TIME_BUDGET_S: Final = 0.5
"""After so long a replica ends its response, well before the timeout of the query."""
IDS_PER_QUERY_MAX = 2_000
EARLY_STOP_ENTRIES_MIN = 1_024
"""After so many entries, and whenever they have doubled, a search looks whether it needs any later ones."""


class TranslateIds(ShardQuery, about="provenances"):
    """The first row is the generation of the queue. A row follows for each of the first `ids`, which ascend."""

    uid: int
    ids: list[tuple[int, int, int, int]]
    is_reverse: bool


async def translate(
    stats: ClusterStats, record: QueueRecord, ids: Sequence[Provenance], *, is_reverse: bool = False
) -> tuple[int, dict[Provenance, Provenance]]:
    """The generation of a queue, and the places of these provenances, or the reverse. A place has that generation.

    A message that is gone gets an id between those of its neighbours, which may be that of the next one.
    """
    metadata = stats.local.view.metadata
    if metadata.moves.last(record.uid) is NO_MOVE:
        return 0, dict(zip(ids, ids, strict=True))
    left, found = sorted(set(ids)), dict[Provenance, Provenance]()
    while True:
        query = TranslateIds([record.group], record.uid, [*left[:IDS_PER_QUERY_MAX]], is_reverse)
        generation, *rows = await stats.query_shard(query)
        found.update(zip(left, map(Provenance._make, rows), strict=False))
        if not (left := left[len(rows) :]):
            return generation, found


async def answer_translation(view: NodeView, query: TranslateIds) -> AsyncIterator[list[Any]]:
    (group,), ids = query.shards, list(map(Provenance._make, query.ids))
    if (machine := view.shards.get(group)) is None:
        yield [[]]
    elif (queue := machine.stored_queues().get(query.uid)) is None:
        yield [[group], 0, *ids]
    else:
        translator, rows = (
            _Translator(view, group, EntryRuns(queue), ids, is_reverse=query.is_reverse),
            list[Provenance](),
        )
        ends_s = 0.0
        for sought in ids:
            rows.append(await translator.translate(sought))
            if time.monotonic() > (ends_s := ends_s or time.monotonic() + QUERY_TIME_BUDGET_S):
                break
            await yield_if_due()
        yield [[group], queue.generation, *rows] if view.shards.get(group) is machine else [[]]


class _Span(NamedTuple):
    """Consecutive messages: the id of the first as the caller has it, and as it wants it."""

    given: Provenance
    wanted: Provenance
    messages: int


class _Translator:
    """For one query. The queue may change meanwhile: its blocks do not, and an entry that dies is left out."""

    def __init__(
        self, view: NodeView, group: int, runs: EntryRuns, ids: list[Provenance], *, is_reverse: bool
    ) -> None:
        self._view = view
        self._group = group
        self._runs = runs
        self._is_reverse = is_reverse
        self._highest_sought_id = max(filter(self._needs_search, ids), default=NO_PROVENANCE)
        self._indexes: list[int] | None = None
        self._first_span_by_index: dict[int, _Span] = {}
        self._damaged_indexes: list[int] = []
        self._last_read: tuple[int, list[_Span]] = (0, [])

    async def translate(self, sought: Provenance) -> Provenance:
        if not self._needs_search(sought):
            return sought
        if self._is_reverse and (own := await self._read(sought.log_index, [sought.command_offset])):
            return own[0].wanted.after(sought.record - own[0].given.record)
        before, behind = await self._neighbours(sought)
        if before and before.given <= sought < before.given.after(before.messages):
            return before.wanted.after(sought.record - before.given.record)
        end = before.wanted.after(before.messages) if before else NO_PROVENANCE
        for index in () if self._is_reverse else sorted(self._damaged_indexes):
            if end.log_index < index and (behind is None or index < behind.wanted.log_index):
                place = min(next(self._runs.places_in(index)))
                return Provenance(self._runs.generation, *place)  # a search counts it as unreadable
        # A cursor at the end of a run must stay in its command, by which `browse` finds the run again.
        return (
            end
            if behind is None or (before and sought == before.given.after(before.messages))
            else behind.wanted
        )

    def _needs_search(self, sought: Provenance) -> bool:
        return sought.log_index > 0 and (self._is_reverse or sought.generation < self._runs.generation)

    async def _neighbours(self, sought: Provenance) -> tuple[_Span | None, _Span | None]:
        """The last span that does not begin behind an id, and the next."""
        if self._indexes is None:
            self._indexes = await self._list_entries()
        indexes = self._indexes
        low, high = 0, len(indexes)
        while low < high:
            middle = (low + high) // 2
            if indexes[middle] not in self._first_span_by_index and not await self._spans_in(indexes[middle]):
                del indexes[middle]
                high -= 1
            elif self._first_span_by_index[indexes[middle]].given <= sought:
                low = middle + 1
            else:
                high = middle
        spans = (
            (await self._spans_in(indexes[low - 1]) or [self._first_span_by_index[indexes[low - 1]]])
            if low
            else []
        )
        at = bisect_right(spans, sought, key=attrgetter("given"))
        following = self._first_span_by_index[indexes[low]] if low < len(indexes) else None
        return spans[at - 1] if at else None, spans[at] if at < len(spans) else following

    async def _list_entries(self) -> list[int]:
        """Ascending, up to one that lies behind all ids. So the messages that came since a move cost little."""
        bounded, due_count = [], EARLY_STOP_ENTRIES_MIN
        for each in self._runs.blocks():
            bounded.append(each)
            await yield_if_due()
        for low, block in sorted(bounded, key=itemgetter(0)):
            if len(self._runs.by_index) >= due_count:
                due_count, whole = (
                    2 * len(self._runs.by_index),
                    sorted(filter(low.__gt__, self._runs.by_index)),
                )
                if (
                    whole
                    and (spans := await self._spans_in(whole[-1]))
                    and spans[0].given > self._highest_sought_id
                ):
                    return whole
            self._runs.add(block)
            await yield_if_due()
        return sorted(self._runs.by_index)

    async def _spans_in(self, index: int) -> list[_Span]:
        if self._last_read[0] != index:
            offsets = set[int]()
            for places in self._runs.places_in(index):
                offsets |= {offset for _, offset, _ in places}
                await yield_if_due()
            self._last_read = (index, await self._read(index, sorted(offsets)))
        if spans := self._last_read[1]:
            self._first_span_by_index[index] = spans[0]
        return spans

    async def _read(self, index: int, command_offsets: list[int]) -> list[_Span]:
        data, spans = await self._entry_data(index), []
        for offset in command_offsets if data else ():
            with suppress(MalformedCommand):  # the caller has made up a cursor
                for first, found in hollow.kept_parts(data, offset):
                    place = Provenance(self._runs.generation, index, offset, first)
                    ids = (place, found.provenance or place)
                    spans.append(_Span(*(ids if self._is_reverse else ids[::-1]), found.messages))
            await yield_if_due()
        return spans

    async def _entry_data(self, index: int) -> bytes:
        """Empty: its messages have left the queue, or it is damaged."""
        try:
            return (await self._view.read_entry(self._group, index)).data
        except RepairPending, LostEntry:
            self._damaged_indexes.append(index)
        except KeyError:
            pass
        return b""
