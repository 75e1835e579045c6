"""Limits of memory and CPU for processes, by cgroups of version 1 or 2."""

import contextlib
import os
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from bench.clusters import ClusterError

ROOT = Path("/sys/fs/cgroup")
PERIOD_US = 20_000
"""Short, so that a throttled node stalls for far less than a Raft heartbeat."""


def memory_limit(pids: Sequence[int], bytes_max: int) -> contextlib.AbstractContextManager[None]:
    """Hold each process to `bytes_max` of its own, page cache included."""
    file = "memory.max" if _is_version_2() else "memory.limit_in_bytes"
    return _limited("memory", [[pid] for pid in pids], {file: str(bytes_max)})


def cpu_limit(groups: Sequence[Sequence[int]], cores: float) -> contextlib.AbstractContextManager[None]:
    """Hold each group of processes to a share of one core."""
    quota_us = round(cores * PERIOD_US)
    if _is_version_2():
        return _limited("cpu", groups, {"cpu.max": f"{quota_us} {PERIOD_US}"})
    return _limited("cpu", groups, {"cpu.cfs_period_us": str(PERIOD_US), "cpu.cfs_quota_us": str(quota_us)})


def _is_version_2() -> bool:
    return (ROOT / "cgroup.controllers").exists()


def find_home(controller: str) -> Path:
    """Where new groups belong. In version 2, it is the nearest group around this process that can give them a limit.

    That is the root for root, and for a user of systemd the group that is delegated to that user.
    """
    if not _is_version_2():
        return ROOT / controller
    own = _own_group()
    around = (group for group in (own, *own.parents) if group.is_relative_to(ROOT))
    return next((group for group in around if can_limit_children(group, controller)), ROOT)


def can_limit_children(group: Path, controller: str) -> bool:
    """Whether this process may make groups of version 2 there, and move processes into them."""
    if not all(os.access(group / name, os.W_OK) for name in (".", "cgroup.procs")):
        return False
    controllers = group / "cgroup.subtree_control"
    return controllers.exists() and controller in controllers.read_text().split()


@contextlib.contextmanager
def new_group(controller: str, name: str, limits: Mapping[str, str]) -> Iterator[Path]:
    """An empty group, which ends with the block. Raises OSError where this machine cannot."""
    group = find_home(controller) / name
    group.mkdir()
    try:
        for file, value in limits.items():
            (group / file).write_text(value)
        yield group
    finally:
        _remove(group)


@contextlib.contextmanager
def _limited(controller: str, groups: Sequence[Sequence[int]], limits: dict[str, str]) -> Iterator[None]:
    """Raises ClusterError where this machine cannot."""
    with contextlib.ExitStack() as stack:
        try:
            for pids in groups:
                name = f"warren-bench-{os.getpid()}-{pids[0]}"
                group = stack.enter_context(new_group(controller, name, limits))
                for pid in pids:
                    (group / "cgroup.procs").write_text(str(pid))
        except OSError as error:
            raise ClusterError(
                f"a limit needs root, and the controller {controller} in {find_home(controller)}: {error}"
            ) from error
        yield


def _remove(group: Path) -> None:
    """A parent of version 2 takes no processes unless it is the root, so they join this process."""
    is_parent_closed = _is_version_2() and group.parent != ROOT
    refuge = _own_group() if is_parent_closed else group.parent
    for pid in (group / "cgroup.procs").read_text().split():
        with contextlib.suppress(ProcessLookupError):
            (refuge / "cgroup.procs").write_text(pid)
    group.rmdir()


def _own_group() -> Path:
    return ROOT / Path("/proc/self/cgroup").read_text().partition("0::/")[2].strip()
