"""The store that `warren restore` leaves in a data directory, until the node founds a cluster with it."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from node.storage.fsync import sync_directory

RESTORED = "store.restored"
PARTIAL = "warren.restoring"
"""Not named like a store: a directory with only this counts as blank for the next restore."""


@contextmanager
def writing(data: Path) -> Iterator[Path]:
    """Where to write the store. It becomes `RESTORED` only if the block ends without an error. Raises OSError."""
    partial = data / PARTIAL
    _remove(partial)
    partial.mkdir()
    try:
        yield partial
    except BaseException:
        shutil.rmtree(partial, ignore_errors=True)
        raise
    adopt(partial, data)


def adopt(store: Path, data: Path) -> None:
    """Make a whole, closed store the restored one. Raises OSError."""
    sync_directory(store)
    store.rename(data / RESTORED)
    sync_directory(data)


def activate(data: Path, store: Path) -> None:
    """Make the restored store the node's own. Raises OSError."""
    (data / RESTORED).rename(store)
    sync_directory(data)


def discard(store: Path) -> None:
    """Delete a store. A crash leaves no half of it under a store's name. Raises OSError."""
    trash = store.with_name("warren.discarded")
    _remove(trash)
    store.rename(trash)
    sync_directory(store.parent)
    _remove(trash)


def _remove(directory: Path) -> None:
    if directory.exists():
        shutil.rmtree(directory)
