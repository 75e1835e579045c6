"""The manifest of a backup: what it is a backup of, and which files it consists of.

docs/reference/backup-format.md specifies it. Later releases must read every format that a release has written.
"""

import hashlib
import json
import re
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Annotated, Any, Literal

from pydantic import AfterValidator, BaseModel, ConfigDict, Field, NonNegativeInt, ValidationError

from cluster.replication.version import DEV_BACKUP_VERSIONS
from node.backup.errors import BackupError, DamagedBackup

FORMAT = 2
PLAIN_FORMAT = 1
"""A backup that is not encrypted is written in this one, so that earlier releases read it."""
ENCRYPTED_SUFFIX = ".age"

_ID_PATTERN = r"[0-9]{8}T[0-9]{6}Z-[0-9]{4,}"
MANIFEST_NAME_PATTERN = re.compile(rf"manifests/({_ID_PATTERN})\.json")
PART_NAME_PATTERN = re.compile(rf"parts/({_ID_PATTERN})/[0-9]+-(?:rows|live|entries)-[0-9]+(?:\.age)?")


class NewerFormat(BackupError):
    """A later release has written the backup."""


class _Frozen(BaseModel):
    """Unknown fields are ignored: a later release may add some within a format."""

    model_config = ConfigDict(frozen=True)


class Part(_Frozen):
    """A file of records. It never changes, and later backups may list it too.

    Attributes:
        size_bytes: of the file, as is `sha256`.
        records_bytes: of its records, before compression.
        etag: what the target has said of the file; see `StoredFile`.
        first: the index of the first record, and `last` that of the last one. 0 for rows.
        dead: how many of its entries were no longer live at the cut of the manifest that lists it.
    """

    name: Annotated[str, Field(pattern=f"^{PART_NAME_PATTERN.pattern}$")]
    size_bytes: NonNegativeInt
    sha256: str
    etag: str
    compression: Literal["none", "zlib"]
    records_bytes: NonNegativeInt
    records: NonNegativeInt
    first: NonNegativeInt
    last: NonNegativeInt
    dead: NonNegativeInt = 0

    @property
    def is_encrypted(self) -> bool:
        return self.name.endswith(ENCRYPTED_SUFFIX)


class Group(_Frozen):
    """One Raft group at the cut, which is at the entry with `index`, `term` and `ts`.

    Attributes:
        version: the behaviour version of the group. The rows of an unreleased one are read by its successor.
        incarnation: of the group at the cut. 0: its version has none.
        messages: how many it holds. One that is in two queues counts twice.
        rows: its checkpoint.
        live: the indexes of the log entries that hold its messages.
        entries: these entries, and maybe some that are no longer live. The parts ascend, and do not overlap.
        lost: live entries of which the cluster had no intact copy.
    """

    index: NonNegativeInt
    term: NonNegativeInt
    ts: int
    version: Annotated[NonNegativeInt, AfterValidator(lambda number: DEV_BACKUP_VERSIONS.get(number, number))]
    incarnation: NonNegativeInt = 0
    messages: NonNegativeInt
    rows: tuple[Part, ...]
    live: tuple[Part, ...]
    entries: tuple[Part, ...]
    lost: tuple[int, ...]


