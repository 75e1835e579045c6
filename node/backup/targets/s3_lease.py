"""The writer's lock in S3.

It is a lease, and needs no conditional write, which not every store has. A writer creates an object of its own below
`locks/`, lists them, and withdraws if another one is fresh. Of two that start at once, at least one sees the other.
Ages are taken from the store's clock.

A retention policy of GCS or R2 lets no object be replaced or deleted. There each renewal is a new object, and a lease
ends only by its age.
"""

import contextlib
import secrets
import threading
import time
from dataclasses import replace

from node.backup.errors import BackupError, ObjectLocked
from node.backup.targets.s3_objects import ListedObject, Objects

LOCKS_PREFIX = "locks/"
RENEW_S = 10.0
LEASE_S = 6 * RENEW_S


class Lease:
    """A context manager. Raises BackupError if another writer is alive."""

    def __init__(self, objects: Objects) -> None:
        self._objects = objects
        self._own_key = self._name = LOCKS_PREFIX + secrets.token_hex(8)
        self._renewals = 0
        self._renewed_at = time.monotonic()
        self._is_lost = False
        self._renew_lock = threading.Lock()
        self._ended = threading.Event()
        self._renewer = threading.Thread(target=self._renew_until_ended, daemon=True)

    def __enter__(self) -> Lease:
        self._write(self._objects)
        try:
            self._evict_expired()
        except BaseException:
            self._release()
            raise
        self._renewer.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ended.set()
        self._renewer.join()
        self._release()

    def stop_waiting(self) -> None:
        self._objects = self._with_few_retries()

    def require(self) -> None:
        """Raises BackupError if another writer has taken over."""
        with self._renew_lock:
            self._require_held(self._objects)

    def keep(self) -> None:
        """Make sure that the lease outlasts the next request. It costs nothing unless renewals have failed."""
        if not self._is_fresh():
            with self._renew_lock:
                if not self._is_fresh():
                    self._renew(self._objects)

    def _is_fresh(self) -> bool:
        return not self._is_lost and time.monotonic() - self._renewed_at < LEASE_S / 2

    def _renew_until_ended(self) -> None:
        while not self._ended.wait(RENEW_S):
            with self._renew_lock, contextlib.suppress(BackupError):  # `keep` finds out whether it mattered
                self._renew(self._with_few_retries())

    def _renew(self, objects: Objects) -> None:
        self._require_held(objects)
        self._write(objects)
        if time.monotonic() - self._renewed_at >= LEASE_S:  # another writer may have begun in this moment
            self._is_lost = any(left_s > 0 for _, left_s in self._other_leases(objects))
            self._require_held(objects)
        self._renewed_at = time.monotonic()

    def _require_held(self, objects: Objects) -> None:
        self._is_lost = self._is_lost or objects.read(self._name) is None
        if self._is_lost:
            raise BackupError(
                f"this backup stood still for too long, and another one has taken over {objects}"
            )

    def _write(self, objects: Objects) -> None:
        """Each text is new, so that a refused write cannot pass for one that was repeated."""
        self._renewals += 1
        text = b"A backup is writing here (%d).\n" % self._renewals
        try:
            objects.write(self._name, text)
        except ObjectLocked:
            name = f"{self._own_key}-{self._renewals}"
            objects.write(name, text)
            self._name = name

    def _evict_expired(self) -> None:
        """Delete the leases of writers that have died."""
        others = self._other_leases(self._objects)
        if others and (left_s := others[-1][1]) > 0:
            raise BackupError(
                f"another backup is writing to {self._objects}: wait until it has ended "
                f"(if it was killed, its lock expires in {left_s:.0f} s)"
            )
        with contextlib.suppress(ObjectLocked):  # then the younger ones are retained too
            for lease, _ in others:
                self._objects.delete(lease.name)

    def _other_leases(self, objects: Objects) -> list[tuple[ListedObject, float]]:
        """The leases of other writers, oldest first, and the seconds that each has left."""
        leases = sorted(objects.list(LOCKS_PREFIX), key=lambda each: each.modified)
        now = next((each.modified for each in leases if each.name == self._name), None)
        if now is None:
            raise BackupError(
                f"{objects}: the store does not list what was just written, so it cannot hold backups"
            )
        others = (
            each for each in leases if each.name != LOCKS_PREFIX and not each.name.startswith(self._own_key)
        )
        return [(each, LEASE_S - (now - each.modified).total_seconds()) for each in others]

    def _release(self) -> None:
        with contextlib.suppress(BackupError):  # then it expires
            self._with_few_retries().delete(self._name)

    def _with_few_retries(self) -> Objects:
        return replace(self._objects, retries=self._objects.retries.for_cleanup())
