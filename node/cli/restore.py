"""`warren restore` and `warren dev --restore`: verify a backup, and only then load it into a data directory."""

from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from cluster.backup.stream import Position
from node.backup.catalog import Catalog
from node.backup.errors import BackupError
from node.backup.keys import Identities
from node.backup.manifest import Group, Manifest
from node.backup.parts import PartReader, live_entries
from node.backup.verify import BackupCounts, verify
from node.cli.backup_keys import read_identities
from node.cli.backups import (
    choose_manifest,
    describe_decryption,
    explain_unreadable,
    open_target_with_notes,
    warn_of_lost_entries,
)
from node.cli.output import print_line
from node.cli.progress_line import ProgressLine
from node.config.settings import Config, load
from node.fatal_errors import ConfigError
from node.runtime.restore import RestoredGroup, RestoreRefused, is_restore_target, restore
from node.storage.data_directory import has_data


class VerifiedBackup(NamedTuple):
    catalog: Catalog
    manifest: Manifest
    contents: BackupCounts
    identities: Identities


def run_restore(config: Config, address: str, wanted: str | None, identity_files: Sequence[str] = ()) -> int:
    """Safe to run before every start of every node: where there is nothing to do, neither target nor key is read."""
    if has_data(config.data):
        print_line(f"nothing was restored: {config.data} has data. To restore, give an empty data directory")
    elif not is_restore_target(config):
        founder = config.members[0].name if config.peers else "the node without seeds"
        print_line(
            f"nothing to restore on {config.name}: restore on {founder}, from which this node will copy"
        )
    else:
        _restore_verified(config, _verify(address, wanted, identity_files))
    return 0


def restore_for_dev(data: Path, address: str, wanted: str | None, identity_files: Sequence[str] = ()) -> None:
    """Restore into the directory of n1, before `warren dev` writes the settings of its nodes."""
    if any(has_data(home) for home in (data, *data.glob("n[1-9]*"))):
        raise ConfigError(
            f"--restore: {data} holds a cluster: name a new directory with --data, or leave out --restore"
        )
    flags = {
        "name": "n1",
        "data": str(data / "n1"),
        "cluster_name": Config.model_fields["cluster_name"].default,
    }
    _restore_verified(
        load(None, flags | {"peers": "", "seeds": ""}), _verify(address, wanted, identity_files)
    )


def _verify(address: str, wanted: str | None, identity_files: Sequence[str]) -> VerifiedBackup:
    """Writes nothing. Raises BackupError or ConfigError."""
    identities = read_identities(identity_files)
    catalog = Catalog(open_target_with_notes(address))
    manifest = choose_manifest(catalog, wanted)
    with explain_unreadable(catalog, manifest.id), ProgressLine() as progress:
        contents = verify(catalog.target, manifest, progress, identities)
    return VerifiedBackup(catalog, manifest, contents, identities)


def _restore_verified(config: Config, backup: VerifiedBackup) -> None:
    """The checksums are compared again, so a file that has changed meanwhile leaves the directory without data."""
    catalog, manifest, contents, identities = backup
    with explain_unreadable(catalog, manifest.id), ProgressLine() as progress:
        progress.begin("restoring", manifest.size_bytes)
        reader = PartReader(catalog.target, progress.advance, identities)
        try:
            groups = [_read_group(reader, group) for group in manifest.groups]
            source = f"backup {manifest.id} of cluster {manifest.cluster_name}, id {manifest.cluster_id[:8]}"
            restore(config, groups, (*manifest.ancestors, manifest.cut), source)
        except RestoreRefused as error:
            raise BackupError(str(error)) from error
    warn_of_lost_entries(manifest)
    decryption = describe_decryption(manifest, identities)
    print_line(f"restored backup {manifest.id} into {config.data}: {contents}{decryption}")


def _read_group(reader: PartReader, group: Group) -> RestoredGroup:
    position = Position(group.index, group.term, group.ts, group.version)
    return RestoredGroup(position, reader.rows(group.rows), live_entries(reader, group))
