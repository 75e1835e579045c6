"""A reader of a stream that gets only the messages which pass a filter.

The group assigns it all messages. This node tests each, and settles the misses as if the client had acked them. It does
so only at the head of the read-ahead buffer: a rewind sets the cursor back, so nothing behind it may be settled.
"""

from collections.abc import Callable
from typing import Any, Final

from cluster.interfaces import LostEntry, RepairPending
from node.broker.effects import PartlyLost, Slice
from node.broker.queues.read_ahead import READ_AHEAD_MAX
from node.errors import InternalError
from node.message import codec
from node.session.clients.client import ClientSession
from node.session.delivery.read_ahead import GROWTH_RATIO
from node.session.delivery.send_limits import UNLIMITED
from node.session.delivery.stream_reader import StreamReader

RecordFilter = Callable[[bytes, int, int], bytes]
"""Gets data, the offset of a record, and a count of records. Returns a byte for each: 1 if it passes, else 0.
A slow one may stop after any record, and is then asked for the others later."""

SKIP_COST_BYTES: Final = 2048
"""Each stretch of misses takes so much of the connection's budget for a turn. So do all bytes that are tested."""


def combine_filters(one: RecordFilter | None, other: RecordFilter | None) -> RecordFilter | None:
    if one is None or other is None:
        return one or other
    return lambda *records: bytes(map(min, one(*records), other(*records)))


class FilteredReader(StreamReader):
    """The other arguments are those of `ClientConsumer`."""

    __slots__ = ("_filter", "_match_flags", "_match_flags_first_id", "_misses", "_session")

    def __init__(
        self, session: ClientSession, record_filter: RecordFilter, *args: Any, **options: Any
    ) -> None:
        super().__init__(*args, **options)
        self._session = session
        self._filter = record_filter
        # Of the slice that was tested last. An id means the same message after a rewind.
        self._match_flags = b""
        self._match_flags_first_id = 0  # of its first message
        self._misses = 0  # since the last match

    def flush(self, count_max: int = UNLIMITED) -> bool:
        buffer, has_sent = self.read_ahead, False
        self._session.stalled.pop(self.id, None)
        while matches := self._skip_misses():
            before = buffer.count
            has_sent |= super().flush(min(count_max, matches))
            if before - buffer.count < matches:
                break
            count_max -= matches
        return has_sent

    def _skip_misses(self) -> int:
        """Returns how many matches are at the head of the buffer then. 0: it is empty, or the reader must wait."""
        session, buffer = self._session, self.read_ahead
        while buffer.count and self.writer is not None:
            session.touch()  # which renews its budget after this turn
            if session.budget_bytes <= 0:
                self._stall(session)
                break
            piece = next(buffer.peek(1))
            if not (
                0 <= piece.first_id - self._match_flags_first_id < len(self._match_flags)
                or self._apply_filter(piece)
            ):
                break
            start = piece.first_id - self._match_flags_first_id
            is_match, end = self._match_flags[start], min(start + piece.count, len(self._match_flags))
            other = self._match_flags.find(1 - is_match, start, end)
            count = (end if other < 0 else other) - start
            if is_match:
                self._misses = 0
                return count
            self._ack_misses(buffer.take(count))
        return 0

    def _apply_filter(self, piece: Slice) -> bool:
        """False: its messages cannot be read now."""
        session = self._session
        try:
            data, offset = session.context.locator.locate(self.group, piece)
        except LostEntry:
            self._match_flags = bytes(piece.count)
        except PartlyLost as lost:
            return self._apply_filter(lost.parts[0])
        except RepairPending:
            self._consumers.awaiting[self.id] = self
            session.node.fetch_records(self.group, self.read_ahead.peek(READ_AHEAD_MAX))
            return False
        except InternalError as error:
            session.fail(error)
            return False
        else:
            self._match_flags = self._filter(data, offset, piece.count)
            session.budget_bytes -= codec.skip(data, offset, len(self._match_flags)) - offset
        self._match_flags_first_id = piece.first_id
        return True

    def _ack_misses(self, misses: Slice) -> None:
        self._session.budget_bytes -= SKIP_COST_BYTES
        self._misses += misses.count
        has_run_dry = self.limits.window and not self.no_ack and not self.read_ahead.count
        if has_run_dry and self._search_read_ahead >= 2 * self.limits.depth:
            self._set_depth(self._search_read_ahead)
        self.limits.unacked += misses.count
        self.ack(*misses.ids)

    @property
    def _search_read_ahead(self) -> int:
        return min(self._misses * GROWTH_RATIO, READ_AHEAD_MAX)

    def _set_depth(self, count: int) -> None:
        """The search for the next match reads ahead, however slow the client is. Else each miss could cost a round."""
        super()._set_depth(max(count, self._search_read_ahead))
