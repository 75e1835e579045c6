"""Makes the restored store from a backup or a standby's copy. The node founds a cluster with it (restored_start.py)."""

from collections.abc import Callable, Iterable, Sequence
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

from cluster.backup.restore import (
    FOUNDER_NODE_ID,
    NODE_ROW_PREFIXES,
    RestoredGroup,
    first_snapshot,
    restored_rows,
)
from cluster.backup.stream import Position
from cluster.replication.checkpoint import MACHINE_ROW_PREFIX
from cluster.standby.copy import RecoveryPoint
from cluster.types import METADATA_GROUP
from node.broker.metadata.ancestors import Ancestor, ancestors_row
from node.broker.metadata.founding import Founding
from node.broker.metadata.last_backup import is_last_backup_row
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.restored_links import with_links_paused
from node.broker.metadata.sites import RETIREMENT_PREFIX, Retirement, is_site_row, read_retirement
from node.broker.version import NEWEST
from node.config.settings import Config
from node.fatal_errors import describe
from node.storage import restored_store
from node.storage.bulk_load import load_group
from node.storage.data_directory import StartupError, claim, has_data
from node.storage.environment import Environment
from node.storage.errors import StoreError
from node.storage.standby_copy import DiskCopy

__all__ = [
    "RestoreRefused",
    "RestoredGroup",
    "check_restorable",
    "is_restore_target",
    "metadata_of",
    "new_cluster_rows",
    "restore",
    "restore_copy",
]

MetadataRowsEdit = Callable[[dict[bytes, bytes]], None]
"""Edits the rows of the metadata machine, by key."""


class RestoreRefused(Exception):
    """The backup is not restored, and the data directory is as blank as before. The text is for the operator."""


def is_restore_target(config: Config) -> bool:
    """Whether this node would found the cluster. The others join it and copy, so no two replicas can differ."""
    is_first = config.members[0].name == config.name and not config.formation.electors
    return config.may_bootstrap and is_first


def check_restorable(config: Config, positions: Sequence[Position]) -> None:
    """Raises RestoreRefused."""
    if not is_restore_target(config):
        raise RestoreRefused(
            f"node {config.name} founds no cluster: restore on the node whose name sorts first in peers, "
            "and start this one blank"
        )
    if has_data(config.data):
        raise RestoreRefused(f"data directory {config.data} has data already: restore into an empty one")
    _check_version(positions)


def _check_version(positions: Sequence[Position]) -> None:
    if (needed := max(position.version for position in positions)) > NEWEST:
        raise RestoreRefused(
            f"the backup is of a newer Warren (version {needed}, this program knows {NEWEST}): "
            "restore it with that release, or a newer one"
        )


def restore(
    config: Config,
    groups: Sequence[RestoredGroup],
    ancestors: Sequence[Ancestor] = (),
    source: str = "a backup",
) -> None:
    """Load the groups, by group id: all of them, or nothing. Raises RestoreRefused, and what the iterables raise.

    `ancestors` are those of the new cluster, so this backup is the last of them. `source` names it in the audit trail.
    """
    positions = [group.position for group in groups]
    check_restorable(config, positions)
    try:
        with closing(claim(config)):
            check_restorable(config, positions)  # a node or another restore may have come first
            with restored_store.writing(config.data) as path:
                _load_groups(
                    config,
                    path,
                    groups,
                    ancestors,
                    Founding("restored", config.cluster_name, f"from {source}"),
                )
    except (StartupError, StoreError) as error:
        raise RestoreRefused(str(error)) from error
    except OSError as error:
        raise RestoreRefused(f"{error.filename or config.data}: {describe(error)}") from error


def _load_groups(
    config: Config,
    path: Path,
    groups: Sequence[RestoredGroup],
    ancestors: Sequence[Ancestor],
    founding: Founding,
) -> None:
    environment = Environment(
        path, cluster=config.cluster_name, node=config.name, map_bytes=config.store_size_bytes_max
    )
    with closing(environment):
        for gid, group in enumerate(groups):
            rows: Iterable[tuple[bytes, bytes]] = restored_rows(group.rows)
            if gid == METADATA_GROUP:
                rows = new_cluster_rows(rows, ancestors, founding=founding)
            load_group(environment, gid, first_snapshot(group.position), rows, group.entries)


