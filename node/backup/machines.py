"""Loads the groups of a backup into their state machines, as a node loads its checkpoints."""

from cluster.replication.checkpoint import GroupState, restore
from node.backup.errors import BackupError, DamagedBackup
from node.backup.keys import Identities, name_of
from node.backup.manifest import Manifest
from node.backup.parts import PartReader
from node.broker.metadata.machine import MetadataMachine
from node.broker.queues.machine import QueueMachine


def require_loadable(manifest: Manifest, identities: Identities) -> None:
    """Raises BackupError if the backup needs a newer release, or another key."""
    version = max(group.version for group in manifest.groups)
    if version > QueueMachine.version:
        raise BackupError(
            f"backup {manifest.id} is of a newer Warren (behaviour version {version}, and this program knows "
            f"{QueueMachine.version}): use {manifest.written_by} or newer"
        )
    if not manifest.recipients or identities.matching(manifest.recipients):
        return
    names = " or ".join(map(name_of, manifest.recipients))
    needed = f"backup {manifest.id} is encrypted, and needs the private key of {names}"
    if identities.recipients:
        raise BackupError(
            f"{needed}, but was given that of {' and '.join(map(name_of, identities.recipients))}"
        )
    raise BackupError(f"{needed}: give its file with --identity (in the chart: restore.identitySecret)")


def load_group(
    machine: MetadataMachine | QueueMachine, reader: PartReader, manifest: Manifest, number: int
) -> None:
    """`machine` is blank. No log entry is read. Raises DamagedBackup or BackupError."""
    group = manifest.groups[number]
    machine.version = group.version
    rows = list(reader.rows(group.rows))
    try:
        restore(rows, group.index, GroupState(machine))
    except Exception as error:  # malformed rows may raise anything
        raise DamagedBackup(f"the state of group {number} does not load ({error!r})") from error
