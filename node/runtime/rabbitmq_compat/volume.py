"""Chooses the data directory in the image: /data, or a folder `warren` in the volume that was RabbitMQ's.

Data that exist always stay where they are. RabbitMQ's files are neither read nor changed.
"""

import os
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from node.config.settings import ENV_PREFIX, ConfigError
from node.runtime.rabbitmq_compat.sources import DATA_VARIABLES
from node.storage.data_directory import StartupError, has_data
from node.system.mounts import read_mounts

FOLDER = "warren"
RABBITMQ_HOME = "var/lib/rabbitmq"
MAKE_DATA_PROGRAM = "usr/local/libexec/warren-make-data"
"""deploy/docker/make-data.c"""


def choose_data_directory(root: Path, environment: Mapping[str, str]) -> tuple[Path, list[str]]:
    """The data directory, and lines for the log."""
    own, home = root / "data", root / RABBITMQ_HOME
    named = [Path(environment[name]) for name in DATA_VARIABLES if environment.get(name)]
    mounts = _writable_mounts(root)
    mounted = [
        mount
        for mount in sorted(mounts, reverse=True)  # a mount inside another one goes first
        if mount == home or home / "mnesia" in (mount, mount.parent)
    ]
    if mounted:  # a folder inside the volume may not exist yet, and could not be made there
        named = [path for path in named if path in mounts or not path.is_relative_to(home)]
    candidates = [path / FOLDER for path in (*named, *mounted)]
    used = [path for path in (own, *candidates, home / "mnesia" / FOLDER) if has_data(path)]
    data = (used or candidates or [own])[0]
    notes = []
    if data == own and candidates:
        notes.append(
            f"the data stay in {own}, where they are: the volume at {candidates[0].parent} is not used"
        )
    return data, notes


def check_rabbitmq_data(root: Path, environment: Mapping[str, str], *, may_start: bool) -> list[str]:
    """A line for the log if a RabbitMQ has left its data here. Raises ConfigError instead unless `may_start`."""
    named = [Path(environment[name]) for name in DATA_VARIABLES if environment.get(name)]
    for folder in (*named, root / RABBITMQ_HOME / "mnesia"):
        nodes = [folder / name for name in _names_in(folder) if "@" in name]
        if "msg_stores" in _names_in(folder) or any(map(_has_message_stores, nodes)):
            if not may_start:
                raise ConfigError(
                    f"{folder} holds data of RabbitMQ, and this node would start without its messages, queues and "
                    "users: go back to RabbitMQ's image, and move them to a new Warren with `warren migrate` "
                    f"(docs/migrating-from-rabbitmq.md); or set {ENV_PREFIX}IGNORE_RABBITMQ_DATA=true to begin afresh"
                )
            note = (
                f"{folder} holds data of RabbitMQ: its files are left alone, and its messages, queues and users "
                "are not read (docs/migrating-from-rabbitmq.md says how to move them)"
            )
            return [note]
    return []


def make_data_directory(data: Path, root: Path) -> None:
    """Get a folder in a mount that belongs to root or to RabbitMQ. Raises StartupError."""
    if not data.is_relative_to(root / RABBITMQ_HOME) or _is_owned_by_user(data):
        return
    below = data.parent.relative_to(root / RABBITMQ_HOME).parts
    has_failed = subprocess.run([root / MAKE_DATA_PROGRAM, *below], check=False).returncode != 0  # noqa: S603
    is_there = os.access(data.parent, os.F_OK)
    if (
        has_failed
        and is_there
        and not any(os.access(each, os.W_OK | os.X_OK) for each in (data, data.parent))
    ):
        user = os.geteuid()
        raise StartupError(
            f"user {user} may not write to the volume at {data.parent}, and this container may not change owners "
            f"(to allow it, on the host: chown {user} DIRECTORY, and chown -R {user} DIRECTORY/{FOLDER} if that exists)"
        )


def _writable_mounts(root: Path) -> Sequence[Path]:
    """Asks the kernel, because device numbers do not show a bind mount inside another one of the same disk."""
    paths = [each.point for each in read_mounts(root) if each.is_writable]
    return [path for path in paths if not os.path.isfile(path)]  # this raises no PermissionError


def _is_owned_by_user(data: Path) -> bool:
    try:
        return data.stat().st_uid == os.geteuid()
    except OSError:
        return False


def _has_message_stores(node_folder: Path) -> bool:
    """RabbitMQ makes them at its first start. A folder that may not be read is RabbitMQ's too."""
    is_closed = os.path.isdir(node_folder) and not os.access(node_folder, os.R_OK)
    return is_closed or "msg_stores" in _names_in(node_folder)


def _names_in(folder: Path) -> list[str]:
    try:
        return os.listdir(folder)
    except OSError:
        return []
