"""The backups in one target: which there are, which one a user means, and which files none of them needs."""

from collections import Counter

from node.backup.errors import BackupError, Damaged
from node.backup.manifest import (
    MANIFEST_NAME,
    PART_NAME,
    Manifest,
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
        manifests = (found[1] for found in map(MANIFEST_NAME.fullmatch, self.files) if found)
        self.ids = sorted(manifests, key=number_of)
        newest = number_of(self.ids[-1]) if self.ids else 0
        begun = {found[1] for found in map(PART_NAME.fullmatch, self.files) if found}
        self.unfinished = sorted((each for each in begun if number_of(each) > newest), key=number_of)
        self.next_number = newest + 1

    def manifest(self, backup_id: str) -> Manifest:
        """Raises Damaged or NewerFormat."""
        data = self.target.read(manifest_name(backup_id))
        if data is None:
            raise Damaged(f"{manifest_name(backup_id)} is missing")
        return decode(data, backup_id)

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

    def require_dedicated(self) -> None:
        """Refuse to begin with backups among somebody's other files."""
        if self.ids or self.unfinished:
            return
        for name in sorted(self.files):
            if not name.startswith((".", "lost+found")):
                raise BackupError(
                    f"{self.target} holds other files ({name}): choose an empty or a new folder"
                )


def delete_old(target: Target, *, lineage: str, keep: int) -> tuple[list[str], int]:
    """Delete the manifests before the newest `keep` intact ones of a lineage. Needs the lock.

    Backups of other lineages stay: the empty cluster that has replaced a lost one must not delete its backups.

    Returns:
        The ids of the deleted backups, and the number of those of other lineages.
    """
    catalog = Catalog(target)
    seen: Counter[bool] = Counter()
    deleted = []
    for backup_id in reversed(catalog.ids):
        try:
            is_ours = catalog.manifest(backup_id).lineage == lineage
        except Damaged:
            is_expired = seen[True] >= keep
        else:
            is_expired = is_ours and seen[True] >= keep
            seen[is_ours] += 1
        if is_expired:
            target.delete(manifest_name(backup_id))
            deleted.append(backup_id)
    return deleted, seen[False]


def delete_unfinished(target: Target) -> None:
    """Delete what interrupted backups have written. Needs the lock, but reads no manifest."""
    catalog = Catalog(target)
    folders = tuple(map(part_folder, catalog.unfinished))
    for name in catalog.files:
        if name.startswith(folders) and PART_NAME.fullmatch(name):
            target.delete(name)


def delete_unused_parts(target: Target) -> None:
    """Delete the parts that no manifest lists. Needs the lock. Raises NewerFormat before it deletes anything."""
    catalog = Catalog(target)
    used: set[str] = set()
    unknown_up_to = 0  # a damaged manifest may list any part that is not newer than itself
    for backup_id in catalog.ids:
        try:
            used.update(part.name for part in catalog.manifest(backup_id).parts())
        except Damaged:
            unknown_up_to = number_of(backup_id)
    for name in catalog.files:
        found = PART_NAME.fullmatch(name)
        if found and name not in used and number_of(found[1]) > unknown_up_to:
            target.delete(name)


def delete_backup(target: Target, wanted: str) -> str:
    """Delete one backup, and the parts that only it needs. Returns its id."""
    backup_id = Catalog(target).choose(wanted)
    with target.lock():
        target.delete(manifest_name(backup_id))
        delete_unused_parts(target)
    return backup_id
