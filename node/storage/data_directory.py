"""Locks a node's data directory and checks its identity, or fails with one clear line.

The directory holds `warren.lock` (locked while a process uses it), `warren.pid` and `identity.json`, which names the
node and cluster that own the data. That file outlives the store: it proves that the node has been a member. A
directory that has an identity can be claimed on a full disk.
"""

import contextlib
import errno
import fcntl
import logging
import os
import stat
import time
from collections.abc import Callable
from dataclasses import asdict, dataclass, fields, replace
from pathlib import Path
from typing import Self

from cluster.roster import Formation
from node.config.settings import Config
from node.fatal_errors import StartupError as StartupError  # noqa: PLC0414 - part of this module
from node.fatal_errors import describe
from node.storage import checked_json, fsync
from node.storage.pid_file import PID_FILE, read_pid
from node.system.file_modes import make_private

logger = logging.getLogger(__name__)

FORMAT = 1
IDENTITY_FILE = "identity.json"
REMOTE_GUEST_MARKER = "warren.open-to-guest"
"""In the directory of a single node that has let guest in from other machines ever since its first start."""
STANDBY_COPY = "standby.copy"
NO_SPACE_ERRNOS = (errno.ENOSPC, errno.EDQUOT)
LOCK_ATTEMPTS_MAX = 200
LOCK_RETRY_S = 0.01


@dataclass(slots=True, frozen=True)
class DirectoryIdentity:
    """Whose data a directory holds.

    Args:
        nodes, shards, replicas: as at the cluster's bootstrap.
        first_name: of a node that was renamed. Its store keeps that name.
        cluster_id: random, from the bootstrap. Empty until the node has joined its cluster, and in files of older
            releases.
    """

    cluster_name: str
    name: str
    nodes: list[str]
    shards: int
    replicas: int
    format: int = FORMAT
    cluster_id: str = ""
    first_name: str = ""

    @property
    def store_name(self) -> str:
        return self.first_name or self.name

    @classmethod
    def of(cls, config: Config) -> Self:
        names = [peer.name for peer in config.members]
        return cls(config.cluster_name, config.name, names, config.shards, config.replicas)


@dataclass(slots=True, frozen=True)
class DirectoryHistory:
    """What the data directory knows about its node's past, apart from the store.

    Args:
        member_of: see `cluster.membership.bootstrap.choose_cluster`.
        advice: what an operator can do if no node has the data of that cluster.
        is_trusted: an operator wants the store to be used, even if other nodes remember a newer one.
    """

    member_of: str | None
    advice: str
    is_trusted: bool


class DataDirectory:
    """A data directory that this process owns. Get it from `claim`; close it after the store."""

    def __init__(self, path: Path, lock: int | None, identity: DirectoryIdentity) -> None:
        """`lock` is None if the supervisor of this process holds it."""
        self.path = path
        self.identity = identity
        self.lock = lock

    @property
    def has_identity(self) -> bool:
        """Whether a node has been a member of a cluster with this directory. A damaged file proves that, too."""
        return (self.path / IDENTITY_FILE).exists()

    def write_identity(self, cluster_id: str, formation: Formation) -> None:
        """From now on the directory belongs to this node of this cluster.

        Raises:
            StartupError: the write failed. If the disk is only full, an older file will do until the next start.
        """
        self.identity = replace(
            self.identity,
            cluster_id=cluster_id,
            nodes=list(formation.founders),
            shards=formation.shards,
            replicas=formation.replicas,
        )
        fields_set = {key: value for key, value in asdict(self.identity).items() if value != ""}
        try:
            write_file(self.path / IDENTITY_FILE, checked_json.encode(fields_set, indent=1))
        except OSError as error:
            if error.errno not in NO_SPACE_ERRNOS or not self.has_identity:
                raise StartupError(f"data directory {self.path}: {describe(error)}") from error

    def close(self) -> None:
        """Release the lock and remove the pid file."""
        if self.lock is not None:
            (self.path / PID_FILE).unlink(missing_ok=True)
            os.close(self.lock)


