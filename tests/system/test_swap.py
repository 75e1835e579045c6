"""What does not fit goes to the swap file, stays intact there, and gives its disk space back.

Allocators stay for the life of a process, so each test has one of its own.
"""

import subprocess
import sys
from pathlib import Path

PRELUDE = """
import os, pathlib, random, resource, shutil, sys, threading
from node.system import swap
from node.system.memory import usage

MIB, directory = 1 << 20, pathlib.Path(sys.argv[1])

def start(limit_bytes=64 * MIB, share=0.75, disk_free_bytes_min=0):
    swap.start(directory, limit_bytes=limit_bytes, share=share, disk_free_bytes_min=disk_free_bytes_min)

def disk_bytes():
    files = pathlib.Path("/proc/self/fd").iterdir()
    return sum(each.stat().st_blocks * 512 for each in files if each.resolve().parent == directory)

def fits(size):
    try:
        return bool(bytes(size))
    except MemoryError:
        return False
"""


def run(directory: Path, program: str) -> None:
    subprocess.run([sys.executable, "-c", PRELUDE + program, directory.resolve()], check=True)
    assert list(directory.iterdir()) == []


def test_state_outgrows_rlimit_data_until_swapping_stops(tmp_path: Path) -> None:
    program = """
resource.setrlimit(resource.RLIMIT_DATA, (64 * MIB, 64 * MIB))
start(limit_bytes=1 << 40)
state = [[b"%400d" % number, b"%4000d" % number] for number in range(20_000)]
assert usage().data < 52 * MIB and usage().swapped > 32 * MIB, usage()
assert fits(65 * MIB)
swap.stop()
assert not fits(65 * MIB)
assert all(int(small) == int(large) == number for number, (small, large) in enumerate(state))
del state
assert usage().swapped < 4 * MIB and disk_bytes() < 8 * MIB, (usage(), disk_bytes())
"""
    run(tmp_path, program)


def test_only_what_exceeds_the_share_of_the_present_limit_is_swapped(tmp_path: Path) -> None:
    program = """
start()
state = [b"x" * MIB for _ in range(16)]
assert usage().swapped == disk_bytes() == 0
state += [b"x" * MIB for _ in range(48)]
assert usage().resident < 50 * MIB and (swapped := usage().swapped) > 16 * MIB
swap.resize(1 << 30)
state += [b"x" * MIB for _ in range(16)]
assert usage().swapped < swapped + MIB
"""
    run(tmp_path, program)


def test_state_is_swapped_when_little_address_space_is_left(tmp_path: Path) -> None:
    """Some kernels for ARM give a process 512 GiB, of which LMDB's map takes the largest part."""
    program = """
import mmap
small_hole, taken, size = mmap.mmap(-1, 4 << 30, mmap.MAP_PRIVATE, prot=0), [], 1 << 56
while size >= 1 << 30:
    try:
        taken.append(mmap.mmap(-1, size, mmap.MAP_PRIVATE, prot=0))
    except OSError:
        size //= 2
small_hole.close()
start()
state = [b"x" * MIB for _ in range(64)]
assert usage().swapped > 16 * MIB, usage()
del state
assert usage().swapped < 4 * MIB, usage()
"""
    run(tmp_path, program)


def test_blocks_of_all_sizes_stay_apart_while_threads_take_them_without_the_gil(tmp_path: Path) -> None:
    """The limit changes all the time, so blocks also move between memory and the file."""
    program = """
import ctypes
from concurrent.futures import ThreadPoolExecutor
api, pointer, size_t = ctypes.CDLL(None), ctypes.c_void_p, ctypes.c_size_t
calloc = ctypes.CFUNCTYPE(pointer, size_t, size_t)(("PyMem_RawCalloc", api))
realloc = ctypes.CFUNCTYPE(pointer, pointer, size_t)(("PyMem_RawRealloc", api))
free = ctypes.CFUNCTYPE(None, pointer)(("PyMem_RawFree", api))

def churn(seed):
    chance, blocks, peak = random.Random(seed), {}, 0
    for step in range(400):
        swap.resize(chance.choice([0, 0, 1 << 40]))
        slot, size = chance.randrange(60), int(2 ** chance.uniform(0, 21.5))
        address, old_size, byte = blocks.pop(slot, None) or (calloc(1, size), size, 0)
        assert ctypes.string_at(address, old_size).count(byte) == old_size and address % 16 == 0
        if chance.random() < 0.3:
            free(address)
            continue
        address, kept = realloc(address, size), min(size, old_size)
        assert ctypes.string_at(address, kept).count(byte) == kept
        ctypes.memset(address, step % 255 + 1, size)
        blocks[slot], peak = (address, size, step % 255 + 1), max(peak, swap.swapped_bytes())
    for address, _, _ in blocks.values():
        free(address)
    return peak

start(limit_bytes=0)
with ThreadPoolExecutor(3) as threads:
    assert min(threads.map(churn, range(3))) > 4 * MIB
assert usage().swapped < 4 * MIB, usage()
"""
    run(tmp_path, program)


def test_disk_at_its_minimum_of_free_space_is_a_failed_allocation_and_no_bus_error(tmp_path: Path) -> None:
    program = """
resource.setrlimit(resource.RLIMIT_DATA, (64 * MIB, 64 * MIB))
start(limit_bytes=0, disk_free_bytes_min=shutil.disk_usage(directory).total)
assert fits(16 * MIB) and not fits(65 * MIB) and disk_bytes() == 0
"""
    run(tmp_path, program)
