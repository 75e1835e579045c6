"""File systems that can lose power, and a watch that holds a process at each file that it opens on them."""

import contextlib
import ctypes
import fcntl
import os
import select
import struct
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from integration.harness import wait_for

OPTIONS = "loop,commit=3600,noauto_da_alloc,noinit_itable"
"""ext4 then neither commits its journal every 5 s, nor flushes a file because it is renamed over another."""
RELEASE_S_MAX = 120.0
"""Tests that run beside this one make mount namespaces, which last as long as they do."""

_SHUTDOWN, _LOGFLUSH, _NOLOGFLUSH = 0x8004587D, 1, 2  # linux/ext4.h
# linux/fanotify.h
_CLOEXEC, _NONBLOCK, _CLASS_CONTENT = 0x1, 0x2, 0x4
_MARK_ADD, _MARK_MOUNT = 0x1, 0x10
_MODIFY, _OPEN_PERM, _ONDIR = 0x2, 0x10000, 0x40000000
_ALLOW = 1
_EVENT, _RESPONSE = struct.Struct("=8xQii"), struct.Struct("=iI")
_libc = ctypes.CDLL(None, use_errno=True)


class Disk:
    """An ext4 on a loop device, mounted at `place`. The test is skipped if it cannot be made."""

    def __init__(self, place: Path) -> None:
        self.place = place.resolve()
        self._image = self.place.with_suffix(".img")
        place.mkdir(parents=True)
        try:
            _run("mkfs.ext4", "-q", "-E", "lazy_journal_init", self._image, "2G")
            self._mount()
        except (OSError, subprocess.CalledProcessError) as error:
            self._image.unlink(missing_ok=True)
            pytest.skip(f"a power cut needs root, mkfs.ext4 and a loop device: {error}")

    def close(self) -> None:
        if self.place.is_mount():
            _run("umount", "--lazy", self.place)
        self._image.unlink()

    def cut(self, *, keeps_names: bool) -> None:
        """Drop all that is not synced, and mount again.

        With `keeps_names`, ext4 has just committed its journal: the directories are up to date, but not the files.
        """
        with self.root() as fd:
            fcntl.ioctl(fd, _SHUTDOWN, struct.pack("I", _LOGFLUSH if keeps_names else _NOLOGFLUSH))
        _run("umount", self.place)
        # A mount namespace that was made meanwhile keeps the dead file system, and `mount` would return that one.
        assert wait_for(lambda: not self._is_attached(), RELEASE_S_MAX), (
            f"{self.place} stays mounted elsewhere"
        )
        self._mount()

    def flushes(self) -> int:
        """How often the device was told to empty its cache."""
        with self.root() as fd:
            return int((_device(fd) / "stat").read_text().split()[15])

    @contextlib.contextmanager
    def root(self) -> Iterator[int]:
        """A descriptor that is proven to be on this disk. Without the mount, `place` is on the machine's own."""
        fd = os.open(self.place, os.O_RDONLY | os.O_DIRECTORY)
        try:
            backing = _device(fd) / "loop/backing_file"
            if not backing.exists() or backing.read_text() != f"{self._image}\n":
                raise AssertionError(f"{self.place} is not on the loop device of {self._image}")
            yield fd
        finally:
            os.close(fd)

    def _is_attached(self) -> bool:
        return bool(subprocess.check_output(["losetup", "--associated", self._image]))

    def _mount(self) -> None:
        _run("mount", "-t", "ext4", "-o", OPTIONS, self._image, self.place)


class Watch:
    """Reports the opens and writes of other processes, by fanotify. Each sync of a directory begins with an open."""

    def __init__(self, disks: list[Disk]) -> None:
        self._fd = _libc.fanotify_init(_CLOEXEC | _NONBLOCK | _CLASS_CONTENT, os.O_RDONLY | os.O_CLOEXEC)
        mask = ctypes.c_uint64(_OPEN_PERM | _MODIFY | _ONDIR)
        for disk in disks:
            with disk.root() as fd:
                if self._fd < 0 or _libc.fanotify_mark(self._fd, _MARK_ADD | _MARK_MOUNT, mask, fd, None):
                    pytest.skip(f"placing a power cut needs fanotify: {os.strerror(ctypes.get_errno())}")

    def close(self) -> None:
        os.close(self._fd)

    @contextlib.contextmanager
    def next_event(self, timeout_s: float) -> Iterator[tuple[str, Path] | None]:
        """An open waits until the block ends. A write has happened already."""
        select.select([self._fd], [], [], timeout_s)
        try:
            mask, fd, pid = _EVENT.unpack(os.read(self._fd, _EVENT.size))
        except BlockingIOError:
            fd = -1
        if fd < 0:
            yield None
            return
        try:
            path = Path(os.readlink(f"/proc/self/fd/{fd}"))
            yield None if pid == os.getpid() else ("open" if mask & _OPEN_PERM else "write", path)
        finally:
            if mask & _OPEN_PERM:
                os.write(self._fd, _RESPONSE.pack(fd, _ALLOW))
            os.close(fd)


def _device(fd: int) -> Path:
    number = os.fstat(fd).st_dev
    return Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}")


def _run(*command: str | Path) -> None:
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
