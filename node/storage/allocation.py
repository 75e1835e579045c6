"""Allocates, writes out and frees the disk blocks of a file, without changing its length."""

import ctypes
import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

UNRESERVED_BYTES = 4 << 20
"""The reserve leaves this much of the disk to small files and to the log."""

_KEEP_SIZE, _PUNCH_HOLE = 1, 2  # linux/falloc.h
_fallocate = ctypes.CDLL(None, use_errno=True).fallocate
_fallocate.argtypes = (ctypes.c_int, ctypes.c_int, ctypes.c_int64, ctypes.c_int64)
_WRITE_AND_WAIT = 7  # all flags of linux/fs.h
_sync_file_range = ctypes.CDLL(None, use_errno=True).sync_file_range
_sync_file_range.argtypes = (ctypes.c_int, ctypes.c_int64, ctypes.c_int64, ctypes.c_uint)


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


def write_out(fd: int, *, offset: int, length: int) -> None:
    """Wait until the pages of a range are clean, which does not make them durable. Raises OSError if a write fails."""
    if _sync_file_range(fd, offset, length, _WRITE_AND_WAIT):
        code = ctypes.get_errno()
        if code not in (errno.ENOSYS, errno.EPERM, errno.EOPNOTSUPP):  # a sandbox may lack the call
            raise OSError(code, os.strerror(code))


def allocated_bytes(file: Path) -> int:
    return file.stat().st_blocks * 512


def available_bytes(path: Path) -> int:
    disk = os.statvfs(path)
    return disk.f_bavail * disk.f_frsize
