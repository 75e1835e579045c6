"""Takes a backup: stores the stream of a node's cut as parts, and then writes the manifest.

Nothing that an earlier backup lists is changed, and a backup exists only once its manifest does. So an interruption
at any point leaves the earlier backups whole.
"""

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Protocol

import node
from cluster.backup.stream import Entries, Header, LiveIndexes, Lost, Record, Rows
from node.backup.catalog import Catalog, delete_old, delete_unfinished, delete_unused_parts
from node.backup.errors import ArchivedFile, BackupError, DamagedBackup, StreamDropped
from node.backup.group_writer import GroupWriter, IncrementalBase, count_worth_keeping
from node.backup.keys import name_of
from node.backup.manifest import Group, Manifest, Part, encode, make_id, manifest_name, part_folder
from node.backup.parts import PartReader
from node.backup.progress import ProgressReporter
from node.backup.targets.target import Target

CUT_ATTEMPTS_MAX = 5


class Source(Protocol):
    """A running cluster."""

    def require_access(self) -> None:
        """Raise an error unless the cluster answers, and lets this user take a backup."""

    def cut(
        self, previous: Manifest | Header | None, since: Mapping[int, int]
    ) -> AbstractContextManager[Iterator[Record]]:
        """Make a cut and stream it. If `previous` is of the cluster's own past, entries up to `since` are left out."""

    def record(self, manifest: Manifest) -> None:
        """Tell the cluster that the backup is complete."""


def take_backup(
    source: Source,
    target: Target,
    progress: ProgressReporter,
    *,
    is_full: bool = False,
    keep: int | None = None,
    recipients: Sequence[str] | None = None,
) -> Manifest:
    """Add a backup to the target, and then delete all but the newest `keep`.

    `recipients` are the public keys to encrypt it to. If they are empty, it is plain. None means that the user has
    not said, which is refused where there are encrypted backups. The keys are never taken from the target, because
    whoever can write there could then choose who reads the next backup.
    """
    source.require_access()  # first, so that a wrong URL or password leaves no folder behind
    _check_target(Catalog(target), recipients)
    keys = tuple(sorted(set(recipients or ())))
    with target.lock() as require_lock:
        delete_unfinished(Catalog(target))
        try:
            catalog = Catalog(target)
            previous = None if is_full else _previous_manifest(catalog, keys, progress)
            try:
                manifest = _copy_cut(source, catalog, previous, keys, progress)
            except (DamagedBackup, ArchivedFile) as error:
                progress.note(f"cannot build on the previous backup: {error}; taking a full one")
                delete_unfinished(Catalog(target))
                manifest = _copy_cut(source, catalog, None, keys, progress)
            require_lock()
            _check_and_prune_parts(Catalog(target), manifest)
        except BaseException:
            target.stop_waiting()
            with contextlib.suppress(BackupError):  # then the next backup deletes them
                require_lock()
                delete_unfinished(Catalog(target))
            raise
        target.write(manifest_name(manifest.id), encode(manifest))
        source.record(manifest)
        if keep is not None:
            require_lock()
            _apply_retention(target, manifest.lineage, keep, progress)
        if keys and catalog.has_parts(are_encrypted=False) and Catalog(target).has_parts(are_encrypted=False):
            progress.note(
                f"{target} still has files of backups that are not encrypted: see warren backup list"
            )
    return manifest


def _check_target(catalog: Catalog, recipients: Sequence[str] | None) -> None:
    catalog.require_dedicated()
    if recipients is None and catalog.has_parts(are_encrypted=True):
        raise BackupError(
            f"{catalog.target} has encrypted backups, and no public key was given: give --recipient, or "
            "--no-encryption for a backup that anybody with its files can read "
            "(in the chart: backup.recipients, backup.noEncryption)"
        )


def _previous_manifest(
    catalog: Catalog, recipients: tuple[str, ...], progress: ProgressReporter
) -> Manifest | None:
    """The backup to build on. It has the same keys, so that each key of a manifest opens all its parts."""
    for backup_id in reversed(catalog.ids):
        try:
            previous = catalog.manifest(backup_id)
        except DamagedBackup as error:
            progress.note(f"backup {backup_id} is damaged: {error}; the new one does not need it")
            continue
        except ArchivedFile as error:
            progress.note(f"{error}, so this backup is a full one")
            break
        if previous.recipients == recipients:
            return previous
        names = ", ".join(map(name_of, previous.recipients))
        was = f"encrypted to {names}" if names else "not encrypted"
        progress.note(f"the keys have changed, so this backup is a full one; backup {backup_id} is {was}")
        break
    return None