def claim(config: Config) -> DataDirectory:
    """Lock the data directory of `config`, make it if needed, and check whose it is.

    Raises:
        StartupError: in use, of another node or cluster, not writable, or the disk is full at the first start.
    """
    path = config.data
    lock = lock_directory(path)
    try:
        identity = _verify_identity(path, config)
        write_pid(path, is_needed=not (path / IDENTITY_FILE).exists())
        _warn_if_disk_too_small(path, config.disk_free_bytes_min)
    except OSError as error:
        os.close(lock)
        raise StartupError(f"data directory {path}: {describe(error)}") from error
    except StartupError:
        os.close(lock)
        raise
    return DataDirectory(path, lock, identity)


def open_claimed(config: Config) -> DataDirectory:
    """The directory that the supervisor of this process has claimed. Raises StartupError."""
    try:
        return DataDirectory(config.data, None, _verify_identity(config.data, config))
    except OSError as error:
        raise StartupError(f"data directory {config.data}: {describe(error)}") from error


def inspect_directory(config: Config) -> None:
    """Check whose the directory is, as `claim` does, but without a lock or a change. Raises StartupError."""
    try:
        _verify_identity(config.data, config)
        if not any(name.startswith(("store", IDENTITY_FILE)) for name in os.listdir(config.data)):
            refuse_unused_copy(config)
    except FileNotFoundError:
        pass  # a start makes it
    except PermissionError as error:  # the node may run as another user
        logger.warning("data directory %s is not checked: %s", config.data, describe(error))
    except OSError as error:
        raise StartupError(f"data directory {config.data}: {describe(error)}") from error


def refuse_unused_copy(config: Config) -> None:
    """For a node that has never been a member of a cluster. Raises StartupError."""
    if not config.standby_of and (config.data / STANDBY_COPY).exists():
        raise StartupError(
            f"data directory {config.data} has the copy of a standby, and this node would start empty beside it: "
            f"set standby_of again, and run `warren standby promote` to use the copy; or delete {STANDBY_COPY}"
        )


def write_pid(path: Path, *, is_needed: bool) -> None:
    """Write `warren.pid`. Unless it is needed, a full disk leaves the directory without one. Raises OSError."""
    try:
        write_file(path / PID_FILE, f"{os.getpid()}\n")
    except OSError as error:
        if is_needed or error.errno not in NO_SPACE_ERRNOS:
            raise
        (path / PID_FILE).unlink(missing_ok=True)  # it names a process that has ended


def is_node_file(name: str) -> bool:
    """Whether a node may have made this entry of its data directory."""
    return name.startswith(("warren.", "store", IDENTITY_FILE, STANDBY_COPY))


