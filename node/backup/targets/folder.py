"""Backups in a folder. They hold messages and password hashes, so only their owner may read what is created here."""

import contextlib
import fcntl
import os
from collections.abc import Callable, Iterator
from pathlib import Path

from node.backup.errors import BackupError
from node.backup.targets.target import StoredFile
from node.fatal_errors import describe
from node.storage import fsync

LOCK = "lock"
UNFINISHED_FILE = ".unfinished"
"""The file that is being written. There is one writer, so one name will do, and a crash leaves no more than it."""


class Folder:
    def __init__(self, path: Path) -> None:
        self._path = path

    def __str__(self) -> str:
        return str(self._path)

    def exists(self) -> bool:
        with self._translate_errors():
            return self._path.exists()

    def files(self) -> dict[str, StoredFile]:
        found: dict[str, StoredFile] = {}
        with self._translate_errors():
            self._list("", found)
        return found

    def _list(self, folder: str, found: dict[str, StoredFile]) -> None:
        """Descend into our own folders only: somebody may name a home directory as the target."""
        with contextlib.suppress(FileNotFoundError), os.scandir(self._path / folder) as entries:
            for entry in entries:
                name = f"{folder}{entry.name}"
                if entry.is_dir() and (folder or name in ("manifests", "parts")):
                    self._list(f"{name}/", found)
                elif name not in (LOCK, UNFINISHED_FILE):
                    with contextlib.suppress(FileNotFoundError):  # retention has just deleted it
                        found[name] = StoredFile(entry.stat().st_size, "")

    def read(self, name: str) -> bytes | None:
        with self._translate_errors():
            try:
                return (self._path / name).read_bytes()
            except FileNotFoundError:
                return None

    def is_archived(self, name: str, listed: StoredFile) -> bool:  # noqa: ARG002  # a folder has no archive
        return False

    def write(self, name: str, data: bytes) -> StoredFile:
        file, unfinished = self._path / name, self._path / UNFINISHED_FILE
        with self._translate_errors():
            fsync.make_directory(file.parent, mode=0o700)
            fsync.write(file, data, mode=0o600, temporary=unfinished)
        return StoredFile(len(data), "")

    def delete(self, name: str) -> None:
        file = self._path / name
        with self._translate_errors(), contextlib.suppress(FileNotFoundError):
            fsync.remove(file)
            if not os.listdir(file.parent):
                file.parent.rmdir()

    @contextlib.contextmanager
    def lock(self) -> Iterator[Callable[[], None]]:
        with self._translate_errors():
            fsync.make_directory(self._path, mode=0o700)
            lock = os.open(self._path / LOCK, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            with self._translate_errors():
                try:
                    fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                except BlockingIOError:
                    raise BackupError(
                        f"another backup is writing to {self}: wait until it has ended"
                    ) from None
            yield lambda: None  # the kernel keeps the lock for as long as the process lives
        finally:
            os.close(lock)

    def stop_waiting(self) -> None:
        """A folder is never waited for."""

    @contextlib.contextmanager
    def _translate_errors(self) -> Iterator[None]:
        try:
            yield
        except (NotADirectoryError, FileExistsError) as error:
            raise BackupError(f"{self} is not a folder") from error
        except OSError as error:
            raise BackupError(f"{error.filename or self}: {describe(error)}") from error