def _copy_cut(
    source: Source,
    catalog: Catalog,
    previous: Manifest | None,
    recipients: tuple[str, ...],
    progress: ProgressReporter,
) -> Manifest:
    """A node, or a proxy before it, may not wait as long as the target takes. Then a new cut sends only the rest."""
    bases = _incremental_bases(catalog, previous, progress) if previous else {}
    earlier: Manifest | Header | None = previous
    is_incremental, id_ms = previous is not None, 0
    cuts = 0
    while True:
        cuts += 1
        with source.cut(earlier, {group: base.since for group, base in bases.items()}) as records:
            first = next(records)
            assert isinstance(first, Header)
            earlier = header = first
            is_incremental &= header.is_incremental
            id_ms = max(header.time_ms, id_ms + 1000)  # each cut has its own folder, whatever the clock does
            backup_id = make_id(time_ms=id_ms, number=catalog.next_number)
            bases = bases if header.is_incremental else {}
            writers = _group_writers(catalog.target, backup_id, header, bases, recipients)
            progress.begin("copying", sum(position.entries for position in header.groups))
            try:
                _store(records, writers, progress)
            except StreamDropped as error:
                if cuts == CUT_ATTEMPTS_MAX:
                    raise
                progress.note(f"{error}; going on with a new cut, which keeps the messages that are stored")
                bases = {group: writer.stored() for group, writer in enumerate(writers)}
                continue
        return _finish(
            backup_id, header._replace(is_incremental=is_incremental), writers, recipients, progress
        )


def _finish(
    backup_id: str,
    header: Header,
    writers: list[GroupWriter],
    recipients: tuple[str, ...],
    progress: ProgressReporter,
) -> Manifest:
    progress.begin("repacking", len(writers))
    groups = []
    for writer in writers:
        groups.append(writer.finish())
        progress.advance(1)
    return Manifest(
        id=backup_id,
        written_by=node.__version__,
        cluster_name=header.cluster_name,
        lineage=header.lineage,
        ancestors=tuple(header.ancestors),
        time_ms=header.time_ms,
        pause_ms=header.pause_ms,
        is_incremental=header.is_incremental,
        recipients=recipients,
        groups=tuple(groups),
    )


def _group_writers(
    target: Target,
    backup_id: str,
    header: Header,
    bases: Mapping[int, IncrementalBase],
    recipients: Sequence[str],
) -> list[GroupWriter]:
    return [
        GroupWriter(
            target,
            f"{part_folder(backup_id)}{group}",
            position,
            bases.get(group, IncrementalBase()),
            recipients,
        )
        for group, position in enumerate(header.groups)
    ]


def _check_and_prune_parts(catalog: Catalog, manifest: Manifest) -> None:
    """Make sure that the target has the parts of a manifest, and none that only an earlier cut needed."""
    names = {part.name for part in manifest.parts()}
    if missing := names - catalog.files.keys():
        raise BackupError(f"{min(missing)} was deleted from {catalog.target} during the backup: try again")
    delete_unfinished(catalog, sparing=names)


def _incremental_bases(
    catalog: Catalog, previous: Manifest, progress: ProgressReporter
) -> dict[int, IncrementalBase]:
    progress.begin("checking", sum(part.size_bytes for group in previous.groups for part in group.entries))
    return {
        number: _incremental_base(catalog, group, progress) for number, group in enumerate(previous.groups)
    }


def _incremental_base(catalog: Catalog, group: Group, progress: ProgressReporter) -> IncrementalBase:
    """The parts of a group up to the first that is unusable, or not worth keeping. The node sends the rest again."""
    parts = group.entries
    count = count_worth_keeping(parts) if parts and parts[0].is_encrypted else len(parts)
    for place, part in enumerate(parts[:count]):
        if flaw := _find_flaw(catalog, part):
            progress.note(f"{flaw}; the new one copies it again")
            count = place
            break
        progress.advance(part.size_bytes)
    since = parts[count].first - 1 if count < len(parts) else group.index
    return IncrementalBase(since, parts[:count], tuple(index for index in group.lost if index <= since))


def _find_flaw(catalog: Catalog, part: Part) -> str:
    """Why a new backup cannot build on a part. Empty if it can."""
    if catalog.is_archived(part.name):
        return f"{part.name} is archived: earlier backups that need it must be retrieved before they are read"
    listed = catalog.files.get(part.name)
    is_unchanged = listed is not None and (listed.size_bytes, listed.etag) == (part.size_bytes, part.etag)
    if not part.etag or not is_unchanged:
        try:
            PartReader(catalog.target).read(part)
        except DamagedBackup as error:
            return f"{error}: earlier backups that need it are damaged"
    return ""


def _store(records: Iterator[Record], writers: list[GroupWriter], progress: ProgressReporter) -> None:
    writer = writers[0]
    for record in records:
        assert not isinstance(record, Header)
        if writers[record.group] is not writer:
            writer.flush()
            writer = writers[record.group]
        match record:
            case Rows():
                writer.add_rows(record.rows)
            case LiveIndexes():
                writer.add_live_indexes(record.indexes)
            case Entries():
                writer.add_entries(record.entries)
                progress.advance(len(record.entries))
            case Lost():
                writer.add_lost_index(record.index)
                progress.advance(1)


def _apply_retention(target: Target, lineage: str, keep: int, progress: ProgressReporter) -> None:
    deleted, retained, others, archived = delete_old(target, lineage=lineage, keep=keep)
    delete_unused_parts(target)
    if deleted:
        progress.note(f"deleted older backups: {', '.join(reversed(deleted))}")
    if retained:
        progress.note(
            f"the store's retention policy keeps {len(retained)} older backups: a later run deletes them"
        )
    if archived:
        progress.note(
            f"--keep leaves {len(archived)} backups alone whose manifests are archived, because they may be of "
            "another cluster: limit the store's lifecycle rule to the folder parts/"
        )
    if others:
        progress.note(
            f"--keep leaves the backups of another cluster, or from before a restore or recovery, alone "
            f"({len(others)}): see warren backup list and warren backup delete"
        )
