"""The memory alarm begins before a limit ends the process, and ends when memory is free again."""

import resource
import subprocess
import sys
from dataclasses import dataclass, field

import pytest

from node.system.memory import Charged, Reusable, Usage
from node.system.memory_alarm import RECLAIM_INTERVAL_S, MemoryAlarm

MIB = 1 << 20


@dataclass
class Process:
    """A process that may count on 100 MiB, as its alarm sees it."""

    limits: dict[int, int] = field(default_factory=dict)
    used: Usage = field(default_factory=lambda: Usage(0, 0, 0))
    reusable: Reusable = field(default_factory=Reusable)
    now_s: float = 0.0
    socket_mib: int = 0

    def __post_init__(self) -> None:
        self.alarm = MemoryAlarm(
            100 * MIB,
            charged=lambda: Charged(self.used.resident + self.socket_mib * MIB, self.socket_mib * MIB),
            usage=lambda: self.used,
            reclaim=lambda: self.reusable,
            process_limit=lambda kind: self.limits.get(kind, 0),
            clock=lambda: self.now_s,
        )

    def poll(self, resident: int, data: int = 0, address_space: int = 0, *, swapped: int = 0) -> str:
        self.used = Usage(resident * MIB, data * MIB, address_space * MIB, swapped * MIB)
        self.now_s += RECLAIM_INTERVAL_S
        return self.alarm.poll() or ""


def test_alarm_ends_lower_than_it_begins() -> None:
    """Publishers are not switched on and off by every message."""
    process = Process()
    assert [bool(process.poll(mib)) for mib in (79, 81, 76, 74, 79)] == [False, True, True, False, False]


@pytest.mark.parametrize(("reclaimed_mib", "stays"), [(77, False), (78, True)])
def test_new_alarm_is_confirmed_only_well_above_its_end(reclaimed_mib: int, stays: bool) -> None:
    """Or it might refuse a request, and be gone when an operator looks for the reason."""
    process = Process()
    assert process.poll(81) and process.poll(reclaimed_mib) and process.alarm.is_provisional
    assert bool(process.alarm.confirm()) == stays
    assert bool(process.poll(76)) == stays and not process.alarm.is_provisional


def test_confirmation_measures_the_reusable_memory_anew() -> None:
    process = Process()
    assert process.poll(81)
    process.reusable = Reusable(objects=5 * MIB)
    assert process.alarm.confirm() is None


def test_input_that_only_the_alarm_keeps_unread_does_not_keep_it_up() -> None:
    process = Process(socket_mib=40)
    assert "40 MiB in the buffers of sockets" in process.poll(50)
    process.alarm.drainable_bytes = 30 * MIB
    assert process.poll(50) == ""
    assert process.poll(53), "the kernel still counts it"


def test_sockets_must_go_only_just_before_a_kill_and_only_if_that_helps() -> None:
    def excess_mib(*, resident_mib: int, socket_mib: int) -> int:
        process = Process(socket_mib=socket_mib)
        process.poll(resident_mib)
        return process.alarm.excess_socket_bytes // MIB

    assert excess_mib(resident_mib=52, socket_mib=40) == 0
    assert excess_mib(resident_mib=55, socket_mib=40) == 10
    assert excess_mib(resident_mib=95, socket_mib=1) == 0


def test_promised_memory_counts_as_used() -> None:
    process = Process()
    process.alarm.promised_bytes = 30 * MIB
    assert process.poll(45) == "" and process.alarm.free_bytes == 10 * MIB
    assert "and 30 MiB are kept free for delayed messages" in process.poll(51)


def test_spare_memory_counts_where_the_room_above_the_alarm_is_too_small() -> None:
    process = Process()
    process.alarm.spare_bytes = 12 * MIB
    assert process.poll(79) == "" and process.alarm.free_bytes == 6 * MIB
    process.alarm.spare_bytes = 33 * MIB
    assert process.poll(59) == ""
    assert "and 20 MiB are kept free for what so many queues may need" in process.poll(60)


