"""Files that exist only in memory, for what must never reach a disk."""

import ctypes
import os
from typing import Final

_MFD_CLOEXEC: Final = 1


def create_memory_file(name: str) -> int:
    """Returns its descriptor. Linux only.

    `os.memfd_create` is missing in a Python that was built for an old glibc, as that of conda-forge is.
    """
    descriptor: int = ctypes.CDLL(None, use_errno=True).memfd_create(name.encode(), _MFD_CLOEXEC)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor
