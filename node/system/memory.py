"""The memory of this process: how much it uses, how much of that its allocators could reuse, and its limit."""

import contextlib
import ctypes
import os
import re
import resource
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import NamedTuple

from node.system.cgroup import Cgroups
from node.system.procfs import read_fields, read_numbers
from node.system.swap import swapped_bytes

LARGE_HOLE_BYTES_MIN = 512 << 10
LIMIT_INTERVAL_S = 1.0
"""Least time between two readings of the limits."""
_PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")
LIBC = ctypes.CDLL(None)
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


class Charged(NamedTuple):
    """The part of its limit that a process cannot get from its cgroups any more, in bytes.

    In a container of its own, that is all that the kernel charges to the container and cannot drop. Where a cgroup has
    more than the node may use, the other processes in it count only once they take from the node's part.

    Args:
        sockets: its share of the socket buffers in the fullest cgroup.
    """

    total: int = 0
    sockets: int = 0


def usage() -> Usage:
    size, resident, shared, _, _, data, _ = map(int, read_fields("/proc/self/statm"))
    if not shared:
        return _usage_in_gvisor(size * _PAGE_BYTES)
    return Usage((resident - shared) * _PAGE_BYTES, data * _PAGE_BYTES, size * _PAGE_BYTES, swapped_bytes())


def _usage_in_gvisor(address_space_bytes: int) -> Usage:
    """GVisor calls the whole of a mapped file resident, and leaves the other fields of `statm` empty.

    A process has no more anonymous memory than it has mapped, and no more than its whole sandbox has.
    """
    data_bytes = read_numbers("/proc/self/status")["VmData"] << 10
    sandbox_bytes = read_numbers("/proc/meminfo")["AnonPages"] << 10
    return Usage(min(data_bytes, sandbox_bytes), data_bytes, address_space_bytes, swapped_bytes())


def reclaim() -> Reusable:
    """Give free pages back to the kernel, and return what the allocators keep all the same."""
    sys._clear_type_cache()  # a name in it may be all that is left in an arena
    trim()
    return Reusable(*_hole_bytes(), free_object_bytes())


def process_limit(kind: int) -> int:
    """Return the soft limit of a resource of this process, 0 if there is none."""
    soft = resource.getrlimit(kind)[0]
    return 0 if soft == resource.RLIM_INFINITY else soft


def _hole_bytes() -> tuple[int, int]:
    """The free bytes in the C library's heap: those in large holes, and the others."""
    with contextlib.suppress(AttributeError):  # only glibc has it
        text = _capture(partial(LIBC.malloc_info, 0))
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
    LIBC.fmemopen.restype = ctypes.c_void_p
    text = ctypes.create_string_buffer(16 << 10)
    stream = ctypes.c_void_p(LIBC.fmemopen(text, ctypes.c_size_t(len(text) - 1), b"w"))
    if stream.value:
        write(stream)
        LIBC.fclose(stream)
    return text.value


def trim() -> None:
    """Give the kernel every page of the C library's heap that is free; nothing where the library cannot."""
    with contextlib.suppress(AttributeError):
        LIBC.malloc_trim(0)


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
        self._cgroups = Cgroups(root)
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

    def read_charged(self) -> Charged:
        """The processes of a node share the room that is left in their cgroups."""
        if (fullest := self._cgroups.read_fullest()) is None:
            return Charged()
        total_bytes = max(self.size_bytes - fullest.free_bytes // self._processes, 0)
        return Charged(total_bytes, fullest.socket_bytes // self._processes)

    def _read(self) -> int:
        container_bytes = self._cgroups.read_limit()
        if self._configured_bytes:
            return min(self._configured_bytes, container_bytes // self._processes)
        of_process = filter(None, map(process_limit, (resource.RLIMIT_DATA, resource.RLIMIT_AS)))
        return min(_PAGE_BYTES * os.sysconf("SC_PHYS_PAGES"), container_bytes, *of_process) // self._processes


def usable_bytes(root: Path = Path("/")) -> int:
    """The memory that is available now: the lowest of physical memory, cgroup limit, RLIMIT_DATA and RLIMIT_AS."""
    return MemoryLimit(root=root).size_bytes
