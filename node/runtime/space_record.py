"""Remembers the most disk space that a node has had, by which an eviction tells its own growth from that of others.

The record outlives a restart. Otherwise a node that starts on a disk which another program has filled would take the
rest for all its space.
"""

from contextlib import suppress
from pathlib import Path
from typing import Final

from node.runtime.processes.directories import siblings_of
from node.storage import checked_json
from node.storage.allocation import allocated_bytes
from node.storage.data_directory import write_file
from node.storage.environment import Environment

SPACE_FILE: Final = "space"
"""In a store."""
UPDATE_MS: Final = 10_000
SAVE_DIVISOR: Final = 16
"""The file is written again when the space has grown by this part."""


class SpaceRecord:
    """Keeps `DiskSpace.node_bytes_max` up to date. It does IO, so the thread that measures the disk calls it."""

    def __init__(self, environment: Environment, processes: int) -> None:
        self._space = environment.space
        self._store = environment.path
        self._processes = processes
        self._saved_bytes = self._due_ms = 0

    def update(self, now_ms: int) -> None:
        """If the disk is full or a sibling's file has just gone, a later call does it."""
        if now_ms < self._due_ms:
            return
        space, file = self._space, self._store / SPACE_FILE
        if not self._due_ms:
            with suppress(OSError, ValueError, KeyError):
                self._saved_bytes = checked_json.decode(file.read_bytes())["bytes"]
            # The data may have moved to a smaller disk. Later, a size falls because others fill a pool, as in ZFS.
            space.node_bytes_max = min(self._saved_bytes, space.disk_bytes)
        self._due_ms = now_ms + UPDATE_MS
        with suppress(OSError):
            space.node_bytes_max = max(space.node_bytes_max, min(self._measure(), space.disk_bytes))
            if space.node_bytes_max > self._saved_bytes + self._saved_bytes // SAVE_DIVISOR:
                write_file(file, checked_json.encode({"bytes": space.node_bytes_max}))
                self._saved_bytes = space.node_bytes_max

    def _measure(self) -> int:
        """What the stores of all processes could hold now. It does not change when a sibling makes its store."""
        stores = [each / self._store.name for each in siblings_of(self._store.parent)]
        sibling_bytes = sum([_directory_bytes(each) for each in stores if each.is_dir()])
        return self._space.reachable_bytes + sibling_bytes - (self._processes - 1) * self._space.fixed_bytes


def _directory_bytes(directory: Path) -> int:
    return sum(map(allocated_bytes, directory.iterdir()))
