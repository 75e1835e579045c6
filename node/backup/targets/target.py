"""What backups need of the place where they are kept: whole files by name, and a lock for the one who writes."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import NamedTuple, Protocol


class StoredFile(NamedTuple):
    """A file as its target lists it.

    Args:
        etag: changes whenever the content does. Empty if the target does not guard the content.
        archive: its storage class, if that is an archive. A copy that was retrieved from there expires.
        may_be_archived: its storage class does not tell; see `Target.is_archived`.
    """

    size_bytes: int
    etag: str
    archive: str = ""
    may_be_archived: bool = False


class Target(Protocol):
    """Names are relative paths with `/`. Every method raises BackupError if the target fails."""

    def __str__(self) -> str:
        """The target as the user has named it."""

    def exists(self) -> bool:
        """False for a folder that is not there, and for a prefix without objects."""

    def files(self) -> dict[str, StoredFile]:
        """All files but the lock. A target that does not exist yet has none."""

    def read(self, name: str) -> bytes | None:
        """None if there is no such file. Raises ArchivedFile."""

    def is_archived(self, name: str, listed: StoredFile) -> bool:
        """Whether a file cannot be read, or only until a retrieved copy expires."""

    def write(self, name: str, data: bytes) -> StoredFile:
        """Create a file, atomically and durably."""

    def delete(self, name: str) -> None:
        """Delete a file durably, if it exists. Raises ObjectLocked."""

    def lock(self) -> AbstractContextManager[Callable[[], None]]:
        """Keep other writers out, or raise BackupError. Gives a function that raises it if the lock was lost."""

    def stop_waiting(self) -> None:
        """The work under the lock has failed: until the lock is released, do not wait through an outage."""
