"""Flushes the WAL (the journal) into LMDB: all of it during a replay, and later its oldest segments, on a thread.

A segment is flushed as late as possible. By then most messages in it were consumed and trimmed, and never reach
LMDB. So LMDB alone has an older state, and may lack rows that this state needs, because later records trim them.
Only LMDB and the journal together are the node's state.

A segment of retained entries is flushed at once, while they are still in memory. The thread also writes what bypasses
the journal (bypass.py).
"""

import threading
from collections.abc import Callable, Iterable
from concurrent.futures import Future

from cluster.types import Entry
from node.storage.delta import Delta, UnflushedDeltas
from node.storage.delta_writer import DeltaWriter
from node.storage.environment import Environment
from node.storage.errors import as_store_error, lmdb_lacks_space
from node.storage.journal.journal import SEGMENT_BYTES, SEGMENT_ENTRIES_MAX, SEGMENTS
from node.storage.journal.record import Journaled, RowLocation
from node.storage.journal.replay import ReplayedRecord
from node.storage.shrinker import Shrinker

UNFLUSHED_SEGMENTS_MAX = SEGMENTS - 2
"""Segments that may wait, with the one being written. Of the two others, one is being flushed or released, and one is
free. So the writer waits for the flusher only if LMDB is slower than the input."""
UNFLUSHED_ROWS_MAX = UNFLUSHED_SEGMENTS_MAX * SEGMENT_ENTRIES_MAX
"""Rows of checkpoints wait in memory. A large checkpoint is one record, so it exceeds the bound of its segment."""
RETRY_S = 1.0
"""Retry interval of a write for which the disk had no space."""


def replay_wal(environment: Environment, *, is_lenient: bool = False) -> None:
    """Replay the WAL into LMDB, durably, and begin an empty one. This must come before any log is read.

    For `is_lenient`, see `Scan`.

    Raises:
        StoreError: the store is damaged, or the disk is full.
    """
    flush_records(environment, environment.journal.records(is_lenient=is_lenient))


def flush_records(environment: Environment, records: Iterable[ReplayedRecord]) -> None:
    """The part of `replay_wal` after the journal was read."""
    journal = environment.journal
    unflushed = UnflushedDeltas()
    last = journal.sequence
    for sequence, segment, writes in records:
        unflushed.add(segment, sequence, writes)
        last = sequence
    writer = DeltaWriter(environment, journal.read)
    is_tight = environment.space.free_bytes < 2 * SEGMENTS * SEGMENT_BYTES
    for retries_left in reversed(range(SEGMENTS)):
        try:
            if is_tight:  # the records may need the pages of dead rows
                writer.trim_early(unflushed.trims())
            writer.flush_all(unflushed)
            # Each start skips one sequence. A torn record may have had it, and must never count.
            with environment.lmdb.begin(write=True) as txn:
                environment.put_flushed(txn, last + 1)
            break
        except Exception as error:
            if not (
                retries_left
                and lmdb_lacks_space(error, environment.path)
                and environment.space.punch_free_pages()
            ):
                raise as_store_error(error, environment.path) from error
    journal.begin(last + 1)
    environment.space.refresh()


def skip_sequence(environment: Environment, mark: int) -> None:
    """Number the next records above a high-water mark that a peer has seen. Call this on a new journal only.

    Sectors that earlier records have stamped would look damaged after a long jump (node/storage/journal/blocks.py).
    """
    if mark > environment.mark:
        with environment.lmdb.begin(write=True) as txn:
            environment.put_flushed(txn, mark)
        environment.journal.begin(mark)


