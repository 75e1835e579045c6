"""What the kernel says about the memory of this process's cgroup and of those above it: limits, use and kills.

Both versions of cgroups are read where systemd and the container runtimes mount them. A cgroup namespace hides the
cgroups above its own. Version 1 reports their limit all the same, and version 2 does not.
"""

import contextlib
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from node.system.procfs import read_fields, read_numbers

NO_LIMIT: Final = sys.maxsize
_V1_NO_LIMIT_MIN: Final = 1 << 62
"""Version 1 has no word for it, and reports a number near the largest."""
_KERNEL_PARTS: Final = ("kernel_stack", "pagetables", "percpu", "vmalloc", "slab")
"""Since Linux 5.18, `kernel` has their sum."""
_ABSENT: Final = (FileNotFoundError, PermissionError)
"""The root has few of the files, and a cgroup without the controller has none."""


class Charge(NamedTuple):
    """What a cgroup with a limit holds, without the caches that the kernel drops when it needs room.

    Args:
        used_bytes: of all its processes, with their files in a tmpfs and what the kernel keeps for them.
        socket_bytes: the part of that in the buffers of sockets.
    """

    limit_bytes: int
    used_bytes: int
    socket_bytes: int

    @property
    def free_bytes(self) -> int:
        return self.limit_bytes - self.used_bytes


class _Cgroup(NamedTuple):
    """Its methods raise OSError or ValueError if it does not say."""

    directory: Path
    is_v2: bool

    def read_limit(self) -> int:
        """Above `memory.high`, the kernel kills nothing, but all but stops the processes."""
        names = ("memory.max", "memory.high") if self.is_v2 else ("memory.limit_in_bytes",)
        limits = [NO_LIMIT]
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                (field,) = read_fields(f"{self.directory}/{name}")
                if field != b"max" and int(field) < _V1_NO_LIMIT_MIN:
                    limits.append(int(field))
        return min(limits)

    def read_inherited_limit(self) -> int:
        if not self.is_v2:
            with contextlib.suppress(*_ABSENT, KeyError):
                limit_bytes = read_numbers(f"{self.directory}/memory.stat")["hierarchical_memory_limit"]
                return limit_bytes if limit_bytes < _V1_NO_LIMIT_MIN else NO_LIMIT
        return NO_LIMIT

    def read_charge(self, limit_bytes: int) -> Charge:
        stat = read_numbers(f"{self.directory}/memory.stat")
        if (
            not self.is_v2
        ):  # it charges no sockets, and does not tell the kernel's caches from its other memory
            return Charge(limit_bytes, stat.get("total_rss", 0) + stat.get("total_shmem", 0), 0)
        kernel_bytes = stat.get("kernel", sum([stat.get(name, 0) for name in _KERNEL_PARTS]))
        kernel_bytes = max(kernel_bytes - stat.get("slab_reclaimable", 0), 0)
        socket_bytes = stat.get("sock", 0)
        used_bytes = stat.get("anon", 0) + stat.get("shmem", 0) + kernel_bytes + socket_bytes
        return Charge(limit_bytes, used_bytes, socket_bytes)


class Cgroups:
    """The cgroups that limit this process. What cannot be read, such as for lack of a descriptor, stays as it was.

    Args:
        root: replaced in tests.
    """

    def __init__(self, root: Path = Path("/")) -> None:
        self._root = root
        self._limits: dict[_Cgroup, int] = {}
        self._fullest: Charge | None = None

    def read_limit(self) -> int:
        """The lowest limit. The process may have been moved since the last call, or have got its first limit."""
        with contextlib.suppress(OSError, ValueError):
            limits: dict[_Cgroup, int] = {}
            for lineage in _find_lineages(self._root):
                limits |= {cgroup: cgroup.read_limit() for cgroup in lineage}
                top = lineage[-1]
                limits[top] = min(limits[top], top.read_inherited_limit())
            self._limits = {cgroup: limit for cgroup, limit in limits.items() if limit != NO_LIMIT}
        return min(self._limits.values(), default=NO_LIMIT)

    def read_fullest(self) -> Charge | None:
        """The charge of the cgroup with the least room, by the limits of the last `read_limit`."""
        with contextlib.suppress(OSError, ValueError):
            charges = []
            for cgroup, limit_bytes in self._limits.items():
                with contextlib.suppress(*_ABSENT):
                    charges.append(cgroup.read_charge(limit_bytes))
            self._fullest = min(charges, key=lambda charge: charge.free_bytes, default=None)
        return self._fullest


def oom_kills(root: Path = Path("/")) -> dict[str, int]:
    """How many processes the kernel has killed for their memory: in this cgroup, in those above it, and on the machine.

    Each count has a key that no other cgroup and no other boot has. A container or a service gets a new cgroup when it
    is restarted, so the first key that two processes have in common says most about the end of the earlier one.
    """
    kills: dict[str, int] = {}
    with contextlib.suppress(OSError, ValueError, KeyError):
        boot = (root / "proc/sys/kernel/random/boot_id").read_text().strip()
        for file in _kill_files(root):
            with contextlib.suppress(*_ABSENT, KeyError):
                kills[f"{boot}/{os.stat(file.parent).st_ino}"] = read_numbers(str(file))["oom_kill"]
        kills[boot] = read_numbers(f"{root}/proc/vmstat")["oom_kill"]
    return kills


def _kill_files(root: Path) -> Iterator[Path]:
    """Version 1 counts a kill only in the cgroup of its victim."""
    for lineage in _find_lineages(root):
        if lineage[0].is_v2:
            yield from [cgroup.directory / "memory.events" for cgroup in lineage]
        else:
            yield lineage[0].directory / "memory.oom_control"


def _find_lineages(root: Path) -> Iterator[list[_Cgroup]]:
    """For each version, the cgroup of this process and then the visible ones above it."""
    try:
        lines = os.fsdecode((root / "proc/self/cgroup").read_bytes()).splitlines()
    except _ABSENT:
        return
    for line in lines:
        _, controllers, path = line.split(":", 2)
        is_v2, names = not controllers, [name for name in path.split("/") if name]
        is_outside_namespace = ".." in names
        if (is_v2 or "memory" in controllers.split(",")) and not is_outside_namespace:
            top = root / ("sys/fs/cgroup" if is_v2 else "sys/fs/cgroup/memory")
            # A container without a cgroup namespace is told the path on the machine, but has only its end mounted.
            while names and not os.path.isdir(top.joinpath(*names)):
                del names[0]
            yield [_Cgroup(top.joinpath(*names[:depth]), is_v2) for depth in range(len(names), -1, -1)]
