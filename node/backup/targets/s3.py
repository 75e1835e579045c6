"""Backups below a prefix in an S3 bucket."""

import contextlib
from collections.abc import Callable, Iterator
from dataclasses import replace

from node.backup.targets.retries import Retries
from node.backup.targets.s3_client import connect
from node.backup.targets.s3_lease import LOCKS_PREFIX, Lease
from node.backup.targets.s3_objects import Objects
from node.backup.targets.target import StoredFile


class S3Prefix:
    """`note` gets a line now and then while the store fails."""

    def __init__(self, *, bucket: str, prefix: str, note: Callable[[str], None]) -> None:
        client, attempts_max = connect()
        self._objects = Objects(client, bucket, f"{prefix}/" if prefix else "", Retries(note, attempts_max))
        self._lease: Lease | None = None

    def __str__(self) -> str:
        return str(self._objects)

    def exists(self) -> bool:
        return not self._objects.prefix or any(self._objects.list(""))

    def files(self) -> dict[str, StoredFile]:
        # Consoles show a folder by an empty object whose name ends with a slash.
        objects = (each for each in self._objects.list("") if each.name and not each.name.endswith("/"))
        return {each.name: each.stored for each in objects if not each.name.startswith(LOCKS_PREFIX)}

    def read(self, name: str) -> bytes | None:
        return self._objects.read(name)

    def is_archived(self, name: str, listed: StoredFile) -> bool:
        return bool(listed.archive) or (listed.may_be_archived and self._objects.probe_archived(name))

    def write(self, name: str, data: bytes) -> StoredFile:
        return self._leased_objects().write(name, data)

    def delete(self, name: str) -> None:
        self._leased_objects().delete(name)

    def _leased_objects(self) -> Objects:
        """The lease may lapse while a request waits for the store, so each attempt makes sure of it."""
        return replace(self._objects, before_change=self._lease.keep) if self._lease else self._objects

    @contextlib.contextmanager
    def lock(self) -> Iterator[Callable[[], None]]:
        patient = self._objects
        with Lease(patient) as lease:
            outer, self._lease = self._lease, lease
            try:
                yield lease.require
            finally:
                self._objects, self._lease = patient, outer

    def stop_waiting(self) -> None:
        self._objects = replace(self._objects, retries=self._objects.retries.for_cleanup())
        if self._lease is not None:
            self._lease.stop_waiting()
