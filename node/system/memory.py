"""The memory of this process: its limits, the memory alarm, GC tuning, and returning free pages to the kernel.

During the alarm, the node blocks publishers, and the memory guard refuses what would make it keep more.
"""

import contextlib
import ctypes
import errno
import gc
import os
import re
import resource
import sys
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple

from node.system.procfs import read_fields
from node.system.swap import swapped_bytes

TRIM_BYTES_MIN = 32 << 20
"""The peak from which trimming the heap is worth its 10 to 100 ms."""
TRIM_POLLS_MAX = 120
"""Smaller peaks, such as those of snapshots, add up. So the heap is trimmed after so many seconds in any case."""

GEN0_THRESHOLD = 1_000
"""Allocations between two young collections. One takes less than a millisecond."""
GEN1_THRESHOLD = 2
"""Young collections between two of the middle generation. One takes one or two milliseconds."""
FULL_GC_BLOCKS_MAX = 1_000_000
"""With more allocated objects, a full collection would stop the node for too long."""
FULL_GC_GROWTH_BLOCKS = 5_000
"""A full collection is due when so many more objects are allocated than after the last one."""
MMAP_THRESHOLD_BYTES = 4 << 20
"""Only a password check or a large message takes more at once. In the heap, such a block would leave a hole."""
MMAP_THRESHOLD_DIVISOR = 1024
"""A block is also large if it takes one of so many parts of RLIMIT_DATA."""
FREE_TOP_BYTES_MAX = 16 << 20
"""So much may stay free at the top of the heap, so that a busy node does not return and take it all the time."""
KEPT_BLOCK_BYTES_MAX = 32 << 20
KEPT_TOP_BYTES_MAX = 128 << 20
"""In place of these two, while large messages flow. glibc allows no higher threshold for blocks."""
KEPT_FLOW_BYTES_MIN = 8 << 20
KEPT_MS = 10_000
"""Whenever so many more bytes of large messages have come, the heap is kept for so long."""
KEPT_ROOM_BYTES_MIN = 2 * KEPT_TOP_BYTES_MAX
"""Keeping begins only with so much free memory, and ends below half of it."""
STACK_BYTES = 2 << 20
"""Enough for Python's recursion limit. The threads of a node use some 16 KiB."""
_GEN2_THRESHOLD_OFF = (1 << 31) - 1
_TRIM_THRESHOLD, _MMAP_THRESHOLD, _ARENA_MAX = -1, -3, -8  # malloc.h

ALARM_SHARE = 0.8
"""The alarm begins when this share of a limit is in use. The rest is for consumers, checkpoints and snapshots."""
CLEAR_SHARE = 0.75
"""The alarm ends below this share."""
RECLAIM_SHARE = 0.7
"""From this share on, free pages are given back before a measurement: the room of consumers and links ends soon."""
ADMISSION_SHARE = 0.85
"""The memory guard admits requests up to this share. It is above that of the alarm, which explains the refusals."""
RESERVE_SHARE = 0.025
RESERVE_BYTES_MIN = 4 << 20
"""Of each reserve of the memory guard."""
SCATTERED_ALARM_SHARE = 0.875
"""Counting scattered free memory, the alarm begins at this share at the latest. Messages on their way need the rest."""
REUSABLE_SHARE = SCATTERED_ALARM_SHARE - CLEAR_SHARE
"""That memory counts as free up to this share of a limit, because only small blocks can reuse it. With less, the alarm
would outlast what was admitted up to `ADMISSION_SHARE`: a few objects that live on keep its memory scattered."""
LARGE_HOLE_BYTES_MIN = 512 << 10
RECLAIM_INTERVAL_S = 2.0
"""Least time between two calls of `reclaim`. One takes some milliseconds."""
LIMIT_INTERVAL_S = 1.0
"""Least time between two readings of the limits."""
_PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")
_LIBC = ctypes.CDLL(None)
"""Each such object makes classes, which only a full collection frees. Until then they would keep arenas."""


class Usage(NamedTuple):
    """The memory of a process in bytes, in the three ways in which the kernel limits it.

    Args:
        resident: without the pages of files such as LMDB's, which the kernel can drop at any time.
        data: all private writable mappings, used or not. RLIMIT_DATA limits it.
        address_space: all mappings. RLIMIT_AS limits it.
        swapped: the objects in the swap file. Neither `resident` nor `data` includes them.
    """

    resident: int
    data: int
    address_space: int
    swapped: int = 0


