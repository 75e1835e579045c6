"""What can go wrong with a node's data. Each error is one line that names the place."""

import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import lmdb

from cluster.interfaces import DamagedRow, StoreDamage
from node.storage.allocation import UNRESERVED_BYTES, available_bytes

LMDB_CORRUPTION_ERRORS = (lmdb.CorruptedError, lmdb.InvalidError, lmdb.PageNotFoundError)
"""LMDB raises these if a page has changed."""
_REFUSALS = (errno.EIO, errno.EFBIG, errno.EROFS, errno.EACCES, errno.EPERM, errno.ENOMEM, errno.EMFILE)
"""Errors of the system that LMDB passes on."""


class StoreError(Exception):
    """The data directory cannot serve this node: in use, of another node or format, or not writable."""


class UnknownVersion(StoreError):
    """A file is of a version that this program cannot read. The data may well be intact, and are left alone."""


class DiskFull(StoreError):
    """The disk, a quota or LMDB's map has no space for a write. What was durable before is unharmed."""


class SuspectStore(StoreError, StoreDamage):
    """Only a check of the whole store can tell what has happened. Whoever meets this must pass it on to the node."""


class UnexplainedError(SuspectStore):
    """Neither the system nor a check has named a cause. Damage can cause any error."""


class DamagedStore(StoreError, StoreDamage):
    """The store may lack something that it acknowledged, or cannot be read.

    It must not vote as if it were intact: `quarantine` moves it out of the way, and the other nodes have what it held.
    """


class OutdatedStore(DamagedStore):
    """A peer remembers more of the store than it holds. No checksum shows that."""


class CorruptPage(DamagedStore, SuspectStore):
    """LMDB has refused a page, and does not say which. It may be a single bit, which a check corrects."""


class ConfinedDamage(DamagedStore):
    """Damage whose extent the checksums may show. The rest of the store is then used again (rebuild.py)."""


class ReadError(ConfinedDamage):
    """The disk has refused a read. The data may well be intact."""


class CorruptRow(ConfinedDamage, DamagedRow):
    """A stored row does not match its checksum.

    If it is the row of a committed entry, this node gets the entry back from another member. If any other row is
    damaged, the group must stop on this node, and not vote.

    Args:
        index: log index of the entry. None: it is a row of the snapshot.
    """

    def __init__(self, group: int, index: int | None, what: str) -> None:
        where = f"group {group}" if index is None else f"group {group} index {index}"
        super().__init__(f"corrupt {what} in {where}: the row is missing, or its checksum is wrong")
        self.group = group
        self.index = index


def damaged(path: Path, what: str, kind: type[DamagedStore] = DamagedStore) -> DamagedStore:
    return kind(f"data directory {path} is damaged: {what}")


def unreadable(file: Path, error: OSError) -> DamagedStore:
    return damaged(
        file.parent, f"{file.name} cannot be read ({error.strerror}), so check the disk", ReadError
    )


def unknown_version(path: Path, what: str) -> UnknownVersion:
    return UnknownVersion(f"data directory {path} has {what}: run the release of Warren that wrote it")


def lacks_space(error: Exception) -> bool:
    """Whether a write failed only for lack of space."""
    # py-lmdb keeps no error number, only its text.
    texts = (os.strerror(errno.ENOSPC), os.strerror(errno.EDQUOT))
    is_named = isinstance(error, OSError | lmdb.Error) and any(text in str(error) for text in texts)
    return is_named or isinstance(error, lmdb.MapFullError | lmdb.DiskError | DiskFull)


def lmdb_lacks_space(error: Exception, path: Path) -> bool:
    """LMDB also reports a write that has fitted only in part as EIO (mdb.c: mdb_page_flush).

    To mistake a real EIO on a full disk does no harm: the transaction has failed, and a retry writes its pages anew.
    """
    if isinstance(error, lmdb.Error) and os.strerror(errno.EIO) in str(error):
        with suppress(OSError):
            return available_bytes(path) < UNRESERVED_BYTES
    return lacks_space(error)


def as_store_error(error: Exception, path: Path) -> StoreError:
    """Convert any error of a read or write into a `StoreError` of one line."""
    if isinstance(error, StoreError):
        return error
    if isinstance(error, LMDB_CORRUPTION_ERRORS):
        return damaged(path, str(error), CorruptPage)
    failure: StoreError
    if isinstance(error, lmdb.VersionMismatchError):
        failure = unknown_version(path, f"files of another version of LMDB ({error})")
    elif isinstance(error, lmdb.MapFullError):
        failure = DiskFull(f"data directory {path} has reached store_size_bytes_max: {error}")
    elif lmdb_lacks_space(error, path):
        failure = DiskFull(f"disk of data directory {path} is full (ENOSPC): {error}")
    elif isinstance(error, OSError | MemoryError) or any(
        os.strerror(each) in str(error) for each in _REFUSALS
    ):
        failure = StoreError(f"data directory {path} could not be written: {type(error).__name__}: {error}")
    else:
        failure = UnexplainedError(f"the store in {path} has failed with {type(error).__name__}: {error}")
    failure.__cause__ = error
    return failure


@contextmanager
def converting_lmdb_errors(path: Path) -> Iterator[None]:
    """No error of LMDB may leave `node.storage` as it is: nobody would check the store for it."""
    try:
        yield
    except lmdb.Error as error:
        raise as_store_error(error, path) from error
