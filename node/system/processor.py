"""How much processor time this process gets, and how long it waits for it."""

import time
from contextlib import suppress
from typing import NamedTuple

from node.system.procfs import read_fields

SCHEDULER_STATISTICS = "/proc/thread-self/schedstat"
"""Nanoseconds on a processor, and then those in its run queue. The latter include the throttling of a cgroup."""


class ThreadTimes(NamedTuple):
    """Seconds in which a thread had work: in all, and the part of them in which it waited for a processor."""

    busy_s: float
    waited_s: float


class _LastReading:
    waited_ns = 0


def processor_ms() -> tuple[int, int]:
    """The time that the process has used, and that this thread has waited; the latter is 0 if the kernel hides it."""
    return time.process_time_ns() // 1_000_000, _read_waited_ns() // 1_000_000


def read_thread_times() -> ThreadTimes:
    """Of this thread. The kernel counts them anyway, so an event loop need not time its passes."""
    waited_s = _read_waited_ns() / 1e9
    return ThreadTimes(time.thread_time() + waited_s, waited_s)


def _read_waited_ns() -> int:
    """Without a free descriptor, the last reading stands: a counter must not fall."""
    with suppress(OSError, IndexError, ValueError):
        _LastReading.waited_ns = int(read_fields(SCHEDULER_STATISTICS)[1])
    return _LastReading.waited_ns
