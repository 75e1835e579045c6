"""The most memory that a process has while a block runs. The result is there after the block."""

import contextlib
import mmap
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

SAMPLE_S = 0.02


@contextlib.contextmanager
def peak_memory(pid: int) -> Iterator[Future[int]]:
    """In private bytes."""
    ended = threading.Event()
    with ThreadPoolExecutor() as pool:
        try:
            yield pool.submit(_peak_bytes, pid, ended.is_set)
        finally:
            ended.set()


def _peak_bytes(pid: int, has_ended: Callable[[], bool]) -> int:
    peak = 0
    while not has_ended():
        try:
            # Unlike smaps, this does not walk the pages of a large map while the process waits.
            _, resident, shared, *_ = map(int, Path(f"/proc/{pid}/statm").read_text().split())
            peak = max(peak, (resident - shared) * mmap.PAGESIZE)
        except OSError:  # it has just ended
            break
        time.sleep(SAMPLE_S)
    return peak