def metadata_of(copy: DiskCopy) -> MetadataMachine | None:
    """The metadata of a standby's copy; None if it has none yet. Raises StoreError."""
    if (instant := copy.instant) is None:
        return None
    machine = MetadataMachine(FOUNDER_NODE_ID)
    machine.version = instant.groups[METADATA_GROUP].version
    machine.restore(
        (key.removeprefix(MACHINE_ROW_PREFIX), value)
        for key, value in copy.rows(METADATA_GROUP, MACHINE_ROW_PREFIX)
    )
    return machine


def retirement_of(copy: DiskCopy) -> Retirement | None:
    """That of the primary, as a standby's copy has it. It reads one row. Raises StoreError."""
    rows = copy.rows(METADATA_GROUP, MACHINE_ROW_PREFIX + RETIREMENT_PREFIX)
    return read_retirement(rows[0][1]) if rows else None


def restore_copy(config: Config, copy: DiskCopy, *, is_forced: bool, change: MetadataRowsEdit) -> None:
    """Close a standby's copy, and make it the restored store. It reads no message. Raises RestoreRefused.

    After a crash, open the copy and call this again, unless the restored store is there. `change` has its effect once.
    `is_forced`: the primary may have gone on behind the copy, and may still run its links.
    """
    try:
        with closing(copy):
            if (instant := copy.instant) is None:
                raise RestoreRefused(f"{config.data} has no whole copy yet: wait for the first one")
            _check_version(instant.groups)
            copy.discard()
            if not copy.is_sealed:
                founding = Founding("promoted", config.cluster_name, _describe_copy(instant))
                _stage_first_rows(copy, instant, founding, is_forced=is_forced, change=change)
                copy.seal()
            copy.hand_over()
    except StoreError as error:
        raise RestoreRefused(str(error)) from error


def _describe_copy(instant: RecoveryPoint) -> str:
    at = f"{datetime.fromtimestamp(instant.time_ms // 1000, UTC):%Y-%m-%dT%H:%M:%SZ}"
    return f"from its copy of cluster {instant.cluster_name}, id {instant.cluster_id[:8]}, as of {at}"


def _stage_first_rows(
    copy: DiskCopy, instant: RecoveryPoint, founding: Founding, *, is_forced: bool, change: MetadataRowsEdit
) -> None:
    for gid in range(len(instant.groups)):
        prefixes = (b"",) if gid == METADATA_GROUP else NODE_ROW_PREFIXES
        old = [row for prefix in prefixes for row in copy.rows(gid, prefix)]
        new: Iterable[tuple[bytes, bytes]] = restored_rows(old, is_rollback=is_forced)
        if gid == METADATA_GROUP:
            ancestors = (*instant.ancestors, (instant.lineage, instant.groups[gid].index))
            new = new_cluster_rows(new, ancestors, founding=founding, pause_links=is_forced, change=change)
        copy.stage_rows(gid, sorted((dict.fromkeys(dict(old)) | dict(new)).items()))


def new_cluster_rows(
    rows: Iterable[tuple[bytes, bytes]],
    ancestors: Sequence[Ancestor],
    *,
    founding: Founding | None = None,
    pause_links: bool = True,
    change: MetadataRowsEdit = lambda _: None,
) -> list[tuple[bytes, bytes]]:
    """The rows of the metadata's group for a new cluster, from those that `restored_rows` gives."""
    others: list[tuple[bytes, bytes]] = []
    own: dict[bytes, bytes] = {}
    for key, value in rows:
        if (row_key := key.removeprefix(MACHINE_ROW_PREFIX)) == key:
            others.append((key, value))
        elif not (is_last_backup_row(row_key, value) or is_site_row(row_key)):
            own[row_key] = with_links_paused(row_key, value) if pause_links else value
    own.update([ancestors_row(ancestors)])
    if founding is not None:
        own.update([founding.row()])
    change(own)
    return sorted([*others, *[(MACHINE_ROW_PREFIX + key, value) for key, value in own.items()]])
