"""Tunes the garbage collector and malloc, and returns free pages to the kernel."""

import contextlib
import ctypes
import gc
import resource
import sys
from collections.abc import Callable

from node.system.memory import LIBC, process_limit, trim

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
            LIBC.mallopt(option, value)


class HeapRetentionPolicy:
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
        LIBC.pthread_attr_init(attributes)
        LIBC.pthread_attr_setstacksize(attributes, ctypes.c_size_t(STACK_BYTES))
        LIBC.pthread_setattr_default_np(attributes)
        LIBC.pthread_attr_destroy(attributes)


class HeapTrimSchedule:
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