def test_alarm_names_the_limit_that_is_near() -> None:
    """Limits of the process count what is mapped, which is more than what is resident."""
    assert "81 MiB of memory are in use, of the 100 MiB that the node" in Process().poll(81)
    assert "200 MiB that RLIMIT_DATA" in Process({resource.RLIMIT_DATA: 200 * MIB}).poll(10, 170, 9000)
    assert Process({resource.RLIMIT_AS: 1200 * MIB}).poll(10, 150, 1150) == ""
    assert "200 MiB that RLIMIT_AS" in Process({resource.RLIMIT_AS: 1200 * MIB}).poll(10, 170, 1170)


def test_alarm_ends_when_the_allocators_keep_what_was_freed() -> None:
    """But not if the kernel is about to end the process for it."""
    process = Process({resource.RLIMIT_DATA: 200 * MIB})
    assert process.poll(82, 180)
    process.reusable = Reusable(large_holes=30 * MIB, objects=40 * MIB)
    assert process.poll(82, 180) == ""
    assert process.poll(91, 180)


def test_scattered_memory_leaves_room_for_large_blocks() -> None:
    """Small holes and free objects share one allowance. No message on its way can use either."""
    process = Process({resource.RLIMIT_DATA: 200 * MIB})
    process.reusable = Reusable(small_holes=30 * MIB, objects=40 * MIB)
    assert [bool(process.poll(10, mib)) for mib in (174, 176, 176, 169)] == [False, True, True, False]
    assert (process.alarm.free_bytes, process.alarm.input_bytes) == (26 * MIB, 1 * MIB)


def test_alarm_ends_when_all_that_was_admitted_is_free_but_scattered() -> None:
    process = Process({resource.RLIMIT_DATA: 200 * MIB})
    assert process.poll(10, 174)
    process.reusable = Reusable(objects=40 * MIB)
    assert process.poll(10, 174) == ""


def test_alarm_lasts_until_the_swapped_objects_would_fit() -> None:
    """A few survivors can keep many arenas in the file. The free space in those takes no memory."""
    process = Process()
    assert "and 200 MiB more are swapped out" in process.poll(60, swapped=200)
    assert process.alarm.free_bytes == 0
    process.reusable = Reusable(objects=180 * MIB)
    assert process.poll(60, swapped=200)
    process.reusable = Reusable(objects=190 * MIB)
    assert process.poll(60, swapped=200) == ""
    assert process.poll(88, swapped=150)


def test_large_holes_of_a_real_heap_are_told_from_small_ones() -> None:
    program = """
from node.system.memory import reclaim
blocks = [bytearray(16 << 10) for _ in range(4096)]
del blocks[:2048:2]
sieve = reclaim()
assert sieve.large_holes < 4 << 20 and sieve.small_holes > 12 << 20, sieve
del blocks[:-1]
joined = reclaim()
assert joined.large_holes > 56 << 20 and joined.small_holes < 4 << 20, joined
"""
    subprocess.run([sys.executable, "-c", program], check=True)


def test_alarm_of_a_real_process_comes_before_its_limit_and_ends_with_scattered_survivors() -> None:
    """Each arena of Python keeps a few objects, so the kernel gets nothing back."""
    program = """
import itertools, resource
from node.system.memory import usable_bytes
from node.system.memory_alarm import MemoryAlarm
resource.setrlimit(resource.RLIMIT_DATA, (64 << 20, 64 << 20))
assert usable_bytes() == 64 << 20
alarm, kept = MemoryAlarm(usable_bytes(), clock=itertools.count(0, 10).__next__), []
while alarm.poll() is None:
    kept.append([bytes(400) for _ in range(500)])
kept = [some[0] for some in kept]
assert alarm.poll() is None
"""
    subprocess.run([sys.executable, "-c", program], check=True)
