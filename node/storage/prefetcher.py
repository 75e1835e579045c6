"""Keeps the event loop from waiting for the disk when it reads entries from LMDB (ADR 73).

While the store is warm, the loop reads at once. Its first major page fault makes the store cold. From then on it reads
only within windows: ranges of entries that a thread has lately brought into the page cache. Any other read raises
`ReadPending`, and requests a window. The first read in a window requests the next one, of twice the size.
A reader of scattered messages requests its windows together instead, and they bring no further ones.

The page cache is the only buffer. It may drop a window again, but the first read in a window is finished in any case.
So each window gets a reader on, however many there are.
"""

import logging
import struct
import threading
from bisect import bisect_right, insort
from collections.abc import Callable, Iterable
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from itertools import pairwise
from operator import attrgetter
from queue import SimpleQueue
from resource import RUSAGE_THREAD, getrusage
from time import monotonic

from cluster.interfaces import ReadPending
from node.storage.environment import Environment
from node.storage.errors import StoreError, SuspectStore
from node.storage.lmdb import schema
from node.storage.lmdb.decoder import Table
from node.storage.lmdb.pages import PageReader

logger = logging.getLogger(__name__)

WINDOW_BYTES_MIN = 64 << 10
WINDOW_BYTES_MAX = 4 << 20
REQUESTED_BYTES_MAX = 4 * WINDOW_BYTES_MAX
"""Many readers get smaller windows, which together have about so much."""
REQUESTS_MAX = 1024
"""Further readers try again when some of these are served."""
WINDOWS_MAX = 4 * REQUESTS_MAX
GAP_WINDOWS_MAX = 2
"""An entry within so many of the smallest windows behind another is left to the read-ahead."""
COLD_TIMEOUT_S = 10.0
"""The store is warm again when no read has needed the disk for so long."""
NOTIFY_INTERVAL_S = 0.01
"""A busy thread reports no more often, because each report makes all waiting readers try again."""

_INDEX_END = (1 << 64) - 1
_Key = tuple[int, int]
_key_of = attrgetter("key")


@dataclass(slots=True, eq=False)
class _Window:
    """The thread owns it from the request until its report."""

    key: _Key  # group, first index
    size_bytes: int
    stop: int
    reads_ahead: bool = True
    has_more: bool = False  # entries follow, and are not requested yet
    was_on_disk: bool = False
    is_read: bool = False


def major_faults() -> int:
    """How often this thread has waited for a page."""
    return getrusage(RUSAGE_THREAD).ru_majflt


