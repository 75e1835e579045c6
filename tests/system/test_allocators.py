"""The garbage collector pauses briefly, and malloc gives back what is free."""

import ctypes
import subprocess
import sys

import pytest

from node.system.allocators import (
    KEPT_MS,
    KEPT_ROOM_BYTES_MIN,
    TRIM_POLLS_MAX,
    CycleCollector,
    HeapRetentionPolicy,
    HeapTrimSchedule,
)

MIB = 1 << 20


def test_heap_is_trimmed_when_large_messages_are_gone() -> None:
    """Once for each flood, and not while others of its messages are still there."""
    given: list[int] = []
    schedule = HeapTrimSchedule(lambda: given.append(1))
    counts: list[int] = []
    for held_mib in (0, 10, 0, 500, 400, 100, 10, 0, 0, 200, 0, 0):
        schedule.poll(held_mib * MIB)
        counts.append(len(given))
    assert counts == [0, 0, 0, 0, 0, 0, 1, 1, 1, 1, 2, 2]


def test_heap_is_trimmed_now_and_then_without_large_messages() -> None:
    given: list[int] = []
    schedule = HeapTrimSchedule(lambda: given.append(1))
    for _ in range(3 * TRIM_POLLS_MAX + 1):
        schedule.poll(0)
    assert len(given) == 3


def test_heap_is_kept_only_while_large_messages_flow() -> None:
    calls: list[tuple[int, bool]] = []
    policy = HeapRetentionPolicy(lambda is_kept: calls.append((now_ms, is_kept)), lambda _: 0)
    for now_ms, large_mib in ((1, 7), (2, 8), (KEPT_MS, 16), (2 * KEPT_MS - 1, 17), (2 * KEPT_MS, 17)):
        policy.poll(now_ms, large_bytes=large_mib * MIB, free_bytes=KEPT_ROOM_BYTES_MIN)
    assert calls == [(2, True), (2 * KEPT_MS, False)]


@pytest.mark.parametrize(
    ("rlimit_bytes", "expected"), [(0, [(1, True), (3, False), (5, True)]), (1 << 40, [])]
)
def test_heap_is_kept_only_while_memory_is_ample(rlimit_bytes: int, expected: list[tuple[int, bool]]) -> None:
    calls: list[tuple[int, bool]] = []
    policy = HeapRetentionPolicy(lambda is_kept: calls.append((now_ms, is_kept)), lambda _: rlimit_bytes)
    for now_ms, share in enumerate((0.9, 1, 0.5, 0.4, 0.9, 1)):
        policy.poll(now_ms, large_bytes=100 * MIB, free_bytes=int(share * KEPT_ROOM_BYTES_MIN))
    assert calls == expected


REUSE = """
from node.system.allocators import keep_heap, tune_malloc
from node.system.memory import usage

tune_malloc()
before = usage().resident
for is_kept in (True, False):
    keep_heap(is_kept)
    blocks = [bytes([number]) * (10 << 20) for number in range(4)]
    del blocks
    print(usage().resident - before >> 20)
"""


@pytest.mark.skipif(not hasattr(ctypes.CDLL(None), "malloc_trim"), reason="this C library cannot trim")
def test_kept_blocks_stay_resident_until_keeping_ends() -> None:
    result = subprocess.run([sys.executable, "-c", REUSE], capture_output=True, check=True, text=True)
    kept_mib, later_mib = map(int, result.stdout.split())
    assert kept_mib >= 39
    assert later_mib <= 16


KEPT = """
import ctypes, threading
from node.broker.metadata.accounts.passwords import hash_password
from node.system.allocators import tune_malloc

class Mallinfo(ctypes.Structure):  # struct mallinfo2 of malloc.h
    _fields_ = [(name, ctypes.c_size_t) for name in "arena ordblks smblks hblks hblkhd usm fsm uord ford keep".split()]

library = ctypes.CDLL(None)
library.mallinfo2.restype = Mallinfo
tune_malloc()
before = library.mallinfo2().arena
for _ in range(3):
    check = threading.Thread(target=hash_password, args=("guest", bytes(16)))
    check.start()
    check.join()
print(library.mallinfo2().arena - before)
"""


