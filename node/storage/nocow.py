"""Asks btrfs to overwrite the files of a store in place.

A store lives through a full disk by writing only where it has written or reserved before (ADR 47). Copy-on-write needs
new space for each of those writes. The store has checksums of its own, so it does not miss those of btrfs.
"""

import contextlib
import fcntl
import os
from pathlib import Path
from struct import Struct

# linux/fs.h
_GET_FLAGS = 0x80086601
_SET_FLAGS = 0x40086602
_NOCOW = 0x00800000
_FLAGS = Struct("=I4x")


def disable_copy_on_write(directory: Path) -> None:
    """As `chattr +C`: it holds for the files that are made from now on. Other file systems refuse it."""
    fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        with contextlib.suppress(OSError):
            (flags,) = _FLAGS.unpack(fcntl.ioctl(fd, _GET_FLAGS, _FLAGS.pack(0)))
            if not flags & _NOCOW:
                fcntl.ioctl(fd, _SET_FLAGS, _FLAGS.pack(flags | _NOCOW))
    finally:
        os.close(fd)
