"""Moves a damaged store out of the way, so that the node can begin anew with the state that the other nodes have.

The damaged store is kept beside its old place. If the other nodes lack something too, people can still examine it.
"""

import os
import shutil
from pathlib import Path

from node.store.errors import StoreError

SUFFIX = ".damaged"


def set_aside(path: str | Path) -> None:
    """Move the directory of a store out of the way, durably.

    Only the first damaged store is kept. Later ones never had all data.

    Raises:
        StoreError: the disk refuses.
    """
    path = Path(path)
    aside = place_aside(path)
    try:
        if aside.exists():
            shutil.rmtree(path)
        else:
            path.rename(aside)
        os.utime(aside)  # its time tells when this last happened
        sync_folder(path.parent)
    except OSError as error:
        raise StoreError(f"damaged store {path} cannot be moved to {aside}: {error}") from error


def remove_set_aside(path: str | Path) -> None:
    """Delete the store that `set_aside` has kept for this path, if there is one.

    Raises:
        StoreError: the disk refuses.
    """
    aside = place_aside(Path(path))
    try:
        if aside.exists():
            shutil.rmtree(aside)
    except OSError as error:
        raise StoreError(f"damaged store {aside} cannot be removed: {error}") from error


def sync_folder(path: Path) -> None:
    """Make durable which files are in a directory."""
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)


def place_aside(path: Path) -> Path:
    """Where `set_aside` puts the store of this path."""
    return path.with_name(path.name + SUFFIX)
