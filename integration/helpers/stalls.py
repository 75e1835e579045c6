"""Disks that stall and processes that starve. Each fault ends with its block, and hits only what the test has made."""

import contextlib
import os
import signal
import subprocess
import threading
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest

CGROUPS = Path("/sys/fs/cgroup")


@contextlib.contextmanager
def own_disk(place: Path) -> Iterator[Path]:
    """A file system on a loop device, mounted at `place`."""
    image = place.with_suffix(".img")
    place.mkdir(parents=True)
    try:
        for command in (("mkfs.ext4", "-q", image, "1G"), ("mount", "-o", "loop", image, place)):
            subprocess.run(command, check=True, capture_output=True)
    except (OSError, subprocess.CalledProcessError) as error:
        pytest.skip(f"a disk that stalls needs root and a loop device: {error}")
    try:
        yield place
    finally:
        subprocess.run(["umount", "--lazy", place], check=True)
        image.unlink()


@contextlib.contextmanager
def frozen(disk: Path) -> Iterator[None]:
    assert disk.is_mount()
    subprocess.run(["fsfreeze", "--freeze", disk], check=True)
    try:
        yield
    finally:
        subprocess.run(["fsfreeze", "--unfreeze", disk], check=True)


def throttled_disk(pid: int, disk: Path, bytes_per_s: int) -> contextlib.AbstractContextManager[None]:
    device = f"{os.major(disk.stat().st_dev)}:{os.minor(disk.stat().st_dev)}"
    return _limited(pid, "blkio", "blkio.throttle.write_bps_device", f"{device} {bytes_per_s}", f"{device} 0")


def throttled_processor(pid: int, millicores: int) -> contextlib.AbstractContextManager[None]:
    """As a limit of Kubernetes does it, whose period is the kernel's default of 100 ms."""
    return _limited(pid, "cpu", "cpu.cfs_quota_us", str(millicores * 100), "-1")


@contextlib.contextmanager
def _limited(pid: int, controller: str, setting: str, limit: str, no_limit: str) -> Iterator[None]:
    group = CGROUPS / controller / f"warren-test-{uuid.uuid4().hex[:8]}"
    try:
        group.mkdir()
    except OSError as error:
        pytest.skip(f"this needs root, and the controller {controller} of cgroup v1: {error}")
    try:
        (group / "cgroup.procs").write_text(str(pid))
        (group / setting).write_text(limit)
        yield
    finally:
        (group / setting).write_text(no_limit)
        for member in (group / "cgroup.procs").read_text().split():
            (group.parent / "cgroup.procs").write_text(member)
        group.rmdir()


@contextlib.contextmanager
def stopped_again_and_again(pid: int, *, stop_s: float, run_s: float) -> Iterator[None]:
    is_over = threading.Event()

    def cycle() -> None:
        while not is_over.is_set():
            os.kill(pid, signal.SIGSTOP)
            is_over.wait(stop_s)
            os.kill(pid, signal.SIGCONT)
            is_over.wait(run_s)

    thread = threading.Thread(target=cycle)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()
