"""Loads a backup into a blank data directory. The node founds a cluster with it when it starts (restored_start.py)."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from pathlib import Path

from cluster.backup.restore import RestoredGroup, first_rows, first_snapshot
from cluster.backup.stream import Position
from cluster.replication.checkpoint import MACHINE_ROWS
from cluster.types import METADATA_GROUP
from node.broker.metadata.ancestors import Ancestor, ancestors_row
from node.broker.metadata.last_backup import is_last_backup_row
from node.broker.metadata.restored_links import with_links_paused
from node.broker.version import NEWEST
from node.config.settings import Config
from node.storage import restored_store
from node.storage.bulk_load import load_group
from node.storage.data_directory import StartupError, claim, describe, has_data
from node.storage.environment import Environment
from node.storage.errors import StoreError

__all__ = ["RestoreRefused", "RestoredGroup", "check_restorable", "is_restore_target", "restore"]


class RestoreRefused(Exception):
    """The backup is not restored, and the data directory is as blank as before. The text is for the operator."""


def is_restore_target(config: Config) -> bool:
    """Whether this node would found the cluster. The others join it and copy, so no two replicas can differ."""
    return config.may_bootstrap and config.members[0].name == config.name


def check_restorable(config: Config, positions: Sequence[Position]) -> None:
    """Raises RestoreRefused."""
    if not is_restore_target(config):
        raise RestoreRefused(
            f"node {config.name} founds no cluster: restore on the node whose name sorts first in peers, "
            "and start this one blank"
        )
    if has_data(config.data):
        raise RestoreRefused(f"data directory {config.data} has data already: restore into an empty one")
    if (needed := max(position.version for position in positions)) > NEWEST:
        raise RestoreRefused(
            f"the backup is of a newer Warren (version {needed}, this program knows {NEWEST}): "
            "restore it with that release, or a newer one"
        )


def restore(config: Config, groups: Sequence[RestoredGroup], ancestors: Sequence[Ancestor] = ()) -> None:
    """Load the groups, by group id: all of them, or nothing. Raises RestoreRefused, and what the iterables raise.

    `ancestors` are those of the new cluster, so this backup is the last of them.
    """
    positions = [group.position for group in groups]
    check_restorable(config, positions)
    try:
        with closing(claim(config)):
            check_restorable(config, positions)  # a node or another restore may have come first
            with restored_store.writing(config.data) as path:
                _load(config, path, groups, ancestors)
    except (StartupError, StoreError) as error:
        raise RestoreRefused(str(error)) from error
    except OSError as error:
        raise RestoreRefused(f"{error.filename or config.data}: {describe(error)}") from error


def _load(config: Config, path: Path, groups: Sequence[RestoredGroup], ancestors: Sequence[Ancestor]) -> None:
    environment = Environment(
        path, cluster=config.cluster_name, node=config.name, map_bytes=config.store_size_bytes_max
    )
    with closing(environment):
        for gid, group in enumerate(groups):
            rows = first_rows(group.rows)
            if gid == METADATA_GROUP:
                rows = _for_new_cluster(rows, ancestors)
            load_group(environment, gid, first_snapshot(group.position), rows, group.entries)


def _for_new_cluster(
    rows: Iterable[tuple[bytes, bytes]], ancestors: Sequence[Ancestor]
) -> Iterator[tuple[bytes, bytes]]:
    ancestors_key, ancestors_value = ancestors_row(ancestors)
    for key, value in rows:
        if not key.startswith(MACHINE_ROWS):
            yield key, value
        elif (row_key := key.removeprefix(MACHINE_ROWS)) != ancestors_key and not is_last_backup_row(
            row_key, value
        ):
            yield key, with_links_paused(row_key, value)
    yield MACHINE_ROWS + ancestors_key, ancestors_value
