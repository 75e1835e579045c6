"""Lets the large writes of a group that retains its entries go straight into LMDB, past the journal (ADR 93).

Invariant: LMDB has all earlier writes of a group before it gets one directly, and the journal gets no later one until
LMDB has that. So for each group the journal only continues what LMDB has, and a replay needs to know nothing of this.

The other groups do not wait for a direct write, but it waits for their earlier ones. It counts as durable when the
next record of the journal is. That record is its receipt: it raises the high-water mark, and shows a replay whether
LMDB has lost the write.
"""

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import NamedTuple

from cluster.interfaces import GroupWrite
from node.storage.delta import Delta, UnflushedDeltas
from node.storage.journal.record import RECORD_BYTES_MAX, Journaled, receipt, write_bytes
from node.storage.log_store import LmdbStore

TRANSACTION_COST_BYTES = 256 << 10
"""A smaller write is cheaper twice than in a transaction of its own. What a write has beyond this is its credit."""
OPENING_CREDIT_BYTES = 1 << 20
"""A path opens with a flush of the journal. So it needs this much credit, and as much as other groups have there."""
OPEN_CREDIT_BYTES_MAX = 8 * TRANSACTION_COST_BYTES
"""A few small writes in a row close a path, because they are quicker in the journal."""


class _Waiting(NamedTuple):
    turn: int  # no later than that of the write
    write: GroupWrite
    size_bytes: int


@dataclass(slots=True)
class _DirectPath:
    """The writes of one group that are not in the journal, and not reported as durable. They keep their order.

    Attributes:
        is_open: its writes go into LMDB. Otherwise they go back to the journal.
        opens_at_sequence: it opens when the journal is flushed up to this record. 0: it has too little credit.
        recorded: the first so many of `writes` are durable with the record in flight.
        committed: the next so many are in LMDB, and wait for a receipt.
        taken: the next so many are on their way into LMDB.
        has_returned: the record in flight has some of its writes.
        is_idle: it has had no write since the last `close_idle_paths`.
    """

    writes: deque[_Waiting] = field(default_factory=deque)
    credit_bytes: int = 0
    is_open: bool = False
    opens_at_sequence: int = 0
    recorded: int = 0
    committed: int = 0
    taken: int = 0
    has_returned: bool = False
    is_idle: bool = False

    def close(self) -> None:
        self.is_open, self.credit_bytes, self.opens_at_sequence = False, 0, 0

    @property
    def has_writes_to_return(self) -> bool:
        return not (self.is_open or self.taken) and len(self.writes) > self.recorded + self.committed


