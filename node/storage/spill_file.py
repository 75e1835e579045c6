"""The spill file, which has the backlogs of transient queues (cluster/replication/spill.py).

It is a file without a name in the data directory, made at the first write. So no other account can open it, and nothing
is left of it however the process ends. A freed extent becomes a hole, and later extents fill the holes.

One thread does all that may wait for the disk. It keeps the memory of an extent until the kernel has written the pages
out. So a failed write loses nothing, and dirty pages never fill a container's memory. No flush makes them durable.

The event loop reads only from windows that the thread has lately brought into the page cache, as in prefetcher.py.
"""

import itertools
import logging
import os
import tempfile
import threading
from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from queue import Empty, SimpleQueue
from time import monotonic
from typing import IO, Final

from cluster.interfaces import ReadPending
from cluster.replication.spill import SEGMENT_BYTES_MAX, in_pages
from node.storage.allocation import punch_hole, write_out

logger = logging.getLogger(__name__)

RETRY_S: Final = 1.0
"""A failed write is repeated after this time."""
WINDOW_BYTES: Final = 256 << 10
WARM_S: Final = 10.0
"""A window counts as cached for so long. If the kernel drops it sooner, one read waits for the disk."""
WARM_WINDOWS_MAX: Final = 8_192
REQUESTED_WINDOWS_MAX: Final = 1_024
"""Further readers try again when some of these are loaded."""
READ_AHEAD_WINDOWS: Final = 8
LOADED_WINDOWS_MAX: Final = 16
"""The thread reports after so many windows, and then lets a write have its turn."""


@dataclass(slots=True, eq=False)
class _Extent:
    """The loop takes `parts` away when they are written or freed. The thread sets `offset` before it reports."""

    parts: Sequence[bytes]
    size_bytes: int
    offset: int = -1


class FreeSpace:
    """The unused ranges of a file.

    Attributes:
        end: nothing is in use from here on.
    """

    def __init__(self) -> None:
        self.end = 0
        self._holes: list[
            tuple[int, int]
        ] = []  # start and end; they ascend, and touch neither each other nor `end`

    def take(self, size_bytes: int) -> int:
        """Returns the offset of the first range that is large enough."""
        for at, (start, end) in enumerate(self._holes):
            if end - start >= size_bytes:
                self._holes[at : at + 1] = [(start + size_bytes, end)] if end - start > size_bytes else []
                return start
        self.end += size_bytes
        return self.end - size_bytes

    def give_back(self, start: int, size_bytes: int) -> None:
        holes, end = self._holes, start + size_bytes
        at = bisect_left(holes, (start, end))
        if at < len(holes) and holes[at][0] == end:
            end = holes.pop(at)[1]
        if at and holes[at - 1][1] == start:
            at -= 1
            start = holes.pop(at)[0]
        if end == self.end:
            self.end = start
        else:
            holes.insert(at, (start, end))