def lock_directory(path: Path, is_own: Callable[[str], bool] = is_node_file) -> int:
    """Make a directory if needed, close it to other accounts and lock it; returns the open lock.

    Raises:
        StartupError
    """
    try:
        fsync.make_directory(path)
        _close_to_others(path, is_own)
        lock = os.open(path / "warren.lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o640)
    except PermissionError as error:
        user = os.geteuid()
        raise StartupError(
            f"data directory {path}: user {user}, who runs this process, may not write there "
            f"(to allow it: chown {user} {path})"
        ) from error
    except OSError as error:
        raise StartupError(f"data directory {path}: {describe(error)}") from error
    for _ in range(LOCK_ATTEMPTS_MAX):
        with contextlib.suppress(BlockingIOError):
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return lock
        if is_running(path):
            break
        time.sleep(LOCK_RETRY_S)  # no owner: `is_running` in another process shares the lock for a moment
    os.close(lock)
    raise StartupError(f"data directory {path} is in use by process {read_pid(path) or 'unknown'}")


def _close_to_others(path: Path, is_own: Callable[[str], bool]) -> None:
    """Close Warren's entries, and the directory too unless it serves others, as /tmp or a mistyped path does.

    The root of a volume often has another owner, and then the entries alone keep others out.
    """
    names = os.listdir(path)
    if not path.stat().st_mode & stat.S_ISVTX and not _foreign_files(names, is_own):
        with contextlib.suppress(OSError):
            make_private(path)
    for name in filter(is_own, names):
        if (path / name).is_symlink() and name != "store":
            continue  # such as a link to the operator's settings
        try:
            make_private(path / name)
        except FileNotFoundError:
            continue  # the node that runs here has removed it
        except OSError as error:
            if path.stat().st_mode & stat.S_IXOTH:
                logger.warning(
                    "other accounts can read %s: %s (to close it: chmod o= %s)",
                    path / name,
                    describe(error),
                    path,
                )


def _foreign_files(names: list[str], is_own: Callable[[str], bool] = is_node_file) -> list[str]:
    return [name for name in sorted(names) if not (is_own(name) or name.startswith(("lost+found", ".")))]


def _warn_if_disk_too_small(path: Path, free_bytes_min: int) -> None:
    """Warn of a minimum of free space that the disk can never have. Consumers can still empty the queues."""
    disk = os.statvfs(path)
    size_bytes = disk.f_blocks * disk.f_frsize
    if free_bytes_min > size_bytes:
        logger.warning(
            "disk_free_bytes_min is %d MiB, but the entire disk of %s has %d MiB: "
            "set it lower, otherwise publishers wait for ever",
            free_bytes_min >> 20,
            path,
            size_bytes >> 20,
        )


def _verify_identity(path: Path, config: Config) -> DirectoryIdentity:
    """The stored identity under the configured name, or the configured identity if none is stored.

    A rename must be asked for: otherwise it could not be told from a volume that is mounted at the wrong node.
    """
    stored = _stored_identity(path)
    if stored is None:
        has_store = (path / "store").exists() and (path / IDENTITY_FILE).exists()
        return replace(DirectoryIdentity.of(config), first_name=config.former_name if has_store else "")
    if stored.cluster_name != config.cluster_name or stored.name not in (config.name, config.former_name):
        rename = f"; to rename the node, set former_name to {stored.name}"
        raise StartupError(
            f"data directory {path} belongs to node {stored.name!r} of cluster {stored.cluster_name!r}, "
            f"not to node {config.name!r} of cluster {config.cluster_name!r}: correct the setting data, name "
            f"or cluster_name{rename if stored.cluster_name == config.cluster_name else ''}"
        )
    if stored.name == config.name:
        return stored
    return replace(stored, name=config.name, first_name=stored.store_name)


def _stored_identity(path: Path) -> DirectoryIdentity | None:
    """None if the directory is new, or if the file is damaged: the store has the identity too."""
    file = path / IDENTITY_FILE
    if file.exists():
        with contextlib.suppress(ValueError, TypeError, KeyError):
            return _read_identity(file)
    if foreign_files := _foreign_files(os.listdir(path)):
        raise StartupError(
            f"data directory {path} holds other files ({foreign_files[0]}): choose an empty directory"
        )
    return None


def _read_identity(file: Path) -> DirectoryIdentity:
    """Read an identity. A later release may add fields within a format."""
    stored = checked_json.decode(file.read_bytes())
    if stored["format"] != FORMAT:
        raise StartupError(
            f"{file} has format {stored['format']}, this program knows {FORMAT}: run the release that wrote it"
        )
    return DirectoryIdentity(
        **{each.name: stored[each.name] for each in fields(DirectoryIdentity) if each.name in stored}
    )


def has_data(path: Path) -> bool:
    """Whether a node has used a directory. One that exists and may not be read counts as used."""
    try:
        return any(name.startswith(("store", IDENTITY_FILE, STANDBY_COPY)) for name in os.listdir(path))
    except PermissionError:
        return os.access(path, os.F_OK)
    except OSError:
        return False


def stored_cluster_id(path: Path) -> str:
    """Identity of the cluster to which a data directory belongs; empty if it is not recorded."""
    with contextlib.suppress(OSError, ValueError, TypeError, KeyError):
        return _read_identity(path / IDENTITY_FILE).cluster_id
    return ""


def stored_name(path: Path) -> str:
    """The name of the member to which a data directory belongs; empty if it is not recorded."""
    with contextlib.suppress(OSError, ValueError, TypeError, KeyError):
        return _read_identity(path / IDENTITY_FILE).name
    return ""


def is_running(path: Path) -> bool:
    """Whether a process holds the lock of the data directory."""
    try:
        lock = os.open(path / "warren.lock", os.O_RDWR | os.O_CLOEXEC)
    except OSError:
        return False
    try:
        fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    finally:
        os.close(lock)
    return False


def write_file(file: Path, text: str, *, mode: int = 0o666) -> None:
    """Replace a small file by `text`, atomically and durably.

    A file that has this text already is left alone, so that this needs no free space.

    `mode` is reduced by the umask.
    """
    if not file.is_file() or file.read_bytes() != text.encode():
        fsync.write(file, text.encode(), mode=mode)
