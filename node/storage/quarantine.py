"""Moves a store that cannot be trusted out of the way, and keeps it until the node has resynced from its cluster.

The verdict on a store may be wrong, and may be the same on all nodes. So a quarantine changes nothing in the store,
and never replaces an earlier one. It only adds a label that names the store's cluster (ADR 27).
"""

import contextlib
import os
from pathlib import Path

from node.storage import fsync, restored_store
from node.storage.errors import StoreError

DAMAGED_SUFFIX = ".damaged"
FORMER_SUFFIX = ".former"
"""The suffix of the intact store of a removed member that joins again."""
CLUSTER_LABEL_FILE = "cluster"
AT_RISK_PREFIX = "at-risk."
"""Of an empty file for each damaged entry that the cluster may have given up."""
QUARANTINES_MAX = 3
"""A disk that damages one store after the other must not be filled with them."""


def quarantine(store: Path, cluster: str, *, suffix: str = DAMAGED_SUFFIX) -> Path:
    """Move the directory of a store out of the way, durably. Returns its new place.

    `cluster` is the identity of the cluster to which the store belongs; empty if that is not known.

    Raises:
        StoreError: the disk refuses, or too many stores are in quarantine already.
    """
    target = next((target for target in _quarantine_paths(store, suffix) if not target.exists()), None)
    if target is None:
        raise StoreError(
            f"{store} must be set aside, but {QUARANTINES_MAX} earlier stores are in quarantine beside it: "
            f"check the disk, and move {store}{suffix}* to another one"
        )
    try:
        with contextlib.suppress(OSError):  # without a label the store is only kept longer
            fsync.write(store / CLUSTER_LABEL_FILE, cluster.encode())
        os.utime(store)  # the time of the quarantine
        fsync.rename(store, target)
    except OSError as error:
        raise StoreError(f"store {store} cannot be moved to {target}: {error}") from error
    return target


def archive_removed_store(store: Path, node: int) -> Path:
    """Move a store of the removed member `node` to where nothing deletes it. Returns that place. Raises StoreError."""
    target = store.with_name(f"{store.name}.removed.{node}")
    try:
        fsync.rename(store, target)  # fails rather than replace a directory that has files
    except OSError as error:
        raise StoreError(f"store {store} cannot be moved to {target}: {error}") from error
    return target


def protect_from_deletion(store: Path) -> None:
    """Keep the stores that are in quarantine now: the cluster has lost entries, so it may not give everything back."""
    for target in quarantined(store):
        with contextlib.suppress(OSError):  # then `discard` will fail too
            fsync.remove(target / CLUSTER_LABEL_FILE)


def record_at_risk(target: Path, group: int, index: int) -> None:
    """Record durably that a quarantined store may have the last copy of an entry. Raises OSError."""
    if not (file := _at_risk_file(target, group, index)).exists():
        file.touch()
        fsync.sync_directory(target)


def clear_at_risk(store: Path, group: int, index: int) -> None:
    for target in quarantined(store):
        with contextlib.suppress(OSError):  # then the store is only kept longer
            _at_risk_file(target, group, index).unlink()


def protect_if_at_risk(store: Path) -> None:
    """Keep the stores in quarantine if an entry is still at risk. Its file goes, or it would keep later stores too.

    Raises:
        OSError: no store may be deleted now.
    """
    targets = quarantined(store)
    if files := [file for each in targets for file in each.iterdir() if file.name.startswith(AT_RISK_PREFIX)]:
        for target in targets:
            fsync.remove(target / CLUSTER_LABEL_FILE)
        for file in files:
            file.unlink(missing_ok=True)


def _at_risk_file(target: Path, group: int, index: int) -> Path:
    return target / f"{AT_RISK_PREFIX}{group}-{index}"


def quarantined(store: Path) -> list[Path]:
    """The stores that were moved away from this path and are still kept."""
    paths = _quarantine_paths(store, DAMAGED_SUFFIX) + _quarantine_paths(store, FORMER_SUFFIX)
    return [target for target in paths if target.exists()]


def can_quarantine(store: Path) -> bool:
    return not all(target.exists() for target in _quarantine_paths(store, DAMAGED_SUFFIX))


def cluster_of(target: Path) -> str:
    """Identity of the cluster to which a quarantined store belongs; empty if that is not known."""
    try:
        return (target / CLUSTER_LABEL_FILE).read_text(errors="replace")
    except OSError:
        return ""


def discard(target: Path) -> None:
    """Delete a quarantined store. Raises StoreError.

    Its label goes last, and together with its name, so the next start finishes what a crash interrupts.
    """
    try:
        for file in set(target.iterdir()) - {target / CLUSTER_LABEL_FILE}:
            file.unlink()  # first, because a rename may need space
        restored_store.discard(target)
    except OSError as error:
        raise StoreError(f"store {target} cannot be removed: {error}") from error


def _quarantine_paths(store: Path, suffix: str) -> list[Path]:
    endings = ["", *(f".{number}" for number in range(2, QUARANTINES_MAX + 1))]
    return [store.with_name(store.name + suffix + ending) for ending in endings]