class Bypass:
    """Decides the way of each write, for `Writer`. It does no IO.

    Args:
        request_flush: has all records of the journal flushed into LMDB.

    Attributes:
        paths: by group. Without any, only a write that `is_retained` concerns the bypass.
    """

    def __init__(self, store: LmdbStore, request_flush: Callable[[], None]) -> None:
        self.paths: dict[int, _DirectPath] = {}
        self._store = store
        self._journal = store.environment.journal
        self._space = store.environment.space
        self._request_flush = request_flush
        self._flushed_sequence = self._requested_sequence = 0
        self._is_ended = False
        self._commits = store.environment.direct_commits
        self._committed: list[Delta] = []
        self._recorded: list[Delta] = []
        self._recorded_writes: list[Journaled] = []

    @property
    def unwritten_bytes(self) -> int:
        return sum([each.size_bytes for path in self.paths.values() for each in path.writes])

    def late_turns(self) -> dict[int, int]:
        """By group, the first turn in which it may have a write that is not durable."""
        return {group: path.writes[0].turn for group, path in self.paths.items() if path.writes}

    def close_idle_paths(self) -> None:
        """Call this about once a second."""
        for group, path in list(self.paths.items()):
            if path.is_idle and not path.writes:
                del self.paths[group]
            path.is_idle = True

    def end(self) -> None:
        """From now on, all that is not taken goes to the journal."""
        self._is_ended = True

    # -- records -----------------------------------------------------------------------------------------

    def needs_record(self) -> bool:
        self._close_if_unusable()
        return any(path.committed or path.has_writes_to_return for path in self.paths.values())

    def divert(self, turn: int, writes: Iterable[GroupWrite]) -> tuple[list[GroupWrite], list[GroupWrite]]:
        """Take the writes of the turns from `turn` on. Returns the writes of the next record, and its receipt, if any.

        No record may be in flight.
        """
        kept, receipts = [], []
        for write in writes:
            if write.is_retained and write.group not in self.paths:
                self.paths[write.group] = _DirectPath()
            if (path := self.paths.get(write.group)) is not None:
                self._credit(path, write, size_bytes := write_bytes(write))
                if path.is_open or path.writes:
                    path.writes.append(_Waiting(turn, write, size_bytes))
                    continue
            kept.append(write)
        self._close_if_unusable()
        self._recorded, self._committed = self._committed, []
        for group, path in self.paths.items():
            if path.committed:
                receipts = [receipt(group, self._commits)]
                self._recorded_writes += _unjournaled(islice(path.writes, path.committed))
                path.recorded, path.committed = path.committed, 0
            if path.has_writes_to_return:
                returned = _about_a_record(islice(path.writes, path.recorded, None))
                kept += [each.write for each in returned]
                path.recorded, path.has_returned = path.recorded + len(returned), True
        return kept, receipts

    def on_recorded(self) -> None:
        """The record of the last `divert` is durable. Call this before the store settles its writes."""
        self._store.settle(self._recorded_writes)
        for delta in self._recorded:
            self._store.flushed(delta)
        self._recorded, self._recorded_writes = [], []
        for group, path in list(self.paths.items()):
            for _ in range(path.recorded):
                path.writes.popleft()
            path.recorded, path.has_returned = 0, False
            if not (path.writes or path.credit_bytes):
                del self.paths[group]

    def on_flushed(self, sequence: int) -> None:
        self._flushed_sequence = sequence

    def _credit(self, path: _DirectPath, write: GroupWrite, size_bytes: int) -> None:
        path.is_idle = False
        path.credit_bytes += (size_bytes if write.is_retained else -size_bytes) - TRANSACTION_COST_BYTES
        if path.credit_bytes <= 0:
            path.close()
        elif path.is_open or self._may_open(path, write.group):
            path.is_open, path.credit_bytes = True, min(path.credit_bytes, OPEN_CREDIT_BYTES_MAX)

    def _may_open(self, path: _DirectPath, group: int) -> bool:
        """The group will wait for a flush of the journal. To keep that short, a long one is flushed before."""
        if path.opens_at_sequence:
            return self._flushed_sequence >= path.opens_at_sequence
        unflushed_bytes = self._journal.unflushed_bytes
        others_bytes = unflushed_bytes - self._store.view(group).journal_bytes()
        if path.credit_bytes < OPENING_CREDIT_BYTES + others_bytes or not self._is_usable:
            return False
        if unflushed_bytes <= self._journal.segment_bytes:
            return True
        path.opens_at_sequence = self._requested_sequence = self._journal.sequence
        self._request_flush()
        return False

    @property
    def _is_usable(self) -> bool:
        """On a full disk, only the journal is sure to take the writes that make space."""
        return not self._is_ended and self._space.free_bytes > self._space.low_bytes

    def _close_if_unusable(self) -> None:
        if not self._is_usable:
            for path in self.paths.values():
                path.close()

    # -- transactions ------------------------------------------------------------------------------------

    def take(self, durable_turn: int) -> Delta | None:
        """The next transaction, if any. No other may be in flight. The journal is durable up to `durable_turn`."""
        self._close_if_unusable()
        taken: list[_Waiting] = []
        for group, path in list(self.paths.items()):
            room_bytes = RECORD_BYTES_MAX - sum([each.size_bytes for each in taken])
            if room_bytes > 0 and (ready := self._ready_writes(group, path, durable_turn)):
                taken += (own := _about_a_record(ready, room_bytes))
                path.taken = len(own)
                self.paths[group] = self.paths.pop(group)  # the others go first next time
        if not taken:
            return None
        joined = UnflushedDeltas()
        joined.add(0, self._commits + 1, _unjournaled(taken))
        return joined.take()

    def on_written(self, delta: Delta, *, is_committed: bool) -> None:
        """The transaction of the last `take` has ended. If it has failed, the journal gets its writes."""
        for group in delta.groups:
            path = self.paths[group]
            if is_committed:
                path.committed += path.taken
            else:
                path.close()
            path.taken = 0
        if is_committed:
            self._commits = delta.sequence
            self._committed.append(delta)

    def _ready_writes(self, group: int, path: _DirectPath, durable_turn: int) -> Sequence[_Waiting]:
        ready: list[_Waiting] = []
        if path.is_open and not path.has_returned:
            for each in islice(path.writes, path.recorded + path.committed, None):
                if each.turn > durable_turn:
                    break
                if not self._fits_a_transaction(each):
                    if not ready:
                        path.close()
                    break
                ready.append(each)
        if not ready:
            return ()
        if self._store.view(group).has_journaled_writes:
            if self._flushed_sequence >= self._requested_sequence:
                self._requested_sequence = self._journal.sequence
                self._request_flush()
            return ()
        if group in self._store.environment.deleted:  # LMDB is still purging the replica before this one
            path.close()
            return ()
        return ready

    def _fits_a_transaction(self, waiting: _Waiting) -> bool:
        """LMDB keeps all its pages in memory. A repair needs the journal's order between its rows and their trims."""
        write = waiting.write
        is_plain = write.install is None and not (write.live_rows or write.replaced)
        return is_plain and waiting.size_bytes <= self._journal.segment_bytes


def _about_a_record(writes: Iterable[_Waiting], room_bytes: int = RECORD_BYTES_MAX) -> list[_Waiting]:
    first = []
    for each in writes:
        first.append(each)
        if (room_bytes := room_bytes - each.size_bytes) <= 0:
            break
    return first


def _unjournaled(writes: Iterable[_Waiting]) -> list[Journaled]:
    return [Journaled(each.write, [], []) for each in writes]