class Prefetcher:
    """Only `_run` and `_load` run on the thread. Until `start`, the store counts as warm."""

    def __init__(self, environment: Environment) -> None:
        self._environment = environment
        self.is_cold = False
        self._cold_until_s = 0.0
        self._major_fault_count = 0
        self._is_first_window_read = False  # the present read is the first in its window
        self._windows: list[_Window] = []  # by their keys; each hides the rest of those before it
        self._windows_by_age: dict[_Key, _Window] = {}
        self._requested: dict[_Key, _Window] = {}
        # By group: `GAP_WINDOWS_MAX` in entries, by the last such window.
        self._read_ahead_gap_by_group: dict[int, int] = {}
        self._queue: SimpleQueue[_Window | None] = SimpleQueue()
        self._thread: threading.Thread | None = None

    def start(
        self,
        call_on_loop: Callable[[Callable[[], None]], object],
        on_prefetched: Callable[[], None],
        on_failure: Callable[[Exception], None],
    ) -> None:
        """Both callbacks run on the loop. After `on_prefetched`, whoever got `ReadPending` should read again."""

        def run() -> None:
            try:
                self._run(
                    lambda loaded: call_on_loop(partial(self._add_loaded_windows, loaded, on_prefetched))
                )
            except Exception as error:  # noqa: BLE001 - task root: readers would wait for ever
                call_on_loop(partial(on_failure, error))

        self._thread = threading.Thread(target=run, name="store-prefetcher", daemon=True)
        self._thread.start()

    def close(self) -> None:
        thread, self._thread, self.is_cold = self._thread, None, False
        if thread is not None:
            self._queue.put(None)
            thread.join()

    def admit(self, group: int, index: int, *, reads_ahead: bool = True) -> None:
        """Call this before a read while the store `is_cold`. Raises ReadPending."""
        if monotonic() > self._cold_until_s and not self._requested:
            self.is_cold, self._windows, self._windows_by_age = False, [], {}
            self._is_first_window_read = False
            return
        window = self._window_of(group, index)
        if window is None:
            self._request_missed(group, index)
            raise ReadPending
        self._is_first_window_read, window.is_read = not window.is_read, True
        if window.has_more and reads_ahead and window.reads_ahead:
            window.has_more = False
            following = self._window_of(group, window.stop)
            if following is None or following.is_read:  # an earlier reader's window requests no further one
                self._request((group, window.stop), 2 * window.size_bytes)

    def request_scattered(self, group: int, indexes: Iterable[int]) -> None:
        """Call this while the store `is_cold`. The first entry is requested by its own read."""
        if group not in self._read_ahead_gap_by_group:
            return
        for previous, index in pairwise(indexes):
            is_near = 0 <= index - previous <= self._read_ahead_gap_by_group[group]
            if not is_near and self._window_of(group, index) is None:
                self._request((group, index), WINDOW_BYTES_MIN, reads_ahead=False)

    def check(self, group: int, index: int) -> None:
        """Call this after each slow read of a piece. Raises ReadPending if that has needed the disk."""
        faults = major_faults()
        if faults == self._major_fault_count or self._thread is None:
            return
        self._major_fault_count, self.is_cold, self._cold_until_s = faults, True, monotonic() + COLD_TIMEOUT_S
        if not self._is_first_window_read:
            if (window := self._window_of(group, index)) is not None:
                window.stop = index
            self._request_missed(group, index)
            raise ReadPending

    def _window_of(self, group: int, index: int) -> _Window | None:
        at = bisect_right(self._windows, (group, index), key=_key_of)
        window = self._windows[at - 1] if at else None
        return window if window and window.key[0] == group and index < window.stop else None

    def _request_missed(self, group: int, index: int) -> None:
        """A reader that has passed its next window before that was reported keeps its size."""
        passed = self._window_of(group, index - 1)
        self._request(
            (group, index), 2 * passed.size_bytes if passed and passed.has_more else WINDOW_BYTES_MIN
        )

    def _request(self, key: _Key, size_bytes: int, *, reads_ahead: bool = True) -> None:
        requested = self._requested
        if key not in requested and len(requested) < REQUESTS_MAX:
            share = max(REQUESTED_BYTES_MAX // (len(requested) + 1), WINDOW_BYTES_MIN)
            requested[key] = _Window(
                key, min(size_bytes, share, WINDOW_BYTES_MAX), stop=key[1] + 1, reads_ahead=reads_ahead
            )
            self._queue.put(requested[key])

    def _add_loaded_windows(self, loaded: list[_Window], on_prefetched: Callable[[], None]) -> None:
        for window in loaded:
            if window.key in self._windows_by_age:
                self._forget(window.key)
            for older in self._windows_within(window):
                if older.is_read:
                    self._forget(older.key)
            self._windows_by_age[window.key] = self._requested.pop(window.key)
            insort(self._windows, window, key=_key_of)
            if window.size_bytes == WINDOW_BYTES_MIN and window.has_more:
                self._read_ahead_gap_by_group[window.key[0]] = GAP_WINDOWS_MAX * (window.stop - window.key[1])
            if window.was_on_disk:
                self._cold_until_s = monotonic() + COLD_TIMEOUT_S
        while len(self._windows) > WINDOWS_MAX:
            self._forget(next(iter(self._windows_by_age)))
        on_prefetched()

    def _windows_within(self, window: _Window) -> list[_Window]:
        """Those that would hide a part of it, and add nothing."""
        first = bisect_right(self._windows, window.key, key=_key_of)
        stop = bisect_right(self._windows, (window.key[0], window.stop - 1), key=_key_of)
        return [each for each in self._windows[first:stop] if each.stop <= window.stop]

    def _forget(self, key: _Key) -> None:
        del self._windows_by_age[key], self._windows[bisect_right(self._windows, key, key=_key_of) - 1]

    def _run(self, report: Callable[[list[_Window]], object]) -> None:
        loaded: list[_Window] = []
        reported_s = 0.0
        with closing(PageReader(self._environment.path)) as reader:
            while (window := self._queue.get()) is not None and self._thread is not None:
                blocks = getrusage(RUSAGE_THREAD).ru_inblock
                try:
                    self._load(reader, window)
                except SuspectStore:
                    raise
                except (OSError, OverflowError, ValueError, struct.error, StoreError) as error:
                    # The read on the loop finds the damage, and knows what to do about it.
                    logger.debug("entry %s cannot be prefetched: %r", window.key, error)
                window.was_on_disk = getrusage(RUSAGE_THREAD).ru_inblock > blocks
                loaded.append(window)
                if self._queue.empty() or monotonic() - reported_s >= NOTIFY_INTERVAL_S:
                    report(loaded)
                    loaded, reported_s = [], monotonic()

    def _load(self, reader: PageReader, window: _Window) -> None:
        """An entry is in the log or beside it, so a window ends where the walk of either table has stopped."""
        group, start = window.key
        stop, highest = _INDEX_END, start
        with self._environment.reading() as txn:
            for name, prefix in ((b"live", schema.group_prefix(group)), (schema.log_table(group), b"")):
                low, high = prefix + schema.log_key(start), prefix + schema.log_key(stop)
                key, has_more = reader.load(Table.find(txn, name), low, high, window.size_bytes)
                if key is not None:
                    last = schema.split_log_key(key[len(prefix) :])[0]
                    stop, highest = last + 1 if has_more else stop, max(highest, last)
        window.stop, window.has_more = min(stop, highest + 1), stop < _INDEX_END