class DiskSpillFile:
    """Implements `SpillFile`. All its methods run on the event loop."""

    def __init__(self, directory: Path) -> None:
        self.unwritten_bytes = 0
        self.error = ""
        self._directory = directory
        self._extents: dict[int, _Extent] = {}
        self._next_number = itertools.count(1).__next__
        self._warm_until_s: dict[int, float] = {}  # by window, the oldest first
        self._requested: set[int] = set()
        self._worker = _Worker(directory)
        self._thread: threading.Thread | None = None

    def start(
        self,
        call_on_loop: Callable[[Callable[[], None]], object],
        on_progress: Callable[[], None],
        on_failure: Callable[[Exception], None],
    ) -> None:
        """Both callbacks run on the loop. An error of the disk is no failure: only a bug or a lack of memory is."""

        def note(done: _Progress) -> None:
            self._note(done)
            on_progress()

        def run() -> None:
            try:
                self._worker.run(lambda done: call_on_loop(partial(note, done)))
            except Exception as error:  # noqa: BLE001 - task root: readers would wait for ever
                call_on_loop(partial(on_failure, error))

        self._thread = threading.Thread(target=run, name="spill-file", daemon=True)
        self._thread.start()

    def close(self) -> None:
        self._worker.is_stopping = True
        self._worker.inbox.put(lambda: None)
        if self._thread is not None:
            self._thread.join()
        if self._worker.file is not None:
            with suppress(OSError):  # nobody needs the data any more
                self._worker.file.close()

    def write(self, parts: Sequence[bytes]) -> int:
        number = self._next_number()
        extent = self._extents[number] = _Extent(parts, sum(map(len, parts)))
        self.unwritten_bytes += extent.size_bytes
        self._worker.inbox.put(partial(self._worker.add, extent))
        return number

    def free(self, extent: int) -> None:
        freed = self._extents.pop(extent)
        self._drop_parts(freed)
        self._worker.inbox.put(partial(self._worker.free, freed))

    def read(self, extent: int, start: int, end: int) -> bytes:
        found = self._extents[extent]
        for part in found.parts:
            if start < len(part):
                return part[start:end]
            start, end = start - len(part), end - len(part)
        start, end = found.offset + start, found.offset + end
        self._require_warm(range(start // WINDOW_BYTES, (end - 1) // WINDOW_BYTES + 1))
        assert self._worker.file is not None
        try:
            return os.pread(self._worker.file.fileno(), end - start, start)
        except OSError as error:
            logger.warning("a backlog cannot be read from %s: %s", self._directory, error.strerror)
            return b""

    def _require_warm(self, windows: range) -> None:
        """Raises ReadPending. A few readers get the following windows too, which usually have their next entries."""
        now_s, until_s, requested = monotonic(), self._warm_until_s, self._requested
        cold = [each for each in windows if until_s.get(each, 0) < now_s]
        wanted, probe = cold, windows.stop + READ_AHEAD_WINDOWS // 2
        if until_s.get(probe, 0) < now_s and probe not in requested and len(requested) < LOADED_WINDOWS_MAX:
            ahead = range(windows.stop, windows.stop + READ_AHEAD_WINDOWS)
            wanted = cold + [each for each in ahead if until_s.get(each, 0) < now_s]
        if wanted and len(requested) < REQUESTED_WINDOWS_MAX:
            new = [each for each in wanted if each not in requested]
            requested.update(new)
            self._worker.inbox.put(partial(self._worker.windows.extend, new))
        if cold:
            raise ReadPending

    def _note(self, done: _Progress) -> None:
        if done.written is not None:
            self._drop_parts(done.written)
        if done.error and not self.error:
            text = "the backlogs of exclusive queues stay in memory, because %s takes no more: %s"
            logger.warning(text, self._directory, done.error)
        self.error = done.error
        until_s = self._warm_until_s
        for window in done.windows:
            self._requested.remove(window)
            until_s.pop(window, None)
            until_s[window] = monotonic() + WARM_S
        for window in list(itertools.islice(until_s, max(len(until_s) - WARM_WINDOWS_MAX, 0))):
            del until_s[window]

    def _drop_parts(self, extent: _Extent) -> None:
        if extent.parts:
            extent.parts = ()
            self.unwritten_bytes -= extent.size_bytes


@dataclass(slots=True, frozen=True)
class _Progress:
    """What the thread has done in one round, and `SpillFile.error`."""

    windows: list[int]
    written: _Extent | None
    error: str


class _Worker:
    """The thread's side. The loop puts calls into `inbox`, and only the thread makes them."""

    def __init__(self, directory: Path) -> None:
        self.inbox: SimpleQueue[Callable[[], object]] = SimpleQueue()
        self.windows: deque[int] = deque()  # to be loaded
        self.file: IO[bytes] | None = None
        self.is_stopping = False
        self._directory = directory
        self._space = FreeSpace()
        self._unwritten: dict[_Extent, None] = {}
        self._error = ""
        self._retry_s = 0.0

    def run(self, report: Callable[[_Progress], object]) -> None:
        while not self.is_stopping:
            error = self._error
            self._take_orders()
            windows = [self.windows.popleft() for _ in range(min(len(self.windows), LOADED_WINDOWS_MAX))]
            for window in windows:
                self._load(window)
            written = self._write_next() if self._unwritten and monotonic() >= self._retry_s else None
            if not self._unwritten:
                self._error = ""
            if windows or written or error != self._error:
                report(_Progress(windows, written, self._error))

    def _take_orders(self) -> None:
        """Wait until there may be work. A large deletion leaves reads and writes their turns."""
        wait_s = max(self._retry_s - monotonic(), 0) if self._unwritten else None
        with suppress(Empty):
            self.inbox.get(timeout=0 if self.windows else wait_s)()
            for _ in range(LOADED_WINDOWS_MAX):
                self.inbox.get_nowait()()

    def add(self, extent: _Extent) -> None:
        self._unwritten[extent] = None

    def free(self, extent: _Extent) -> None:
        self._unwritten.pop(extent, None)
        if extent.offset >= 0:
            self._release(extent.offset, in_pages(extent.size_bytes))

    def _release(self, offset: int, size_bytes: int) -> None:
        assert self.file is not None
        self._space.give_back(offset, size_bytes)
        with suppress(
            OSError
        ):  # without holes, the space comes back with the end of the file, or is used again
            if offset >= self._space.end:
                self.file.truncate(self._space.end)
            else:
                punch_hole(self.file.fileno(), offset=offset, length=size_bytes)

    def _load(self, window: int) -> None:
        assert self.file is not None
        with suppress(OSError):  # the read on the loop finds the damage
            os.pread(self.file.fileno(), WINDOW_BYTES, window * WINDOW_BYTES)

    def _write_next(self) -> _Extent | None:
        extent = next(iter(self._unwritten))
        try:
            if parts := extent.parts:  # otherwise it is freed
                extent.offset = self._write(parts, in_pages(extent.size_bytes))
        except OSError as error:
            self._error, self._retry_s = error.strerror or str(error), monotonic() + RETRY_S
            return None
        del self._unwritten[extent]
        self._error = ""
        return extent

    def _write(self, parts: Sequence[bytes], size_bytes: int) -> int:
        """Returns the offset. Raises OSError, and then takes no space."""
        if self.file is None:
            self.file = tempfile.TemporaryFile(dir=self._directory, buffering=0)  # noqa: SIM115 - until `close`
        fd = self.file.fileno()
        offset = dirty = position = self._space.take(size_bytes)
        try:
            for part in parts:
                rest = memoryview(part)
                while rest:
                    written_bytes = os.pwrite(fd, rest[:SEGMENT_BYTES_MAX], position)
                    rest, position = rest[written_bytes:], position + written_bytes
                    if position - dirty >= SEGMENT_BYTES_MAX or not (rest or part is not parts[-1]):
                        write_out(fd, offset=dirty, length=position - dirty)
                        dirty = position
        except OSError:
            self._release(offset, size_bytes)
            raise
        return offset