class Flusher:
    """The thread that flushes. If LMDB has no space, it waits for some: the journal keeps what LMDB lacks.

    Args:
        environment: its journal is flushed. The journal must be empty now.
        on_flushed: called on the thread when a delta is durable in LMDB.
        on_failure: called on the thread. Nothing is flushed after that.
        cached_entry: see `DeltaWriter`.
    """

    def __init__(
        self,
        environment: Environment,
        on_flushed: Callable[[Delta], object],
        on_failure: Callable[[Exception], object],
        cached_entry: Callable[[int, RowLocation], Entry | None] = lambda _group, _location: None,
    ) -> None:
        self._delta_writer = DeltaWriter(environment, environment.journal.read, cached_entry)
        self._put_direct_commits = environment.put_direct_commits
        self._direct: tuple[Delta, Future[bool]] | None = None
        self._journal = environment.journal
        self._store_directory = environment.path
        self._space = environment.space
        self.shrinker = Shrinker(self._space)
        self._on_flushed = on_flushed
        self._on_failure = on_failure
        self._unflushed = UnflushedDeltas()
        self._segment = 0  # of the last record
        self._flush_until_sequence = 0  # sequence of the last record that must not wait
        self._lock = threading.Lock()  # to enter `_wake` is a call in Python
        self._wake = threading.Condition(self._lock)
        self._is_closing = False
        self._is_aborted = False
        self._thread = threading.Thread(target=self._run, name="store-flusher", daemon=True)
        self._thread.start()

    def add(self, segment: int, sequence: int, writes: Iterable[Journaled]) -> None:
        with self._lock:
            if (
                self._unflushed.add(segment, sequence, writes) > UNFLUSHED_SEGMENTS_MAX
                or segment != self._segment
            ):
                self._segment = segment
                self._wake.notify()

    def write_directly(self, delta: Delta) -> Future[bool]:
        """Write a delta that the journal lacks, one at a time. The result says whether LMDB has committed it.

        It is an exception if nobody knows that.
        """
        result = Future[bool]()
        with self._lock:
            if self._is_aborted:
                result.set_result(False)
            else:
                self._direct = delta, result
                self._wake.notify()
        return result

    def has_deletions(self) -> bool:
        """Whether a flush would free the space of some entries."""
        with self._lock:
            return self._unflushed.has_deletions()

    def flush_until(self, sequence: int) -> None:
        """Flush the records up to this one now. The segment of the last one must be closed."""
        with self._wake:
            self._flush_until_sequence = sequence
            self._wake.notify()

    def shrink(self) -> None:
        with self._wake:
            self.shrinker.begin()
            self._wake.notify()

    def close(self) -> None:
        """Flush all that was added, as far as the disk has space, then end the thread."""
        with self._wake:
            self._is_closing = True
            self._wake.notify()
        self._thread.join()

    def abandon(self) -> None:
        """Something failed: flush nothing more. This may be called on any thread, and `close` may follow."""
        with self._wake:
            self._is_aborted = True
            self._wake.notify()

    def _run(self) -> None:
        try:
            while not self._is_aborted:
                self._write_direct_delta()
                delta = self._wait_for_delta()
                if delta is None and self._is_closing:
                    self._delta_writer.drop_excess_trims()
                if delta is None and not self._delta_writer.has_trims:
                    if self._is_closing:
                        return
                elif self._flush(delta) and delta is not None:
                    self._journal.drop_page_cache(delta.segment)
                    self._on_flushed(delta)
                del delta  # or its rows would stay in memory until the next flush
                if not (self._is_closing or self._is_aborted):
                    self.shrinker.step()
        except Exception as error:  # noqa: BLE001 - task root: whatever failed, nothing may be promised any more
            self._on_failure(error)
            if self._direct is not None:
                self._direct[1].set_exception(error)
                self._direct = None
        finally:
            self.abandon()
            self._end_direct_write(is_committed=False)

    def _write_direct_delta(self) -> None:
        if self._direct is None:
            return
        try:
            size_bytes = self._delta_writer.write_directly(self._direct[0], self._put_direct_commits)
        except Exception as error:
            if not lmdb_lacks_space(error, self._store_directory):
                raise
            self._space.refresh()  # it raises if the commit has failed so late that it may be on the disk
            self._end_direct_write(is_committed=False)
        else:
            self._end_direct_write(is_committed=True)
            self._space.use(size_bytes)

    def _end_direct_write(self, *, is_committed: bool) -> None:
        if self._direct is not None:
            result, self._direct = self._direct[1], None
            result.set_result(is_committed)

    def _flush(self, delta: Delta | None) -> bool:
        """False: LMDB had no space, and the delta waits again."""
        try:
            self._delta_writer.flush(delta)
        except Exception as error:
            if not lmdb_lacks_space(error, self._store_directory):
                raise
            self._make_space(delta)
            return False
        self._space.refresh()
        self._space.resume("flusher")
        return True

    def _make_space(self, delta: Delta | None) -> None:
        """Wait a moment, and then delete what later records have trimmed. A closing flusher gives up."""
        self._space.stall("flusher")
        with self._wake:
            if delta is not None:
                self._unflushed.put_back(delta)
            if self._wake.wait_for(lambda: self._is_closing or self._is_aborted, RETRY_S):
                self._is_aborted = True
                return
            trims = self._unflushed.trims()
        try:
            self._space.punch_free_pages()
            self._delta_writer.trim_early(trims)
        except Exception as error:
            if not lmdb_lacks_space(error, self._store_directory):
                raise
        else:
            if delta is None:  # only trims had failed, and they are done now
                self._space.resume("flusher")

    def _wait_for_delta(self) -> Delta | None:
        """The next delta. None if only other work is left to do, or if nothing is left at the end."""
        with self._wake:
            while not (
                self._is_due()
                or self._direct is not None
                or self._delta_writer.has_trims
                or self.shrinker.is_running
                or self._is_closing
                or self._is_aborted
            ):
                self._wake.wait()
            return self._unflushed.take() if self._is_due() and not self._is_aborted else None

    def _is_due(self) -> bool:
        return (
            len(self._unflushed) > (0 if self._is_closing else UNFLUSHED_SEGMENTS_MAX)
            or self._unflushed.has_delta_ending_by(self._flush_until_sequence)
            or self._unflushed.count_closed_segment_rows() > UNFLUSHED_ROWS_MAX
            or self._unflushed.is_oldest_retained()
        )
