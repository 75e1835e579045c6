"""Tells the processes of a node whether the first one runs. On a single node, it is the only voter of the metadata.

The first process holds a lock on a file in memory for as long as it can act for the metadata, and the kernel ends that
lock with the process. A report of the supervisor could be out of date when it is read, whereas a lock cannot.
"""

import fcntl
import os
import struct

from node.config.memory_file import create_memory_file

_FLOCK = struct.Struct("hhqqi4x")
"""The kernel's `struct flock`: type, whence, start, length and pid."""


def create_presence_file() -> int:
    """Returns its descriptor, which the supervisor passes to all processes."""
    return create_memory_file("warren-presence")


class Presence:
    """One process's use of that file, which is empty unless the cluster has other nodes.

    Args:
        descriptor: None on a node of one process.
    """

    def __init__(self, descriptor: int | None, *, is_first: bool) -> None:
        file = None if descriptor is None else os.dup(descriptor)  # an exec closes it, which ends the lock
        self._own = file if is_first else None
        self._watched = None if is_first else file

    # -- the first process -----------------------------------------------------------------------------

    def enter(self) -> None:
        """Call this before the first message to a peer."""
        if self._own is not None:
            fcntl.lockf(self._own, fcntl.LOCK_EX)

    def leave(self) -> None:
        """Call this after the last message to a peer."""
        if self._own is not None:
            fcntl.lockf(self._own, fcntl.LOCK_UN)

    def note_other_nodes(self, *, exist: bool) -> None:
        """Other nodes can go on without this process, and its siblings may not have heard of them yet."""
        if self._own is not None:
            os.ftruncate(self._own, int(exist))

    # -- the others ------------------------------------------------------------------------------------

    def is_first_of_single_node_absent(self) -> bool:
        """Whether the first process did not run at some time during this call, and has left no other node behind."""
        if self._watched is None:
            return False
        holder = fcntl.fcntl(self._watched, fcntl.F_GETLK, _FLOCK.pack(fcntl.F_RDLCK, os.SEEK_SET, 0, 0, 0))
        return _FLOCK.unpack(holder)[0] == fcntl.F_UNLCK and not os.fstat(self._watched).st_size