class Manifest(_Frozen):
    """A complete backup. It lists every file that it needs, so it depends on no other manifest.

    Attributes:
        lineage: within one lineage, a log entry never changes. A restore or a recovery begins a new one.
        ancestors: the `cut` of each backup from which the cluster descends by restores, oldest first.
        pause_ms: for how long the cut has held publishers.
        recipients: the public keys to which each of its parts is encrypted, sorted. None: no part is encrypted.
        groups: by group id.
    """

    id: str
    written_by: str
    cluster_name: str
    lineage: str
    ancestors: tuple[tuple[str, NonNegativeInt], ...] = ()
    time_ms: int
    pause_ms: int
    is_incremental: bool
    recipients: tuple[str, ...] = ()
    groups: Annotated[tuple[Group, ...], Field(min_length=1)]

    def parts(self) -> Iterator[Part]:
        for group in self.groups:
            yield from (*group.rows, *group.live, *group.entries)

    @property
    def messages(self) -> int:
        return sum(group.messages for group in self.groups)

    @property
    def size_bytes(self) -> int:
        """Of all that a restore reads."""
        return sum(part.size_bytes for part in self.parts())

    @property
    def added_bytes(self) -> int:
        """Of the parts that this backup has written."""
        own = (part for part in self.parts() if number_of(part.name.split("/")[1]) == number_of(self.id))
        return sum(part.size_bytes for part in own)

    @property
    def cluster_id(self) -> str:
        return self.lineage.partition("/")[0]

    @property
    def cut(self) -> tuple[str, int]:
        """The lineage, and the index of the metadata."""
        return self.lineage, self.groups[0].index

    def descends_from(self, other: Manifest) -> bool:
        """Whether the other cut is in the past of this cluster, or of one from which it was restored."""
        cluster_id, position = _lineage_position(*other.cut)
        own = (_lineage_position(*cut) for cut in (*self.ancestors, self.cut))
        return any(each == cluster_id and reached >= position for each, reached in own)

    @property
    def taken_at(self) -> str:
        return f"{datetime.fromtimestamp(self.time_ms // 1000, UTC):%Y-%m-%dT%H:%M:%SZ}"


def _lineage_position(lineage: str, index: int) -> tuple[str, tuple[int, int]]:
    """The cluster's id, and what never goes back in it: its number of recoveries, and the index of its metadata."""
    cluster_id, _, generation = lineage.partition("/")
    return cluster_id, (int(generation) if generation.isdecimal() else 0, index)


def make_id(*, time_ms: int, number: int) -> str:
    """The time is for people. The number orders the backups of a target, because clocks can go back."""
    return f"{datetime.fromtimestamp(time_ms // 1000, UTC):%Y%m%dT%H%M%SZ}-{number:04}"


def number_of(backup_id: str) -> int:
    return int(backup_id.rpartition("-")[2])


def manifest_name(backup_id: str) -> str:
    return f"manifests/{backup_id}.json"


def part_folder(backup_id: str) -> str:
    return f"parts/{backup_id}/"


def encode(manifest: Manifest) -> bytes:
    fields = {"format": FORMAT if manifest.recipients else PLAIN_FORMAT, **manifest.model_dump(mode="json")}
    return json.dumps({**fields, "sha256": _checksum(fields)}, separators=(",", ":")).encode()


def decode(data: bytes, backup_id: str) -> Manifest:
    """Raises DamagedBackup or NewerFormat."""
    name = manifest_name(backup_id)
    try:
        fields = json.loads(data)
        if fields["format"] > FORMAT:
            raise NewerFormat(
                f"backup {backup_id} has format {fields['format']}, and this program knows {FORMAT}: "
                "use the Warren that wrote it, or a newer one"
            )
        is_intact = fields.pop("sha256") == _checksum(fields)
    except ValueError, TypeError, KeyError, RecursionError:
        raise DamagedBackup(f"{name} is no manifest") from None
    if not is_intact:
        raise DamagedBackup(f"{name} does not match its checksum")
    try:
        manifest = Manifest.model_validate(fields)
    except ValidationError as error:
        raise DamagedBackup(f"{name} has no valid {'.'.join(map(str, error.errors()[0]['loc']))}") from None
    if manifest.id != backup_id:
        raise DamagedBackup(f"{name} is the manifest of {manifest.id}")
    if any(part.is_encrypted != bool(manifest.recipients) for part in manifest.parts()):
        raise DamagedBackup(f"{name} lists files that are not encrypted as it says")
    return manifest


def _checksum(fields: dict[str, Any]) -> str:
    return hashlib.sha256(json.dumps(fields, sort_keys=True, separators=(",", ":")).encode()).hexdigest()
