"""Group commit: all waiting turns become one record of the WAL, written by one asynchronous, synced append.

While an append is in flight, the loop gathers the next turns. So records are as large as the speed of the disk makes
them, and no timer ever waits for more. After an error, here or in the flusher, nothing is written or reported any
more: the kernel may have dropped the pages that failed, so the process must exit and read again what the disk holds.
Lack of space is no such error, and the writer waits. As a rule it shows before a record is begun. With copy-on-write
it shows in the append, which is then repeated whole.

The large writes of a group that retains its entries are not in the record, and may become durable later (bypass.py).
"""

import asyncio
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future

from cluster.interfaces import NO_LATE_TURNS, GroupWrite
from cluster.replication.histogram import LATENCY_BUCKETS_MS, Histogram
from node.storage.bypass import Bypass
from node.storage.delta import Delta
from node.storage.errors import as_store_error, lacks_space
from node.storage.flusher import RETRY_S, Flusher
from node.storage.journal import codec
from node.storage.journal.record import RECORD_BYTES_MAX, Body, write_bytes
from node.storage.log_store import LmdbStore

IDLE_JOURNAL_GROWTH_BYTES_MAX = 1 << 20
QUIET_CALLS_MIN = 3
"""The journal is quiet after so many calls of `flush_deletions`, with no more bytes between two. A busier one soon
turns its ring, and an early flush would write messages into LMDB that are about to be trimmed."""


_NextRecord = tuple[int, Sequence[GroupWrite], Body]
"""The number of its last turn, its writes, and their bytes."""


