"""Limits of memory and CPU for processes, by cgroups of version 1 or 2."""

import contextlib
import os
from collections.abc import Iterator, Sequence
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


@contextlib.contextmanager
def _limited(controller: str, groups: Sequence[Sequence[int]], limits: dict[str, str]) -> Iterator[None]:
    """Raises ClusterError where this machine cannot."""
    home = ROOT if _is_version_2() else ROOT / controller
    with contextlib.ExitStack() as stack:
        try:
            for pids in groups:
                group = home / f"warren-bench-{os.getpid()}-{pids[0]}"
                group.mkdir()
                stack.callback(_remove, group)
                for file, value in limits.items():
                    (group / file).write_text(value)
                for pid in pids:
                    (group / "cgroup.procs").write_text(str(pid))
        except OSError as error:
            raise ClusterError(
                f"a limit needs root, and the controller {controller} in {home}: {error}"
            ) from error
        yield


def _remove(group: Path) -> None:
    for pid in (group / "cgroup.procs").read_text().split():
        with contextlib.suppress(ProcessLookupError):
            (group.parent / "cgroup.procs").write_text(pid)
    group.rmdir()