class Reusable(NamedTuple):
    """Bytes that are free inside the allocators, and that the kernel still counts.

    Args:
        large_holes, small_holes: in the heap of the C library. They are mapped, but not resident.
        objects: of Python's allocator for small objects. They are resident.
    """

    large_holes: int = 0
    small_holes: int = 0
    objects: int = 0


def usage() -> Usage:
    size, resident, shared, _, _, data, _ = map(int, read_fields("/proc/self/statm"))
    return Usage((resident - shared) * _PAGE_BYTES, data * _PAGE_BYTES, size * _PAGE_BYTES, swapped_bytes())


def reclaim() -> Reusable:
    """Give free pages back to the kernel, and return what the allocators keep all the same."""
    sys._clear_type_cache()  # a name in it may be all that is left in an arena
    trim()
    return Reusable(*_hole_bytes(), free_object_bytes())


def oom_kills() -> tuple[str, int]:
    """The id of the machine's boot, and how many processes its kernel has killed for their memory since. Or ("", 0)."""
    with contextlib.suppress(OSError):
        if found := re.search(r"^oom_kill (\d+)", Path("/proc/vmstat").read_text(), re.MULTILINE):
            return Path("/proc/sys/kernel/random/boot_id").read_text().strip(), int(found[1])
    return "", 0


def is_out_of_memory(error: BaseException | None) -> bool:
    """Whether an error, or one that it wraps, is that of a failed allocation."""
    if error is None:
        return False
    if isinstance(error, MemoryError) or (isinstance(error, OSError) and error.errno == errno.ENOMEM):
        return True
    # Threads and LMDB say the same at the limits of tasks and of the address space.
    is_likely = str(error).endswith(("can't start new thread", os.strerror(errno.ENOMEM)))
    if is_likely and 0 < process_limit(resource.RLIMIT_DATA) * ALARM_SHARE < usage().data:
        return True
    return is_out_of_memory(error.__cause__)


def process_limit(kind: int) -> int:
    """Return the soft limit of a resource of this process, 0 if there is none."""
    soft = resource.getrlimit(kind)[0]
    return 0 if soft == resource.RLIM_INFINITY else soft