class Writer:
    """Takes numbered turns, in order, and reports when they are durable. All its methods run on the event loop.

    Args:
        store: the writes go into its journal. The store learns what is durable before `on_durable` is called.
        on_durable: called with the arguments of `Host.persisted`.
        on_failure: called at most once. After that, nothing is called any more.

    Attributes:
        flushes_ms: how long the disk took for each record.
        flushed_sequence: LMDB has the records of the journal up to this one, so they take no memory any more.
    """

    def __init__(
        self,
        store: LmdbStore,
        loop: asyncio.AbstractEventLoop,
        on_durable: Callable[[int, Mapping[int, int]], object],
        on_failure: Callable[[Exception], None],
    ) -> None:
        self._store = store
        self._path = store.environment.path
        self._journal = store.environment.journal
        self._space = store.environment.space
        self._retry_timer: asyncio.TimerHandle | None = None  # while a record waits for space
        self._loop = loop
        self._on_durable = on_durable
        self._on_failure = on_failure
        self._on_backlog_drop: Callable[[], None] | None = None
        self._waiting_writes: deque[tuple[int, Sequence[GroupWrite]]] = deque()
        self._next_record: _NextRecord | None = None
        self._durable_turn = 0  # but for the writes in the bypass
        self._bypass = Bypass(store, self._request_flush)
        self._direct_write: tuple[Delta, Future[bool]] | None = None
        self._is_flush_requested = False
        self._has_failed = False
        self._append_started_s = 0.0
        self._quiet_calls = 0
        self._last_unflushed_bytes = (
            0  # `Journal.unflushed_bytes` at the last of these calls, less what was flushed since
        )
        self.flushes_ms = Histogram(LATENCY_BUCKETS_MS)
        self.flushed_sequence = self._journal.sequence
        self._flusher = Flusher(
            store.environment,
            lambda delta: loop.call_soon_threadsafe(self._on_flushed, delta),
            lambda error: loop.call_soon_threadsafe(self._fail, error),
            store.cached_entry,
        )
        self.shrinker = self._flusher.shrinker
        loop.add_reader(self._journal.fileno(), self._advance)

    def submit(self, number: int, writes: Sequence[GroupWrite]) -> None:
        """Queue a turn, after `store.note(writes)`. Never blocks."""
        self._waiting_writes.append((number, writes))
        self._begin_append()

    @property
    def unwritten_bytes(self) -> int:
        """Of the turns that are not durable yet, which stay in memory until they are."""
        prepared = self._next_record[2].length if self._next_record else 0
        waiting = sum([write_bytes(write) for _, turn in self._waiting_writes for write in turn])
        return prepared + waiting + self._bypass.unwritten_bytes

    def watch(self, watcher: Callable[[], None]) -> None:
        """Call it once, when `unwritten_bytes` has fallen. It replaces an earlier one."""
        self._on_backlog_drop = watcher

    def flush_soon(self) -> None:
        """Flush all that is durable into LMDB. Only then do trimmed rows free their space."""
        self._request_flush()
        self._begin_append()

    def _request_flush(self) -> None:
        self._is_flush_requested = True

    def flush_deletions(self) -> None:
        """Have deleted replicas and entries free their space, also on a quiet node. Call this about once a second."""
        new_bytes = self._journal.unflushed_bytes - self._last_unflushed_bytes
        self._last_unflushed_bytes += new_bytes
        self._quiet_calls = self._quiet_calls + 1 if new_bytes <= IDLE_JOURNAL_GROWTH_BYTES_MAX else 0
        is_due = self._quiet_calls >= QUIET_CALLS_MIN and self._flusher.has_deletions()
        if (is_due or self._store.has_unflushed_deletion) and not self._space.stalled:
            self._request_flush()
        self._bypass.close_idle_paths()
        self._begin_append()  # also if a full disk has closed the bypass

    def shrink(self) -> None:
        """Begin to give unused space back to the file system. `shrinker` has the progress."""
        self._flusher.shrink()

    def close(self) -> None:
        """Append what was submitted, flush it into LMDB, then stop the flusher."""
        self._loop.remove_reader(self._journal.fileno())
        self._journal.end()
        self._bypass.end()
        self._end_direct_write()
        self._begin_append()
        while self._journal.is_appending and not self._has_failed and self._retry_timer is None:
            self._journal.wait()
            self._advance()
        if self._retry_timer is not None:
            self._retry_timer.cancel()
        self._flusher.close()

    # -- one record after the other ----------------------------------------------------------------------

    def _begin_append(self) -> None:
        """Begin the next record, if there is one, if none is in flight, and if a segment has space."""
        bypass = self._bypass
        if bypass.paths:
            self._begin_direct_write()
        if self._journal.is_appending or self._has_failed or self._retry_timer is not None:
            return
        if self._is_flush_requested and self._journal.roll_segment():
            self._is_flush_requested = False
            self._flusher.flush_until(self._journal.sequence)
        if not (self._next_record or self._waiting_writes or (bypass.paths and bypass.needs_record())):
            return
        try:
            if self._next_record is None:
                number, writes = (
                    self._waiting_writes.popleft() if len(self._waiting_writes) == 1 else self._join_turns()
                )
                is_diverted = bool(bypass.paths)
                for write in writes:
                    is_diverted |= write.is_retained
                self._next_record = (
                    self._divert(number, writes) if is_diverted else (number, writes, codec.encode(writes))
                )
                if self._next_record is None:
                    return
            body = self._next_record[2]
            if body.length <= self._journal.room_bytes or self._make_room(body.length):
                self._append_started_s = self._loop.time()
                self._journal.append(body)
                self._space.update()
        except Exception as error:  # noqa: BLE001 - whatever failed, nothing may be promised any more
            self._fail(error)

    def _make_room(self, length: int) -> bool:
        """False: the record waits for a free segment, or for space on the disk."""
        if not self._journal.reserve(length):
            return False
        if not self._journal.allocate(length):
            self._wait_for_space()
            return False
        self._space.resume("writer")
        return True

    def _wait_for_space(self) -> None:
        self._space.stall("writer")
        self._retry_timer = self._loop.call_later(RETRY_S, self._retry)

    def _retry(self) -> None:
        self._retry_timer = None
        if self._journal.is_appending and not self._has_failed:
            try:
                self._journal.repeat()
            except OSError as error:
                self._fail(error)
        self._begin_append()

    def _join_turns(self) -> tuple[int, Sequence[GroupWrite]]:
        number, size = self._durable_turn, 0
        writes: list[GroupWrite] = []
        turn: Sequence[GroupWrite] = ()
        while self._waiting_writes and (size := size + sum(map(write_bytes, turn))) < RECORD_BYTES_MAX:
            number, turn = self._waiting_writes.popleft()
            writes += turn
        return number, writes

    def _advance(self) -> None:
        """Called when the IO of the record in flight has completed."""
        if self._has_failed or self._next_record is None:
            return
        number, writes, _ = self._next_record
        try:
            journaled = self._journal.advance(writes)
            if journaled is None:
                return
            self._next_record = None
            if self._space.stalled:
                self._space.resume("writer")
            self.flushes_ms.add((self._loop.time() - self._append_started_s) * 1000)
            if self._bypass.paths:
                self._bypass.on_recorded()
            self._store.settle(journaled)
            self._flusher.add(self._journal.segment, self._journal.sequence, journaled)
        except Exception as error:  # noqa: BLE001 - as above
            if lacks_space(error) and self._journal.is_appending:
                self._wait_for_space()
            else:
                self._fail(error)
            return
        self._durable_turn = number
        self._report()

    def _report(self) -> None:
        if self._has_failed:
            return
        paths = self._bypass.paths
        self._on_durable(self._durable_turn, self._bypass.late_turns() if paths else NO_LATE_TURNS)
        if self._on_backlog_drop is not None:
            watcher, self._on_backlog_drop = self._on_backlog_drop, None
            watcher()
        if self._waiting_writes or self._is_flush_requested or paths:
            self._begin_append()

    def _on_flushed(self, delta: Delta) -> None:
        self._store.flushed(delta)
        self.flushed_sequence = delta.sequence
        self._bypass.on_flushed(delta.sequence)
        before_bytes = self._journal.unflushed_bytes
        self._journal.release(delta.segment)
        self._last_unflushed_bytes -= before_bytes - self._journal.unflushed_bytes
        self._space.update()
        self._begin_append()

    # -- one direct transaction after the other ----------------------------------------------------------

    def _divert(self, number: int, writes: Sequence[GroupWrite]) -> _NextRecord | None:
        """None: the bypass has taken all, and needs no record."""
        kept, receipts = self._bypass.divert(self._durable_turn + 1, writes)
        if kept or receipts:
            return number, kept, codec.encode(kept + receipts)
        self._durable_turn = number
        self._begin_direct_write()
        self._loop.call_soon(self._report)
        return None

    def _begin_direct_write(self) -> None:
        if self._direct_write or self._has_failed or not (delta := self._bypass.take(self._durable_turn)):
            return
        _, result = self._direct_write = delta, self._flusher.write_directly(delta)
        result.add_done_callback(lambda _: self._loop.call_soon_threadsafe(self._end_direct_write))

    def _end_direct_write(self) -> None:
        """It waits for the result only when the writer closes."""
        if self._direct_write is not None:
            (delta, result), self._direct_write = self._direct_write, None
            try:
                self._bypass.on_written(delta, is_committed=result.result())
            except Exception as error:  # noqa: BLE001 - as above
                self._fail(error)
            self._begin_append()

    def _fail(self, error: Exception) -> None:
        if not self._has_failed:
            self._has_failed = True
            self._loop.remove_reader(self._journal.fileno())
            self._journal.end()
            self._flusher.abandon()
            self._on_failure(as_store_error(error, self._path))
