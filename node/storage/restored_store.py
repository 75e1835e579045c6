"""The store that `warren restore` leaves in a data directory, until the node founds a cluster with it."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from node.storage import fsync

RESTORED_DIRECTORY = "store.restored"
PARTIAL_DIRECTORY = "warren.restoring"
"""Not named like a store: a directory with only this counts as blank for the next restore."""
TRASH = "warren.discarded"


@contextmanager
def writing(data: Path) -> Iterator[Path]:
    """Where to write the store.

    It becomes `RESTORED_DIRECTORY` only if the block ends without an error. Raises OSError.
    """
    partial = data / PARTIAL_DIRECTORY
    _remove(partial)
    fsync.make_directory(partial)
    try:
        yield partial
    except BaseException:
        shutil.rmtree(partial, ignore_errors=True)
        raise
    adopt(partial, data)


def adopt(store: Path, data: Path) -> None:
    """Make a whole, closed store the restored one. Raises OSError."""
    fsync.rename(store, data / RESTORED_DIRECTORY)


def activate(data: Path, store: Path) -> None:
    """Make the restored store the node's own. Raises OSError."""
    fsync.rename(data / RESTORED_DIRECTORY, store)


def discard(store: Path) -> None:
    """Delete a store. A crash leaves no half of it under a store's name. Raises OSError."""
    trash = store.with_name(TRASH)
    _remove(trash)
    fsync.rename(store, trash)
    _remove(trash)


def empty_trash(data: Path) -> None:
    """Finish a `discard` that a crash has interrupted."""
    shutil.rmtree(data / TRASH, ignore_errors=True)


def _remove(directory: Path) -> None:
    if directory.exists():
        shutil.rmtree(directory)
