"""The backups in one target: which there are, which one a user means, and which files none of them needs."""

import contextlib
from collections.abc import Set
from typing import NamedTuple

from node.backup.errors import ArchivedFile, BackupError, DamagedBackup, ObjectLocked
from node.backup.manifest import (
    ENCRYPTED_SUFFIX,
    MANIFEST_NAME_PATTERN,
    PART_NAME_PATTERN,
    Manifest,
    NewerFormat,
    decode,
    manifest_name,
    number_of,
    part_folder,
)
from node.backup.targets.target import Target

LATEST = "latest"


class Catalog:
    """A target as it was listed when this was made.

    Attributes:
        ids: of the backups that have a manifest, oldest first.
        unfinished: ids of newer ones, which have only parts: they are being taken, or were interrupted.
        next_number: for the id of a new backup.
    """

    def __init__(self, target: Target) -> None:
        self.target = target
        self.files = target.files()
        manifests = (found[1] for found in map(MANIFEST_NAME_PATTERN.fullmatch, self.files) if found)
        self.ids = sorted(sorted(manifests), key=number_of)
        newest = number_of(self.ids[-1]) if self.ids else 0
        begun = {found[1] for found in map(PART_NAME_PATTERN.fullmatch, self.files) if found}
        self.unfinished = sorted((each for each in begun if number_of(each) > newest), key=number_of)
        self.next_number = newest + 1

    def manifest(self, backup_id: str) -> Manifest:
        """Raises DamagedBackup, ArchivedFile or NewerFormat."""
        data = self.target.read(manifest_name(backup_id))
        if data is None:
            raise DamagedBackup(f"{manifest_name(backup_id)} is missing")
        return decode(data, backup_id)

    def is_archived(self, name: str) -> bool:
        """See `Target.is_archived`."""
        return name in self.files and self.target.is_archived(name, self.files[name])

    def choose(self, wanted: str) -> str:
        """The id that `wanted` stands for. A damaged backup is never passed over for an older one."""
        if not self.ids and self.unfinished:
            raise BackupError(
                f"backup {self.unfinished[-1]} in {self.target} is incomplete: it has no manifest"
            )
        if not self.ids:
            raise BackupError(f"there is no backup in {self.target}")
        if wanted == LATEST:
            return self.ids[-1]
        if wanted not in self.ids:
            raise BackupError(f"there is no backup {wanted!r} in {self.target}: see warren backup list")
        return wanted

    def rivals(self) -> list[Manifest]:
        """The backups that `latest` may stand for, newest first; none if that is not in doubt.

        The newest backup supersedes only those of its own past, which reaches back through restores. It may be of the
        empty cluster that has replaced a lost one, or of nodes that came back with old data.
        """
        rivals: list[Manifest] = []
        for backup_id in reversed(self.ids):
            with contextlib.suppress(DamagedBackup, ArchivedFile, NewerFormat):
                manifest = self.manifest(backup_id)
                if not any(_supersedes(newer, manifest) for newer in rivals):
                    rivals.append(manifest)
        return rivals if len(rivals) > 1 else []

    def has_parts(self, *, are_encrypted: bool) -> bool:
        """The names tell it, so a damaged manifest hides nothing."""
        parts = filter(PART_NAME_PATTERN.fullmatch, self.files)
        return any(name.endswith(ENCRYPTED_SUFFIX) == are_encrypted for name in parts)

    def require_dedicated(self) -> None:
        """Refuse to begin with backups among somebody's other files."""
        if name := self._foreign_file():
            raise BackupError(f"{self.target} holds other files ({name}): choose an empty or a new folder")

    def require_plausible_target(self) -> None:
        """Refuse what is likely a mistyped address."""
        if name := self._foreign_file():
            raise BackupError(f"{self.target} holds no backups, but other files ({name}): check the address")
        if not self.files and not self.target.exists():
            raise BackupError(f"there is no backup in {self.target}, which does not exist: check the address")

    def _foreign_file(self) -> str | None:
        names = () if self.ids or self.unfinished else sorted(self.files)
        return next((name for name in names if not name.startswith((".", "lost+found"))), None)


def _supersedes(newer: Manifest, older: Manifest) -> bool:
    """Two backups have one number if targets were merged. Only the clock could tell them apart, and it may be wrong."""
    return number_of(newer.id) > number_of(older.id) and newer.descends_from(older)


class PruneResult(NamedTuple):
    """Ids, newest first. `others` are of other lineages, and the store protects the `retained`.

    The manifests of the `archived` cannot be read, so they may be of other lineages too.
    """

    deleted: list[str]
    retained: list[str]
    others: list[str]
    archived: list[str]


def delete_old(target: Target, *, lineage: str, keep: int) -> PruneResult:
    """Delete the manifests before the newest `keep` intact ones of a lineage. Needs the lock.

    Backups of other lineages stay: the empty cluster that has replaced a lost one must not delete its backups.
    """
    catalog = Catalog(target)
    pruned, kept = PruneResult([], [], [], []), 0
    for backup_id in reversed(catalog.ids):
        is_expired = kept >= keep
        try:
            if catalog.manifest(backup_id).lineage != lineage:
                pruned.others.append(backup_id)
                continue
            kept += 1
        except ArchivedFile:
            pruned.archived.append(backup_id)
            continue
        except DamagedBackup:
            pass  # it does not count, and expires with the backups around it
        if is_expired:
            is_deleted = _delete_unless_locked(target, manifest_name(backup_id))
            (pruned.deleted if is_deleted else pruned.retained).append(backup_id)
    return pruned


def delete_unfinished(catalog: Catalog, sparing: Set[str] = frozenset()) -> None:
    """Delete what interrupted backups have written. Needs the lock, but reads no manifest."""
    folders = tuple(map(part_folder, catalog.unfinished))
    for name in catalog.files:
        if name.startswith(folders) and PART_NAME_PATTERN.fullmatch(name) and name not in sparing:
            _delete_unless_locked(catalog.target, name)


def delete_unused_parts(target: Target) -> None:
    """Delete the parts that no manifest lists. Needs the lock. Raises NewerFormat before it deletes anything."""
    catalog = Catalog(target)
    used: set[str] = set()
    unknown_up_to = 0  # an unreadable manifest may list any part that is not newer than itself
    for backup_id in catalog.ids:
        try:
            used.update(part.name for part in catalog.manifest(backup_id).parts())
        except DamagedBackup, ArchivedFile:
            unknown_up_to = number_of(backup_id)
    for name in catalog.files:
        found = PART_NAME_PATTERN.fullmatch(name)
        if found and name not in used and number_of(found[1]) > unknown_up_to:
            _delete_unless_locked(target, name)


def _delete_unless_locked(target: Target, name: str) -> bool:
    """What stays is found again by a later backup."""
    try:
        target.delete(name)
    except ObjectLocked:
        return False
    return True


def delete_backup(target: Target, wanted: str) -> str:
    """Delete one backup, and the parts that only it needs. Returns its id."""
    backup_id = Catalog(target).choose(wanted)
    with target.lock():
        target.delete(manifest_name(backup_id))
        delete_unused_parts(target)
    return backup_id
