"""A reader of chunks that takes its messages from this node's replica, so that no other node works for it (ADR 94).

It is attached like any other, but with a closed window. Now and then, one ack tells the group how far it has come.
When the replica cannot serve it, it opens its window behind such an ack, and is an ordinary `ChunkReader` from then on.

Invariant: while it reads locally, its buffer is empty between two calls. An entry may die with the next `apply`.
"""

from collections import deque
from typing import Any

from node.broker.metadata.records import QueueRecord
from node.broker.queues.streams.local_reading import LocalSlices, has_ample_retention
from node.limits import NEVER_MS
from node.session.delivery.chunk_reader import ChunkReader
from node.session.delivery.send_limits import NO_CREDIT, UNLIMITED
from node.session.interfaces import NodeInterface

SLICES_PER_READ_MAX = 64
"""The others wait for a later turn. Without a filter, it looks up no more than it has credit for."""
REPORT_MS = 1_000
"""The lag of a reader that catches up is at most so old. At the end, it reports with the next tick."""


def can_read_locally(node: NodeInterface, record: QueueRecord) -> bool:
    return record.group not in node.relayed and has_ample_retention(record.settings)


class LocalReader(ChunkReader):
    """It reads locally for as long as its state is `NO_CREDIT`."""

    __slots__ = ("_next_id", "timer_due_ms")

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self._next_id = 1  # until it has read, only the group knows where it begins
        self.timer_due_ms = NEVER_MS  # it is set while the group does not know `_next_id`
        self.limits.close()

    @property
    def lacks_credit(self) -> bool:
        if self.limits.state is not NO_CREDIT:
            return super().lacks_credit
        return self._credit <= 0 and (found := self._look_up(1)) is not None and bool(found.slices)

    def flush(self, count_max: int = UNLIMITED) -> bool:
        if self.limits.state is not NO_CREDIT:
            return super().flush(count_max)
        session, credit = self._session, self._credit
        session.stalled.pop(self.id, None)
        if credit <= 0 or self.group < 0:  # new credit flushes it again, and so does the end of a move
            return False
        if session.budget_bytes <= 0 or not session.writable:
            self._stall(session)
            return False
        found = self._look_up(SLICES_PER_READ_MAX if self._is_filtered else min(credit, SLICES_PER_READ_MAX))
        if found is None:
            self.report()
            self.resize(self.limits.window)
            return False
        return self._send(found)

    def _send(self, found: LocalSlices) -> bool:
        buffer, has_sent, is_blocked = self.read_ahead, False, False
        if found.slices:
            self._stop_start_check()
            self._times, self.last_offset = deque(found.times), found.end - 1
            buffer.add(found.slices)
            has_sent = super().flush()  # if it leaves any, it has arranged to be called again
            self._next_id, is_blocked = buffer.next_id, buffer.count > 0
            buffer.keep(0)
        if not is_blocked and found.is_last:
            self.report()
        elif not is_blocked and self._credit > 0:
            self._stall(self._session)
        return has_sent

    def _look_up(self, slices_max: int) -> LocalSlices | None:
        return self._consumers.node.local_slices(
            self.group, self.id, self._next_id, slices_max=slices_max, bytes_max=self._session.budget_bytes
        )

    def ack(self, first_id: int, last_id: int) -> None:
        if self.limits.state is not NO_CREDIT:
            super().ack(first_id, last_id)
            return
        self.limits.release(last_id - first_id + 1)
        if self.timer_due_ms == NEVER_MS:
            self._session.context.timers.after(REPORT_MS, self, self._session)

    def on_timer(self, _now_ms: int) -> None:
        self._consumers.ack_batcher.add(self.group, self.id, 1, self._next_id - 1)

    def report(self) -> None:
        """Tell the group its position with the next batch of acks, unless the group knows it."""
        if self.timer_due_ms != NEVER_MS:
            self._session.context.timers.drop(self)
            self.on_timer(0)

    def end(self) -> None:
        self._session.context.timers.drop(self)
        super().end()
