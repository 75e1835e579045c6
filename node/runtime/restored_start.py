"""The first start of a node on which a backup was restored, or a standby's copy promoted (restore.py).

The node runs discovery with an empty store, as any blank node does. It uses the restored store only if it may then
bootstrap a cluster. So a restore that is repeated after the loss of a disk cannot begin a second cluster beside the
living one.
"""

import logging
from collections.abc import Iterator
from contextlib import closing, contextmanager

from cluster.backup.restore import FOUNDER_NODE_ID
from cluster.membership.bootstrap import BootstrapRecord
from cluster.membership.placement import first_roster
from cluster.roster import Profile
from node.config.settings import Config
from node.fatal_errors import describe
from node.runtime.restore import is_restore_target
from node.storage import restored_store
from node.storage.cluster_records import ClusterRecords
from node.storage.data_directory import DataDirectory, StartupError
from node.storage.environment import Environment
from node.storage.errors import StoreError
from node.storage.roster_file import StoredRoster, write_roster

logger = logging.getLogger(__name__)


class RestoredStart:
    """All methods raise StartupError."""

    def __init__(self, config: Config, directory: DataDirectory) -> None:
        self._config = config
        self._directory = directory
        self._restored_path = config.data / restored_store.RESTORED_DIRECTORY
        self._store = config.data / "store"

    @property
    def is_pending(self) -> bool:
        return self._restored_path.exists()

    def resume(self) -> None:
        """Before the store opens: refuse an interrupted or misplaced restore, and finish an interrupted `found`."""
        restored_store.empty_trash(self._config.data)
        partial = self._config.data / restored_store.PARTIAL_DIRECTORY
        if partial.exists():
            raise StartupError(
                f"a restore into {self._config.data} was interrupted: run `warren restore` again, "
                f"or delete {partial} to start without the backup"
            )
        if not self.is_pending:
            return
        if not self._directory.has_identity and not is_restore_target(self._config):
            # Another node would bootstrap an empty cluster, and this one would join it.
            raise StartupError(
                f"{self._restored_path} holds a backup, but this node founds no cluster: restore on the node whose "
                f"name sorts first in peers, and empty {self._config.data}"
            )
        if self._directory.has_identity and not self._store.exists():
            with self._translate_errors():
                restored_store.activate(self._config.data, self._store)

    def found(self, cluster: str) -> BootstrapRecord:
        """Replace the closed, empty store by the restored one, as the only founder's. The identity file commits it."""
        config = self._config
        with self._translate_errors():
            environment = Environment(
                self._restored_path,
                cluster=config.cluster_name,
                node=config.name,
                map_bytes=config.store_size_bytes_max,
            )
            with closing(environment):
                record, shards = BootstrapRecord(cluster, (environment.uuid,)), len(environment.groups()) - 1
                ClusterRecords(environment).set_bootstrap_record(record, FOUNDER_NODE_ID)
            founder = Profile(config.name, str(config.members[0].address))
            roster = first_roster([founder], shards=shards, replicas=config.replicas)
            write_roster(config.data, StoredRoster(cluster, FOUNDER_NODE_ID, roster))
            restored_store.discard(self._store)
            self._directory.write_identity(cluster, roster.formation)
            restored_store.activate(config.data, self._store)
        logger.info("node %s bootstraps a new cluster from the restored backup", config.name)
        return record

    def discard(self) -> None:
        logger.warning(
            "the restored backup is not used, because the other nodes have a cluster: this node joins it; "
            "to go back to the backup, stop all nodes, empty their data directories, and restore again"
        )
        with self._translate_errors():
            restored_store.discard(self._restored_path)

    @contextmanager
    def _translate_errors(self) -> Iterator[None]:
        try:
            yield
        except StoreError as error:
            raise StartupError(f"{error}; empty {self._config.data}, and restore again") from error
        except OSError as error:
            raise StartupError(f"data directory {self._config.data}: {describe(error)}") from error
