"""Durability of directory entries."""

import os
from pathlib import Path


def sync_directory(path: Path) -> None:
    """Make it durable that files were created, renamed or removed in a directory."""
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)
