"""Backups below a prefix in an S3 bucket.

The lock is a lease, and needs no conditional write, which not every store has. A writer creates an object of its own
below `locks/`, lists them, and withdraws if another one is fresh. Of two that start at once, at least one sees the
other. Ages are taken from the store's clock.
"""

import contextlib
import secrets
import threading
from collections.abc import Callable, Iterator
from datetime import datetime
from typing import NamedTuple

from node.backup.errors import BackupError
from node.backup.targets.s3_client import connect, explained
from node.backup.targets.target import Stored

LOCKS = "locks/"
LEASE = b"A backup is writing here.\n"
RENEW_S = 10.0
LEASE_S = 60.0


class _Object(NamedTuple):
    name: str
    stored: Stored
    modified: datetime


class S3Prefix:
    def __init__(self, *, bucket: str, prefix: str) -> None:
        self._client = connect()
        self._bucket = bucket
        self._prefix = f"{prefix}/" if prefix else ""

    def __str__(self) -> str:
        return f"s3://{self._bucket}/{self._prefix}".rstrip("/")

    def files(self) -> dict[str, Stored]:
        # Consoles show a folder by an empty object whose name ends with a slash.
        objects = (each for each in self._list("") if each.name and not each.name.endswith("/"))
        return {each.name: each.stored for each in objects if not each.name.startswith(LOCKS)}

    def _list(self, folder: str) -> Iterator[_Object]:
        paginator = self._client.get_paginator("list_objects_v2")
        with explained(str(self)):
            for page in paginator.paginate(Bucket=self._bucket, Prefix=self._prefix + folder):
                for item in page.get("Contents", ()):
                    stored = Stored(item["Size"], item.get("ETag", "").strip('"'))
                    yield _Object(item["Key"].removeprefix(self._prefix), stored, item["LastModified"])

    def read(self, name: str) -> bytes | None:
        with explained(f"{self}/{name}"):
            try:
                reply = self._client.get_object(Bucket=self._bucket, Key=self._prefix + name)
            except self._client.exceptions.NoSuchKey:
                return None
            return bytes(reply["Body"].read())

    def write(self, name: str, data: bytes) -> Stored:
        with explained(f"{self}/{name}"):
            reply = self._client.put_object(Bucket=self._bucket, Key=self._prefix + name, Body=data)
        return Stored(len(data), reply.get("ETag", "").strip('"'))

    def delete(self, name: str) -> None:
        with explained(f"{self}/{name}"), contextlib.suppress(self._client.exceptions.NoSuchKey):
            self._client.delete_object(Bucket=self._bucket, Key=self._prefix + name)

    @contextlib.contextmanager
    def lock(self) -> Iterator[Callable[[], None]]:
        name = LOCKS + secrets.token_hex(8)
        ended = threading.Event()
        renewer = threading.Thread(target=self._renew, args=(name, ended), daemon=True)
        self.write(name, LEASE)
        renewer.start()
        try:
            self._evict_expired(name)
            yield lambda: self._require_lease(name)
        finally:
            ended.set()
            renewer.join()
            with contextlib.suppress(BackupError):  # then it expires
                self.delete(name)

    def _evict_expired(self, own: str) -> None:
        """Delete the leases of writers that have died. Raises BackupError if one is alive."""
        leases = {each.name: each.modified for each in self._list(LOCKS) if each.name != LOCKS}
        if own not in leases:
            raise BackupError(
                f"{self}: the store does not list what was just written, so it cannot hold backups"
            )
        now = leases.pop(own)
        for name, renewed in leases.items():
            left_s = LEASE_S - (now - renewed).total_seconds()
            if left_s > 0:
                raise BackupError(
                    f"another backup is writing to {self}: wait until it has ended "
                    f"(if it was killed, its lock expires in {left_s:.0f} s)"
                )
            self.delete(name)

    def _renew(self, name: str, ended: threading.Event) -> None:
        while not ended.wait(RENEW_S):
            with contextlib.suppress(BackupError):  # `_require_lease` finds out whether it mattered
                if self.read(name) is not None:
                    self.write(name, LEASE)

    def _require_lease(self, name: str) -> None:
        if self.read(name) is None:
            raise BackupError(f"this backup stood still for too long, and another one has taken over {self}")
