"""The swap file, in which a starting node keeps what does not fit its memory (ADR 90).

It is a shared mapping of a file without a name in the data directory. RLIMIT_DATA does not count such pages, and under
the limit of a container the kernel writes them out and drops them. So the ordinary node runs, though slowly, and an
operator can free what holds most. The file ends with the process. A forked child would share it, so a node never forks.
"""

import resource
import tempfile
from pathlib import Path
from typing import Final

from node.system import copy_on_write
from node.system.procfs import read_fields

try:
    from node.system import _swap  # type: ignore[attr-defined]  # compiled
except ImportError:  # installed without a compiler
    _swap = None

DISK_FREE_BYTES_MIN: Final = 64 << 20
"""The file leaves at least so much, because a purge writes too."""


def start(directory: Path, *, limit_bytes: int, share: float, disk_free_bytes_min: int) -> str | None:
    """From now on, Python's new objects go to the file while the process exceeds a share of its limit.

    This replaces CPython's allocators for the life of the process. Returns None, or why nothing can be swapped.
    """
    if _swap is None:
        return "Warren was installed without a C compiler"
    if resource.getrlimit(resource.RLIMIT_AS)[0] != resource.RLIM_INFINITY:
        return "RLIMIT_AS would count the file"
    try:
        _, _, file_pages, *_ = read_fields("/proc/self/statm")
        if not int(file_pages):
            return "this kernel, like gVisor, counts a mapped file as memory"
        with tempfile.TemporaryFile(dir=directory) as file:
            copy_on_write.disable(file.fileno())  # else a full disk could raise SIGBUS in reserved space
            _swap.start(file.fileno(), limit_bytes, share, max(disk_free_bytes_min, DISK_FREE_BYTES_MIN))
    except OSError as error:
        return f"its file cannot be made: {error.strerror}"
    return None


def resize(limit_bytes: int) -> None:
    if _swap is not None:
        _swap.resize(limit_bytes)


def stop() -> None:
    """New objects come from memory again. Those in the file stay there until they are freed."""
    if _swap is not None:
        _swap.stop()


def swapped_bytes() -> int:
    return 0 if _swap is None else int(_swap.swapped_bytes())
