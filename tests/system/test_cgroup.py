"""A node in a container has the container's memory, and counts what the kernel counts against it."""

import itertools
import os
from pathlib import Path

import pytest

from node.system.cgroup import oom_kills
from node.system.memory import MemoryLimit, Reusable, Usage, usable_bytes
from node.system.memory_alarm import MemoryAlarm

MIB = 1 << 20
MACHINE = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")


def enter(root: Path, group: str, files: dict[str, str]) -> None:
    (root / "proc/self").mkdir(parents=True, exist_ok=True)
    (root / "proc/self/cgroup").write_text(f"{group}\n")
    for name, value in files.items():
        file = root / "sys/fs/cgroup" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"{value}\n")


@pytest.mark.parametrize(
    ("group", "files", "expected"),
    [
        ("0::/", {"memory.max": "max"}, MACHINE),
        ("0::/", {"memory.max": f"{64 * MIB}"}, 64 * MIB),
        ("0::/pod/box", {"pod/memory.max": f"{64 * MIB}", "pod/box/memory.max": "max"}, 64 * MIB),
        ("0::/pod/box", {"pod/memory.max": f"{64 * MIB}", "pod/box/memory.max": f"{32 * MIB}"}, 32 * MIB),
        ("9:cpu:/\n8:memory,hugetlb:/box", {"memory/box/memory.limit_in_bytes": f"{64 * MIB}"}, 64 * MIB),
        ("8:memory:/docker/box\n0::/", {"memory/memory.limit_in_bytes": f"{64 * MIB}"}, 64 * MIB),
        ("0::/", {"memory.max": f"{64 * MIB}", "memory.high": f"{32 * MIB}"}, 32 * MIB),
        (
            "0::/slice/unit",
            {"slice/memory.high": f"{32 * MIB}", "slice/unit/memory.max": f"{64 * MIB}"},
            32 * MIB,
        ),
        ("0::/../other", {"memory.max": f"{64 * MIB}"}, MACHINE),
        ("8:memory:/docker/box/unit", {"memory/unit/memory.limit_in_bytes": f"{64 * MIB}"}, 64 * MIB),
        ("8:memory:/", {"memory/memory.stat": f"hierarchical_memory_limit {64 * MIB}"}, 64 * MIB),
        ("8:memory:/", {"memory/memory.limit_in_bytes": "9223372036854771712"}, MACHINE),
    ],
)
def test_usable_memory_is_the_least_of_all_limits(
    tmp_path: Path, group: str, files: dict[str, str], expected: int
) -> None:
    """Version 2 and 1 of control groups, nested, seen from the machine and from a container."""
    enter(tmp_path, group, files)
    assert usable_bytes(tmp_path) == expected


def test_usable_memory_is_the_machines_when_there_are_no_control_groups(tmp_path: Path) -> None:
    assert usable_bytes(tmp_path) == MACHINE


@pytest.mark.parametrize(
    ("configured_mib", "processes", "sizes_mib"), [(0, 1, [256, 32]), (0, 2, [128, 16]), (100, 1, [100, 32])]
)
def test_limit_follows_a_container_that_is_resized(
    tmp_path: Path, configured_mib: int, processes: int, sizes_mib: list[int]
) -> None:
    file = tmp_path / "sys/fs/cgroup/memory.max"
    for path, text in {tmp_path / "proc/self/cgroup": "0::/", file: str(64 * MIB)}.items():
        path.parent.mkdir(parents=True)
        path.write_text(text)
    clock, followed = itertools.count().__next__, list[int]()
    limit = MemoryLimit(configured_mib * MIB, processes=processes, root=tmp_path, clock=clock)
    limit.followers.append(followed.append)
    for mib in (64, 256, 32):
        file.write_text(str(mib * MIB))
        limit.poll()
    file.unlink()
    file.mkdir()  # a limit that cannot be read has not gone
    limit.poll()
    assert followed == [mib * MIB for mib in sizes_mib]


def stat(**mib: int) -> str:
    return "\n".join([f"{name} {each * MIB}" for name, each in mib.items()])


def alarm_of(root: Path, *, resident_mib: int, configured_mib: int = 0, processes: int = 1) -> str | None:
    limit = MemoryLimit(configured_mib * MIB, processes=processes, root=root)
    used = Usage(resident_mib * MIB, 0, 0)
    return MemoryAlarm(
        limit.size_bytes, charged=limit.read_charged, usage=lambda: used, reclaim=Reusable
    ).poll()


def test_limit_follows_a_process_that_is_moved(tmp_path: Path) -> None:
    enter(tmp_path, "0::/", {})
    limit = MemoryLimit(root=tmp_path, clock=itertools.count().__next__)
    enter(tmp_path, "0::/box", {"box/memory.max": f"{64 * MIB}"})
    assert limit.poll() == 64 * MIB


@pytest.mark.parametrize(
    ("held", "named"),
    [
        (stat(anon=40, sock=45), "including 45 MiB in the buffers of sockets"),
        (stat(anon=85), "including 45 MiB for other processes"),
        (stat(anon=40, file=45, shmem=45), "including 45 MiB for other processes, a tmpfs"),
        (stat(anon=40, kernel=50, slab=30, slab_reclaimable=5), "85 MiB of memory are in use"),
        (stat(anon=40, pagetables=20, slab=30, slab_reclaimable=5), "85 MiB of memory are in use"),
    ],
    ids=["sockets", "processes", "tmpfs", "kernel", "older kernel"],
)
def test_alarm_counts_what_the_kernel_cannot_drop(tmp_path: Path, held: str, named: str) -> None:
    enter(tmp_path, "0::/", {"memory.max": f"{100 * MIB}", "memory.stat": held})
    assert named in (alarm_of(tmp_path, resident_mib=40) or "")


def test_alarm_does_not_count_caches(tmp_path: Path) -> None:
    held = stat(anon=10, file=15, file_dirty=10, kernel=75, slab_reclaimable=74)
    enter(tmp_path, "0::/", {"memory.max": f"{100 * MIB}", "memory.stat": held})
    assert alarm_of(tmp_path, resident_mib=10) is None


@pytest.mark.parametrize(("rss_mib", "has_alarm"), [(70, False), (78, True)])
def test_alarm_counts_the_processes_and_the_tmpfs_of_version_1(
    tmp_path: Path, rss_mib: int, has_alarm: bool
) -> None:
    held = stat(total_rss=rss_mib, total_cache=22, total_shmem=5)
    enter(
        tmp_path, "4:memory:/", {"memory/memory.limit_in_bytes": f"{100 * MIB}", "memory/memory.stat": held}
    )
    assert bool(alarm_of(tmp_path, resident_mib=40)) == has_alarm


@pytest.mark.parametrize(("all_mib", "has_alarm"), [(950, False), (990, True)])
@pytest.mark.parametrize("configured_mib", [0, 100], ids=["own cgroup", "memory_bytes_max"])
def test_neighbours_count_only_when_they_take_from_the_nodes_part(
    tmp_path: Path, configured_mib: int, all_mib: int, has_alarm: bool
) -> None:
    files = {"all/memory.max": f"{1000 * MIB}", "all/memory.stat": stat(anon=all_mib)}
    files |= {
        "all/box/memory.max": "max" if configured_mib else f"{100 * MIB}",
        "all/box/memory.stat": stat(anon=40),
    }
    enter(tmp_path, "0::/all/box", files)
    assert bool(alarm_of(tmp_path, resident_mib=40, configured_mib=configured_mib)) == has_alarm


@pytest.mark.parametrize(("all_mib", "has_alarm"), [(310, False), (330, True)])
def test_processes_of_a_node_share_the_room_of_their_container(
    tmp_path: Path, all_mib: int, has_alarm: bool
) -> None:
    enter(tmp_path, "0::/", {"memory.max": f"{400 * MIB}", "memory.stat": stat(anon=all_mib)})
    assert bool(alarm_of(tmp_path, resident_mib=60, processes=4)) == has_alarm


@pytest.mark.parametrize(
    ("group", "files", "expected"),
    [
        (
            "0::/pod/box",
            {"pod/box/memory.events": "oom 4\noom_kill 1", "pod/memory.events": "oom_kill 2"},
            [1, 2, 9],
        ),
        (
            "4:memory:/box",
            {"memory/box/memory.oom_control": "oom_kill 1", "memory/memory.oom_control": "oom_kill 0"},
            [1, 9],
        ),
        ("0::/", {}, [9]),
    ],
)
def test_kills_are_listed_from_the_own_cgroup_to_the_machine(
    tmp_path: Path, group: str, files: dict[str, str], expected: list[int]
) -> None:
    enter(tmp_path, group, files)
    (tmp_path / "proc/sys/kernel/random").mkdir(parents=True)
    (tmp_path / "proc/sys/kernel/random/boot_id").write_text("boot")
    (tmp_path / "proc/vmstat").write_text("oom_kill 9")
    assert list(oom_kills(tmp_path).values()) == expected