@pytest.mark.skipif(not hasattr(ctypes.CDLL(None), "mallinfo2"), reason="this C library does not tell")
def test_password_checks_leave_no_memory_behind() -> None:
    """Each takes 16 MiB. In a process of its own: what the C library keeps depends on all that was there before."""
    result = subprocess.run([sys.executable, "-c", KEPT], capture_output=True, check=True, text=True)
    assert int(result.stdout) < MIB


HOLES = """
import resource
from node.system.allocators import tune_malloc
from node.system.memory import usage

resource.setrlimit(resource.RLIMIT_DATA, (320 << 20, 320 << 20))
tune_malloc()
before = usage().data
pairs = [(bytes(1 << 20), bytes(20_000)) for _ in range(60)]
kept = [small for _, small in pairs]
del pairs
print(usage().data - before)
"""


@pytest.mark.skipif(not hasattr(ctypes.CDLL(None), "mallinfo2"), reason="this C library has no such setting")
def test_messages_leave_no_holes_that_count_against_a_small_data_limit() -> None:
    result = subprocess.run([sys.executable, "-c", HOLES], capture_output=True, check=True, text=True)
    assert int(result.stdout) < 4 * MIB


THREAD_PEAK = """
import threading
from node.system.allocators import tune_malloc
from node.system.memory import trim, usage

tune_malloc()
before = usage().resident
receiver = threading.Thread(target=lambda: [bytes([number]) * 100_000 for number in range(140)])
receiver.start()
receiver.join()
trim()
print(usage().resident - before)
"""


@pytest.mark.skipif(not hasattr(ctypes.CDLL(None), "malloc_trim"), reason="this C library cannot trim")
def test_a_trim_returns_the_peak_of_another_thread() -> None:
    """As when gRPC has buffered the parts of snapshots."""
    result = subprocess.run([sys.executable, "-c", THREAD_PEAK], capture_output=True, check=True, text=True)
    assert int(result.stdout) < 2 * MIB


GARBAGE = """
import gc
from node.system.allocators import tune_gc
looked_at = []
def note(phase, search):
    if phase == "start":
        looked_at.append(sum([len(gc.get_objects(generation=each)) for each in range(search["generation"] + 1)]))
gc.callbacks.append(note)
tune_gc()
kept = [[] for _ in range(100_000)]
for _ in range(1000):
    [[] for _ in range(6000)]
print(len(looked_at) > 0, max(looked_at) <= 10_000)
"""
"""Makes many objects that stay, as 5,000 new connections do, and then some that go, as the rows of long answers do.

It counts those that Python looks at in one go.
"""


def test_gc_scans_few_objects_at_once() -> None:
    """The clients of the node wait for it."""
    done = subprocess.run([sys.executable, "-c", GARBAGE], capture_output=True, text=True, check=True)
    assert done.stdout == "True True\n"


def test_full_collection_follows_growth_unless_the_heap_is_large(monkeypatch: pytest.MonkeyPatch) -> None:
    heap, made = [500_000], list[int]()
    monkeypatch.setattr("gc.collect", lambda: made.append(heap[-1]))
    collector = CycleCollector(lambda: heap[-1])
    for blocks in (500_000, 503_000, 506_000, 506_000, 2_000_000, 900_000, 600_000, 610_000):
        heap.append(blocks)
        collector.poll()
    assert made == [506_000, 900_000, 610_000]


THREAD = """
import json, threading
from node.system.allocators import set_stack_size
from node.system.memory import usage

def recurse():
    print(usage().data - before)
    try:
        json.loads("[" * 100_000)
    except RecursionError:
        print("survived")

set_stack_size()
before = usage().data
threading.Thread(target=recurse).start()
"""


def test_thread_takes_little_of_the_data_limit_and_reaches_the_recursion_limit() -> None:
    output = subprocess.run([sys.executable, "-c", THREAD], capture_output=True, text=True, check=True).stdout
    taken_bytes, outcome = output.split()
    assert (int(taken_bytes) < 4 << 20, outcome) == (True, "survived")
