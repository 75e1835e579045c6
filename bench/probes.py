"""What another client and the memory of a process go through while a block runs. Results are there after it."""

import contextlib
import mmap
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import pika

SAMPLE_S = 0.02


@contextlib.contextmanager
def longest_confirm(host: str) -> Iterator[Future[float]]:
    """In seconds, of a client that waits for each confirm."""
    began, ended = threading.Event(), threading.Event()
    with ThreadPoolExecutor() as pool:
        wait_s = pool.submit(_longest_confirm_s, host, began, ended)
        try:
            began.wait(30)
            yield wait_s
        finally:
            ended.set()


@contextlib.contextmanager
def peak_memory(pid: int) -> Iterator[Future[int]]:
    """In private bytes."""
    ended = threading.Event()
    with ThreadPoolExecutor() as pool:
        try:
            yield pool.submit(_peak_bytes, pid, ended.is_set)
        finally:
            ended.set()


def _longest_confirm_s(host: str, began: threading.Event, ended: threading.Event) -> float:
    longest_s = 0.0
    with pika.BlockingConnection(pika.URLParameters(f"amqp://{host}")) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare("probe", durable=True, arguments={"x-max-length": 1})
        began.set()
        while not ended.wait(0.002):
            sent = time.monotonic()
            channel.basic_publish("", "probe", b"")
            longest_s = max(longest_s, time.monotonic() - sent)
    return longest_s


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
