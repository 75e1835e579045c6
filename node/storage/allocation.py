"""Allocates and frees the disk blocks of a file, without changing its length."""

import ctypes
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

UNRESERVED_BYTES = 4 << 20
"""The reserve leaves this much of the disk to small files and to the log."""

_KEEP_SIZE, _PUNCH_HOLE = 1, 2  # linux/falloc.h
_fallocate = ctypes.CDLL(None, use_errno=True).fallocate
_fallocate.argtypes = (ctypes.c_int, ctypes.c_int, ctypes.c_int64, ctypes.c_int64)


@contextmanager
def open_fd(file: Path) -> Iterator[int]:
    fd = os.open(file, os.O_RDWR | os.O_CLOEXEC)
    try:
        os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_RANDOM)
        yield fd
    finally:
        os.close(fd)


def allocate(fd: int, *, offset: int, length: int) -> bool:
    """Data in the range stay as they are. False: the file system lacks the space, or cannot do this."""
    return not _fallocate(fd, _KEEP_SIZE, offset, length)


def punch_hole(fd: int, *, offset: int, length: int) -> None:
    """Raises OSError."""
    if _fallocate(fd, _KEEP_SIZE | _PUNCH_HOLE, offset, length):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def allocated_bytes(file: Path) -> int:
    return file.stat().st_blocks * 512


def available_bytes(path: Path) -> int:
    disk = os.statvfs(path)
    return disk.f_bavail * disk.f_frsize
