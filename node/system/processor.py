"""How much processor time this process gets, and how long it waits for it."""

import time

from node.system.procfs import read_fields

SCHEDULER_STATISTICS = "/proc/thread-self/schedstat"
"""Nanoseconds on a processor, and then those in its run queue. The latter include the throttling of a cgroup."""


def processor_ms() -> tuple[int, int]:
    """The time that the process has used, and that this thread has waited; the latter is 0 if the kernel hides it."""
    try:
        waited_ns = int(read_fields(SCHEDULER_STATISTICS)[1])
    except OSError, IndexError, ValueError:
        waited_ns = 0
    return time.process_time_ns() // 1_000_000, waited_ns // 1_000_000
