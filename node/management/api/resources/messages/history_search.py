"""Searches a history: the messages of a stream, or a queue's acked ones. An offset or a time costs no scan."""

from bisect import bisect_left
from collections.abc import AsyncGenerator, Iterator

from cluster.interfaces import ReadPending
from cluster.types import Entry
from node.broker.queues.browse import BrowsedRun, MessageState, cursor_after
from node.broker.queues.state.history import Extent, History
from node.management.api.resources.messages.run_reader import read_run_messages
from node.management.api.resources.messages.search import (
    Cursor,
    Filters,
    FoundMessage,
    ReplicaView,
    Search,
)
from node.system.cooperative import yield_if_due


def local_search(view: ReplicaView, group: int, uid: int, filters: Filters, cursor: Cursor | None) -> Search:
    kind = HistorySearch if MessageState.RETAINED in filters.states else Search
    return kind(view, group, uid, filters, cursor)


class HistorySearch(Search):
    """A merge moves messages to another entry. So each extent is looked up by its offset just before it is read."""

    async def results(self) -> AsyncGenerator[FoundMessage]:
        machine, entry = self._machine, None
        assert machine is not None, "else it would be a RemoteSearch"
        if (history := machine.history(self._uid)) is not None:
            self._move_to(self._first_offset(history))
        while self.has_budget and self._view.queues.get(self._group) is machine:
            if (extent := self._next_extent(machine.history(self._uid))) is None:
                self.cursor = None
                return
            position = (0, 0, extent.start, *extent.run[:3])
            run = BrowsedRun(position, MessageState.RETAINED, extent.end - extent.start, 0, 0)
            if entry is None or entry.index != run.position[3]:
                try:
                    entry = self._entry(run, 0)
                except ReadPending:
                    await self._view.await_disk_read()
                    continue
            if entry is None or self._count_if_lost(entry, run):
                self.left -= 1
                self._move_to(extent.end)
            else:
                for message in self._messages(run, entry, extent.ts):
                    if self.filters.matches(message.cursor.position[3:], message.record):
                        yield message
                    await yield_if_due()
            await yield_if_due()

    @property
    def _offset(self) -> int:
        assert self.cursor is not None, "the search is not over"
        return self.cursor.position[2]

    def _move_to(self, offset: int) -> None:
        self.cursor = Cursor(MessageState.RETAINED, position=(0, 0, offset, 0, 0, 0))

    def _first_offset(self, history: History) -> int:
        filters, since_ms = self.filters, self.filters.since_ms
        if filters.age_ms_max is not None:
            since_ms = max(since_ms, self._now_ms - filters.age_ms_max)
        stream, skipped = self._view.queues[self._group].stream(self._uid), filters.position - 1
        resumed = self._offset or (stream.offset_after(skipped) if stream else history.start + skipped)
        return max(resumed, filters.offset, history.position_at_time(since_ms))

    def _next_extent(self, history: History | None) -> Extent | None:
        """The next messages that may match. None: there are no more."""
        offset, wanted, age_ms_min = self._offset, self.filters.offsets, self.filters.age_ms_min
        while history is not None and (extent := next(history.extents(offset), None)) is not None:
            if age_ms_min and self._now_ms - extent.ts < age_ms_min:
                break
            rest = extent.split(offset)[1] if offset > extent.start else extent
            if (end := self.filters.end) is not None:
                if rest.start >= end[0]:
                    break
                rest = rest.split(end[0])[0] if end[0] < rest.end else rest
            if wanted is None:
                return rest
            if (at := bisect_left(wanted, rest.start)) == len(wanted):
                break
            if (offset := wanted[at]) == rest.start:
                return rest.split(offset + 1)[0]
        return None

    def _messages(self, run: BrowsedRun, entry: Entry, ts: int) -> Iterator[FoundMessage]:
        command_offset, first = run.position[4:]
        count = min(run.messages, self.left)
        for number, record, _ in read_run_messages(entry.data, command_offset, first, count):
            self.left -= 1
            passed = number - first
            self._move_to(run.position[2] + passed + 1)
            cursor = Cursor(run.state, position=cursor_after(run, passed))
            yield FoundMessage(cursor, run, ts, False, record, len(record.body))
        self._move_to(run.position[2] + count)
