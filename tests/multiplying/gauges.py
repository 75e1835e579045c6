"""Two ways to tell how much memory the node of a test has, without what its clients and its simulated disk have."""

import ctypes
import gc
import logging
import re
import sys
import tracemalloc
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from itertools import compress
from operator import itemgetter
from pathlib import Path
from unittest import mock

from node.system.memory import LIBC, _capture
from tests.multiplying.memory_scene import tracing
from tests.sim.disk import Disk

Gauge = Callable[[], int]
"""Only the differences of its readings mean something."""
ALIGNMENT_BYTES = 16
_NOT_THE_NODE = (str(Path(__file__).parents[1]), tracemalloc.__file__, mock.__file__, "<frozen importlib")


@contextmanager
def traced_gauge() -> Iterator[Gauge]:
    """It is exact enough for a small test, but tracing makes that much slower."""
    with tracing():
        yield _traced_bytes


@contextmanager
def allocator_gauge(disk: Disk) -> Iterator[Gauge]:
    """It asks CPython's allocator and glibc's, so it also counts their rounding, and what pytest allocates."""
    logging.disable()  # pytest keeps every record, and a node only its newest
    try:
        yield partial(_allocated_bytes, disk)
    finally:
        logging.disable(logging.NOTSET)


def _traced_bytes() -> int:
    """`Snapshot.statistics` would take much longer."""
    gc.collect()
    traces = tracemalloc._get_traces()
    places = list(map(itemgetter(2), traces))
    of_node = {place for place in set(places) if not place[0][0].startswith(_NOT_THE_NODE)}
    return sum(compress(map(itemgetter(1), traces), map(of_node.__contains__, places)))


class _Mallinfo(ctypes.Structure):
    """The struct mallinfo2 of malloc.h."""

    _fields_ = tuple(
        (name, ctypes.c_size_t)
        for name in "arena ordblks smblks hblks hblkhd usmblks fsmblks uordblks fordblks keepcost".split()  # noqa: SIM905
    )


def _allocated_bytes(disk: Disk) -> int:
    disk_bytes = _disk_bytes(disk)
    gc.collect()
    LIBC.mallinfo2.restype = _Mallinfo
    heap = LIBC.mallinfo2()
    statistics = _capture(ctypes.pythonapi._PyObject_DebugMallocStats)
    [small] = re.findall(rb"bytes in allocated blocks *= *([\d,]+)", statistics)
    return int(small.replace(b",", b"")) + heap.uordblks + heap.hblkhd - disk_bytes


def _disk_bytes(disk: Disk) -> int:
    """Of its entries, which are all that grows in the disk of a `MeteredNode`."""
    images = [*disk.images.values(), *disk.durable.values()]
    tables = [table for image in images for table in (image.log, image.live)]
    entries = [entry for table in tables for entry in table.values()]
    objects = {id(each): each for each in (*tables, *entries, *[part for entry in entries for part in entry])}
    return sum([-(-sys.getsizeof(each) // ALIGNMENT_BYTES) * ALIGNMENT_BYTES for each in objects.values()])