class MemoryAlarm:
    """Detects that the process is about to run out of memory, whatever uses it.

    Args:
        limit_bytes: the resident memory that the node may count on. RLIMIT_DATA and RLIMIT_AS count in any case.
        usage, reclaim, process_limit, clock: replaced in tests.

    Attributes:
        limit_bytes: it may be changed between two polls.
        promised_bytes: likewise. State that is already stored will grow by so much, so they count as used.
        free_bytes, reserve_bytes: for the memory guard, as of the last poll.
        input_bytes: like `free_bytes`, without scattered memory. It is the room for unfinished messages.
    """

    def __init__(
        self,
        limit_bytes: int,
        *,
        usage: Callable[[], Usage] = usage,
        reclaim: Callable[[], Reusable] = reclaim,
        process_limit: Callable[[int], int] = process_limit,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self.limit_bytes, self.promised_bytes = limit_bytes, 0
        self._usage = usage
        self._reclaim = reclaim
        self._process_limit = process_limit
        self._clock = clock
        self._reclaim_at_s = 0.0
        self._reusable = Reusable()
        self._alarm_reason: str | None = None
        self.free_bytes = self.input_bytes = 0
        self.reserve_bytes = RESERVE_BYTES_MIN

    def poll(self) -> str | None:
        """Say which limit is near, or return None if there is enough memory. Call it a few times a second."""
        share = ALARM_SHARE if self._alarm_reason is None else CLEAR_SHARE
        try:
            if self._describe_exceeded_limit(RECLAIM_SHARE, Reusable()) is None:
                self._alarm_reason = None
                return None
            if self._clock() >= self._reclaim_at_s:
                self._reusable = self._reclaim()
                self._reclaim_at_s = self._clock() + RECLAIM_INTERVAL_S
            self._alarm_reason = self._describe_exceeded_limit(share, self._reusable)
        except OSError:
            pass  # no descriptor is left to read /proc with: the last answer stands
        return self._alarm_reason

    def _describe_exceeded_limit(self, share: float, reusable: Reusable) -> str | None:
        """Measure, and describe the first limit of which more than `share` is in use."""
        used = self._usage()
        data_max, space_max = map(self._process_limit, (resource.RLIMIT_DATA, resource.RLIMIT_AS))
        # Nearly all of the address space is LMDB's map of its file. The share is of the rest.
        mapped = used.address_space - used.data
        data, scattered = used.data - reusable.large_holes, reusable.objects + reusable.small_holes
        gauge = partial(_Gauge, swapped=used.swapped, promised=self.promised_bytes)
        gauges = [
            gauge(
                "that the node may use (memory_bytes_max)", self.limit_bytes, used.resident, reusable.objects
            ),
            gauge("that RLIMIT_DATA allows", data_max, data, scattered),
            gauge("that RLIMIT_AS leaves", space_max and max(space_max - mapped, 1), data, scattered),
        ]
        gauges = [each for each in gauges if each.limit]
        self.free_bytes = max(
            min([int(each.limit * ADMISSION_SHARE) - each.used_bytes for each in gauges]), 0
        )
        self.input_bytes = max(min([int(each.limit * ADMISSION_SHARE) - each.taken for each in gauges]), 0)
        self.reserve_bytes = max(int(min([each.limit for each in gauges]) * RESERVE_SHARE), RESERVE_BYTES_MIN)
        for each in gauges:
            if each.used_bytes > each.limit * share or each.taken > each.limit * SCATTERED_ALARM_SHARE:
                return each.describe()
        return None


class _Gauge(NamedTuple):
    """One limit, in bytes. `taken` is of no use to a large block, although `scattered` bytes of it are free.

    What is `swapped` counts too, so the alarm lasts until the whole state would fit. Free space in the file does not.
    """

    name: str
    limit: int
    taken: int
    scattered: int
    swapped: int
    promised: int

    @property
    def used_bytes(self) -> int:
        reusable = min(self.scattered, int(self.limit * REUSABLE_SHARE) + self.swapped)
        return self.taken + self.swapped + self.promised - reusable

    def describe(self) -> str:
        text = f"{self.taken >> 20} MiB of memory are in use, of the {self.limit >> 20} MiB {self.name}"
        if self.swapped >> 20:
            text += f", and {self.swapped >> 20} MiB more are swapped out to its data directory"
        if self.promised >> 20:
            text += f", and {self.promised >> 20} MiB are kept free for delayed messages of fair queues"
        return text


def _hole_bytes() -> tuple[int, int]:
    """The free bytes in the C library's heap: those in large holes, and the others."""
    with contextlib.suppress(AttributeError):  # only glibc has it
        text = _capture(partial(_LIBC.malloc_info, 0))
        bins = [
            (int(least), int(total))
            for least, total in re.findall(rb'from="(\d+)" to="\d+" total="(\d+)"', text)
        ]
        large = sum([total for least, total in bins if least >= LARGE_HOLE_BYTES_MIN])
        return large, sum([total for _, total in bins]) - large
    return 0, 0


def free_object_bytes() -> int:
    """Read CPython's statistics of its arenas: one small object that lives keeps a whole arena of 1 MiB."""
    with contextlib.suppress(AttributeError):  # the module sys has these statistics too, but only for stderr
        text = _capture(ctypes.pythonapi._PyObject_DebugMallocStats)
        free = re.findall(rb"(?:bytes in available blocks|unused pools \* \d+ bytes) *= *([\d,]+)", text)
        return sum([int(number.replace(b",", b"")) for number in free])
    return 0


def _capture(write: Callable[[ctypes.c_void_p], object]) -> bytes:
    """What a C function writes to the stream that it is given."""
    _LIBC.fmemopen.restype = ctypes.c_void_p
    text = ctypes.create_string_buffer(16 << 10)
    stream = ctypes.c_void_p(_LIBC.fmemopen(text, ctypes.c_size_t(len(text) - 1), b"w"))
    if stream.value:
        write(stream)
        _LIBC.fclose(stream)
    return text.value


def tune_gc() -> None:
    """Tune the cyclic GC for short pauses, and freeze what was allocated during startup.

    Cycles are rare: a client's connection leaves none, and a broken link to another node leaves a few.
    """
    gc.freeze()
    gc.set_threshold(GEN0_THRESHOLD, GEN1_THRESHOLD, _GEN2_THRESHOLD_OFF)
    gc.enable()


class CycleCollector:
    """Frees the cycles that have outlived the young collections, such as those of gRPC's failed calls."""

    def __init__(self, count_blocks: Callable[[], int] = sys.getallocatedblocks) -> None:
        self._count_blocks = count_blocks
        self._blocks_min = count_blocks()  # since the last collection

    def poll(self) -> None:
        """Collect if the heap has grown, unless it is large. The few cycles then wait until it has shrunk."""
        blocks = self._count_blocks()
        self._blocks_min = min(self._blocks_min, blocks)
        if self._blocks_min + FULL_GC_GROWTH_BLOCKS <= blocks <= FULL_GC_BLOCKS_MAX:
            gc.collect()
            self._blocks_min = self._count_blocks()


def tune_malloc() -> None:
    """Make malloc give back what is free. Call this before any thread starts.

    A large block goes back to the kernel as soon as it is freed. By default only the first one does: malloc then raises
    its threshold. And all threads share one arena, because `trim` leaves the free top of every other arena resident.

    RLIMIT_DATA counts the holes in the heap too, even trimmed ones. So under a small limit, smaller blocks are large.
    """
    large_bytes = min(
        process_limit(resource.RLIMIT_DATA) // MMAP_THRESHOLD_DIVISOR or MMAP_THRESHOLD_BYTES,
        MMAP_THRESHOLD_BYTES,
    )
    _set_malloc_options({_MMAP_THRESHOLD: large_bytes, _TRIM_THRESHOLD: FREE_TOP_BYTES_MAX, _ARENA_MAX: 1})


def keep_heap(is_kept: bool) -> None:
    """Let malloc reuse large blocks, or end that and give them back."""
    if is_kept:
        _set_malloc_options({_MMAP_THRESHOLD: KEPT_BLOCK_BYTES_MAX, _TRIM_THRESHOLD: KEPT_TOP_BYTES_MAX})
    else:
        tune_malloc()
        trim()


def _set_malloc_options(options: dict[int, int]) -> None:
    with contextlib.suppress(AttributeError):  # not every C library has such a setting
        for option, value in options.items():
            _LIBC.mallopt(option, value)


class HeapKeeper:
    """Keeps freed blocks while large messages flow and memory is ample. Fresh pages cost more than a copy into them.

    What is kept is resident, so the memory alarm counts it. RLIMIT_DATA and RLIMIT_AS would count it even after a trim,
    so nothing is kept under them.
    """

    def __init__(
        self, keep: Callable[[bool], None] = keep_heap, process_limit: Callable[[int], int] = process_limit
    ) -> None:
        self._keep, self._process_limit = keep, process_limit
        self._counted_bytes = self._until_ms = 0
        self._is_kept = False

    def poll(self, now_ms: int, *, large_bytes: int, free_bytes: int) -> None:
        """Call this a few times a second, with the total of all large messages so far, and the alarm's `free_bytes`."""
        if large_bytes - self._counted_bytes >= KEPT_FLOW_BYTES_MIN:
            self._counted_bytes, self._until_ms = large_bytes, now_ms + KEPT_MS
        room_bytes_min = KEPT_ROOM_BYTES_MIN // 2 if self._is_kept else KEPT_ROOM_BYTES_MIN
        is_kept = (
            now_ms < self._until_ms
            and free_bytes >= room_bytes_min
            and not any(map(self._process_limit, (resource.RLIMIT_DATA, resource.RLIMIT_AS)))
        )
        if is_kept != self._is_kept:
            self._is_kept = is_kept
            self._keep(is_kept)


def set_stack_size() -> None:
    """Give each thread that starts from now on `STACK_BYTES`, also those of gRPC.

    RLIMIT_DATA counts whole stacks. At the default of 8 MiB, those of a node would be nearly half of a small limit.
    """
    with contextlib.suppress(AttributeError):  # not every C library has such a setting
        attributes = (ctypes.c_uint64 * 16)()  # more than a pthread_attr_t takes on any machine
        _LIBC.pthread_attr_init(attributes)
        _LIBC.pthread_attr_setstacksize(attributes, ctypes.c_size_t(STACK_BYTES))
        _LIBC.pthread_setattr_default_np(attributes)
        _LIBC.pthread_attr_destroy(attributes)


class HeapTrimmer:
    """Trims the heap after a peak of large messages, and now and then: by itself, malloc returns only its top."""

    def __init__(self, trim: Callable[[], object]) -> None:
        self._trim = trim
        self._peak_bytes = self._polls = 0

    def poll(self, held_bytes: int) -> None:
        """Call this once a second with the bytes in flight. It trims when they fall to an eighth of the peak."""
        self._peak_bytes = max(self._peak_bytes, held_bytes)
        self._polls += 1
        if self._peak_bytes >= TRIM_BYTES_MIN and held_bytes * 8 <= self._peak_bytes:
            self._peak_bytes = held_bytes
        elif self._polls < TRIM_POLLS_MAX:
            return
        self._polls = 0
        self._trim()


def trim() -> None:
    """Give the kernel every page of the C library's heap that is free; nothing where the library cannot."""
    with contextlib.suppress(AttributeError):
        _LIBC.malloc_trim(0)


class MemoryLimit:
    """The memory that this process may count on. A container or a machine can be resized while it runs.

    Args:
        configured_bytes: its share of `memory_bytes_max`, or 0. That cannot give it more than its container has.
        processes: so many share the machine or the container.
        root, clock: replaced in tests.

    Attributes:
        size_bytes: as of the last `poll`.
        followers: each is called with a new size.
    """

    def __init__(
        self,
        configured_bytes: int = 0,
        *,
        processes: int = 1,
        root: Path = Path("/"),
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._configured_bytes, self._processes, self._clock = configured_bytes, processes, clock
        self._cgroup_bytes = {
            str(file): sys.maxsize for file in _cgroup_files(root) if os.access(file, os.R_OK)
        }
        self._due_s = 0.0
        self.size_bytes = self._read()
        self.followers: list[Callable[[int], None]] = []

    def poll(self) -> int:
        """Returns `size_bytes`."""
        if (now_s := self._clock()) >= self._due_s:
            self._due_s = now_s + LIMIT_INTERVAL_S
            before_bytes, self.size_bytes = self.size_bytes, self._read()
            for follow in self.followers if self.size_bytes != before_bytes else ():
                follow(self.size_bytes)
        return self.size_bytes

    def _read(self) -> int:
        for file in self._cgroup_bytes:
            with contextlib.suppress(
                OSError, ValueError
            ):  # such as for lack of a descriptor: the last one stands
                (field,) = read_fields(file)
                self._cgroup_bytes[file] = sys.maxsize if field == b"max" else int(field)
        container_bytes = min(self._cgroup_bytes.values(), default=sys.maxsize)
        if self._configured_bytes:
            return min(self._configured_bytes, container_bytes // self._processes)
        of_process = filter(None, map(process_limit, (resource.RLIMIT_DATA, resource.RLIMIT_AS)))
        return min(_PAGE_BYTES * os.sysconf("SC_PHYS_PAGES"), container_bytes, *of_process) // self._processes


def usable_bytes(root: Path = Path("/")) -> int:
    """The memory that is available now: the lowest of physical memory, cgroup limit, RLIMIT_DATA and RLIMIT_AS."""
    return MemoryLimit(root=root).size_bytes


def _cgroup_files(root: Path) -> Iterator[Path]:
    """Where the memory limits of the process's cgroup (version 1 or 2) and of its ancestors may be."""
    with contextlib.suppress(OSError):
        for line in (root / "proc/self/cgroup").read_text().splitlines():
            _, controllers, path = line.split(":", 2)
            if not controllers:
                top, name = root / "sys/fs/cgroup", "memory.max"
            elif "memory" in controllers.split(","):
                top, name = root / "sys/fs/cgroup/memory", "memory.limit_in_bytes"
            else:
                continue
            # In a container the path is often that of the machine, and only the top is there.
            parts = path.strip("/").split("/")
            for depth in range(len(parts) + 1):
                yield top.joinpath(*parts[:depth], name)
