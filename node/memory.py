"""The memory of this process: how much it may use, and that the kernel gets back what is not used any more."""

import contextlib
import ctypes
import gc
import os
from collections.abc import Callable, Iterator
from pathlib import Path

SLACK_BYTES = 32 << 20
"""So much must have been in use at once for the trouble to be worth it: it takes 10 to 100 ms."""


YOUNG_MAX = 1_000
"""After so many new objects, Python looks among them for garbage. It takes less than a millisecond."""
YOUNG_SEARCHES = 2
"""After so many searches, Python looks once more at what they have left. It takes one or two milliseconds."""
FULL_SEARCH = 500_000_000
"""Only after so many new objects does it look at all. It takes long: 0.2 s with 5,000 connections."""
LARGE_BYTES = 16 << 20
"""A password check takes a little more than this at once; a message does only where the settings allow it."""
_TRIM_THRESHOLD, _MMAP_THRESHOLD = -1, -3  # malloc.h


def look_for_garbage() -> None:
    """Have Python look for objects that only need each other, without holding up the event loop for long.

    There are hardly any: a client's connection leaves none, and a broken link to another node leaves a few. What was
    made before this call stays for good, so nobody looks at it again.
    """
    gc.freeze()
    gc.set_threshold(YOUNG_MAX, YOUNG_SEARCHES, FULL_SEARCH // (YOUNG_MAX * YOUNG_SEARCHES))
    gc.enable()


def return_large() -> None:
    """Have the C library give every large piece of memory back to the kernel as soon as it is free.

    By itself it does so once. It then expects more pieces of that size, and each thread that had one keeps its memory.
    """
    with contextlib.suppress(AttributeError):  # not every C library has such a setting
        library = ctypes.CDLL(None)
        library.mallopt(_MMAP_THRESHOLD, LARGE_BYTES)
        # What the C library would have set by itself after the first large piece.
        library.mallopt(_TRIM_THRESHOLD, 2 * LARGE_BYTES)


class Slack:
    """What the C library keeps when large messages are gone: it returns a page only if all that lies above it is free.

    Args:
        trim: gives the kernel every page that is free.
    """

    def __init__(self, trim: Callable[[], object]) -> None:
        self._trim = trim
        self._most_bytes = 0

    def look(self, held_bytes: int) -> None:
        """Called once a second with what clients have under way; gives memory back when hardly any of it is left."""
        self._most_bytes = max(self._most_bytes, held_bytes)
        if self._most_bytes >= SLACK_BYTES and held_bytes * 8 <= self._most_bytes:
            self._most_bytes = held_bytes
            self._trim()


def trim() -> None:
    """Give the kernel every page of the C library's heap that is free; nothing where the library cannot."""
    with contextlib.suppress(AttributeError):
        ctypes.CDLL(None).malloc_trim(0)


def usable_bytes(root: Path = Path("/")) -> int:
    """How much there is for this process and those beside it: the machine's memory, or what a control group allows.

    Args:
        root: where /proc and /sys are found.
    """
    machine = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    return min([machine, *_limits(root)])


def _limits(root: Path) -> Iterator[int]:
    """What the process's control group (version 1 or 2) and those around it are held to."""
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
                with contextlib.suppress(OSError, ValueError):  # not there, or "max": no limit
                    yield int(top.joinpath(*parts[:depth], name).read_text())
