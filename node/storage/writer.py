"""Makes turns durable. All turns that wait become one record of the journal: one synced append, done by the kernel.

While an append is under way, the loop gathers the next turns. So records are as large as the speed of the disk makes
them, and no timer ever waits for more. After an error, here or in the folder, nothing is written or reported any more.
The kernel may have dropped the pages that failed. So the process must end, and read again what the disk holds.
Lack of space is no such error: it shows before a record is begun, and the writer waits.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from typing import NamedTuple

from cluster.ports import GroupWrite
from cluster.replication.histogram import LATENCIES_MS, Histogram
from node.storage.delta import Delta
from node.storage.errors import described
from node.storage.flusher import AGAIN_S, Flusher
from node.storage.journal import record
from node.storage.journal.record import Body
from node.storage.log_store import LmdbStore

RECORD_BYTES_MAX = 1 << 20
"""Turns are joined until they have this many bytes of values. A single turn is never divided."""


class _Prepared(NamedTuple):
    """The next record."""

    number: int
    writes: list[GroupWrite]
    body: Body


class Writer:
    """Takes numbered turns, in order, and tells when they are durable. Only the folder has a thread of its own.

    Args:
        store: the writes go into its journal. The store learns what is durable before `on_durable` is called.
        loop: event loop of the node.
        on_durable: called with the number of the newest durable turn.
        on_failure: called at most once. After that, nothing is called any more.

    Attributes:
        flushes_ms: how long the disk took for each record.
    """

    def __init__(
        self,
        store: LmdbStore,
        loop: asyncio.AbstractEventLoop,
        on_durable: Callable[[int], None],
        on_failure: Callable[[Exception], None],
    ) -> None:
        self._store = store
        self._path = store.environment.path
        self._journal = store.environment.journal
        self._space = store.environment.space
        self._again: asyncio.TimerHandle | None = None  # while a large record waits for space
        self._loop = loop
        self._on_durable = on_durable
        self._on_failure = on_failure
        self._waiting: deque[tuple[int, Sequence[GroupWrite]]] = deque()
        self._prepared: _Prepared | None = None
        self._is_planned = False
        self._folds_soon = False
        self._has_failed = False
        self._begun_s = 0.0
        self.flushes_ms = Histogram(LATENCIES_MS)
        self._folder = Flusher(
            store.environment,
            lambda delta: loop.call_soon_threadsafe(self._folded, delta),
            lambda error: loop.call_soon_threadsafe(self._fail, error),
        )
        loop.add_reader(self._journal.fileno(), self._advance)

    def submit(self, number: int, writes: Sequence[GroupWrite]) -> None:
        """Hand over a turn, after `store.note(writes)`. Never blocks."""
        self._waiting.append((number, writes))
        if not self._is_planned:
            # Not at once: first the turn's envelopes must leave.
            self._is_planned = True
            self._loop.call_soon(self._begin)

    def flush_soon(self) -> None:
        """Carry into LMDB all that is durable. Only then do trimmed rows give their room back."""
        self._folds_soon = True
        self._begin()

    def close(self) -> None:
        """Write what was handed over, carry it into LMDB, then end the folder."""
        self._loop.remove_reader(self._journal.fileno())
        self._journal.end()
        self._begin()
        while self._journal.is_appending and not self._has_failed:
            self._journal.wait()
            self._advance()
        if self._again is not None:
            self._again.cancel()
        self._folder.close()

    # -- one record after the other ----------------------------------------------------------------------

    def _begin(self) -> None:
        """Begin the next record, if there is one, if none is under way, and if there is room."""
        self._is_planned = False
        if self._journal.is_appending or self._has_failed or self._again is not None:
            return
        if self._folds_soon and self._journal.leave_segment():
            self._folds_soon = False
            self._folder.flush_until(self._journal.sequence)
        if not (self._prepared or self._waiting):
            return
        try:
            next_one = self._prepared = self._prepared or self._prepare()
            if self._journal.reserve(next_one.body.bytes) and self._allocate(next_one.body.bytes):
                self._begun_s = self._loop.time()
                self._journal.append(next_one.body)
        except Exception as error:  # noqa: BLE001 - whatever failed, nothing may be promised any more
            self._fail(error)

    def _allocate(self, length: int) -> bool:
        if self._journal.allocate(length):
            self._space.stalled.discard("writer")
            return True
        self._space.stalled.add("writer")
        self._again = self._loop.call_later(AGAIN_S, self._try_again)
        return False

    def _try_again(self) -> None:
        self._again = None
        self._begin()

    def _prepare(self) -> _Prepared:
        writes: list[GroupWrite] = []
        number = size = 0
        while self._waiting and size < RECORD_BYTES_MAX:
            number, turn = self._waiting.popleft()
            writes += turn
            size += sum(_bytes(write) for write in turn)
        return _Prepared(number, writes, record.encode(writes))

    def _advance(self) -> None:
        """The disk has news of the record under way."""
        done = self._prepared
        if self._has_failed or done is None:
            return
        try:
            journaled = self._journal.advance(done.writes)
            if journaled is None:
                return
            self._prepared = None
            self.flushes_ms.add((self._loop.time() - self._begun_s) * 1000)
            self._store.settle(journaled)
            self._folder.add(self._journal.segment, self._journal.sequence, journaled)
        except Exception as error:  # noqa: BLE001 - as above
            self._fail(error)
            return
        self._on_durable(done.number)
        self._begin()

    def _folded(self, delta: Delta) -> None:
        self._store.flushed(delta.writes, delta.groups)
        self._journal.release(delta.segment)
        self._begin()

    def _fail(self, error: Exception) -> None:
        if not self._has_failed:
            self._has_failed = True
            self._loop.remove_reader(self._journal.fileno())
            self._journal.end()
            self._folder.abandon()
            self._on_failure(described(error, self._path))


def _bytes(write: GroupWrite) -> int:
    size = sum(len(entry.data) for entry in write.entries) + sum(len(entry.data) for entry in write.live_rows)
    size += sum(len(value) for _, value in write.install_rows)
    return size + sum(len(value) for _, value in write.checkpoint_rows if value is not None)
