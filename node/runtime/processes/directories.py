"""The data directories of a node's further processes. They lie in that of the first, which is the node's."""

import logging
import os
import re
import shutil
from pathlib import Path

from cluster.roster import LeaveReason
from node.storage import fsync
from node.storage.data_directory import IDENTITY_FILE
from node.storage.roster_file import read_roster

logger = logging.getLogger(__name__)

PREFIX = "warren.process-"
"""Older releases tolerate unknown files only if their names begin with `warren.`."""
_DIRECTORY_PATTERN = re.compile(re.escape(PREFIX) + r"([2-9]|[1-9][0-9]+)")
_TRASH = "warren.trash"


def directory_of(data: Path, process: int) -> Path:
    return data if process == 1 else data / f"{PREFIX}{process}"


def stored_processes(data: Path) -> list[int]:
    """The further processes that have a directory."""
    try:
        names = os.listdir(data)
    except OSError:
        return []  # the start reports it, unless the directory is only new
    return sorted([int(found[1]) for found in map(_DIRECTORY_PATTERN.fullmatch, names) if found])


def siblings_of(directory: Path) -> list[Path]:
    """The directories of the other processes of its node."""
    data = directory.parent if _DIRECTORY_PATTERN.fullmatch(directory.name) else directory
    every = [directory_of(data, process) for process in (1, *stored_processes(data))]
    return [each for each in every if each != directory]


def is_member(directory: Path) -> bool:
    """Whether the process of a directory belongs to a cluster, for all that it knows."""
    stored = read_roster(directory)
    return (
        (directory / IDENTITY_FILE).exists() if stored is None else not stored.roster.has_removed(stored.node)
    )


def retire(data: Path, process: int) -> None:
    """Dispose of the directory of a process that has ended, and is no member. Raises OSError.

    It is deleted only if a tombstone proves that the cluster has all its data, and it has no store in quarantine.
    """
    directory = directory_of(data, process)
    stored = read_roster(directory)
    tombstone = stored.roster.tombstone(stored.node) if stored is not None else None
    is_copied = tombstone is not None and tombstone.departure is not LeaveReason.LOST
    if all(is_copied and each.name == "store" for each in directory.glob("store*")):
        empty_trash(data)
        fsync.rename(directory, data / _TRASH)  # half a directory would look like a member's damaged one
        empty_trash(data)
        return
    count = 1
    while (kept := directory.with_name(f"{directory.name}.removed.{count}")).exists():
        count += 1
    fsync.rename(directory, kept)
    logger.warning("%s may have messages that the cluster lacks: delete it if nobody needs them", kept)


def empty_trash(data: Path) -> None:
    shutil.rmtree(data / _TRASH, ignore_errors=True)
