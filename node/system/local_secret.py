"""The secret by which the commands in a node's container log in, as RabbitMQ's do by the Erlang cookie.

It lies in the data directory, is new at each start, and only the node's user and root can read it. They can read the
store as well, so it gives nobody more than they have.
"""

import contextlib
import os
from pathlib import Path
from typing import Final, NamedTuple
lazy import secrets  # the commands only read

USER: Final = "warren-cli"
FILE: Final = "warren.local-secret"
SIZE_BYTES: Final = 32


def addresses_file(root: Path = Path("/")) -> Path:
    """Where a node in the image names its addresses and, in a second line, its data directory."""
    return Path(os.environ.get("ADDRESSES_FILE") or root / "dev/shm/warren-addresses")


class LocalNode(NamedTuple):
    where: str
    data: Path
    owner: int


def local_node() -> LocalNode | None:
    """The node that has last started in this container."""
    try:
        addresses, data = addresses_file().read_text().splitlines()
        host, _, port = addresses.split()[0].rpartition(":")
        host = {"0.0.0.0": "127.0.0.1", "[::]": "[::1]"}.get(host, host)  # noqa: S104
        return LocalNode(f"http://{host}:{port}", Path(data), addresses_file().stat().st_uid)
    except OSError, ValueError, IndexError:
        return None


def tool_socket(process: int | str) -> Path:
    """Where a process of a node in the image takes the requests of `rabbitmq-plugins` and `rabbitmq-upgrade`."""
    return Path(f"{addresses_file()}-{process}.sock")


def renew_secret(data: Path) -> None:
    """Raises OSError."""
    (data / FILE).unlink(missing_ok=True)
    with open(os.open(data / FILE, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        file.write(secrets.token_hex(SIZE_BYTES).encode())


def read_secret(data: Path, owner: int) -> str | None:
    """None unless the file is whole, belongs to `owner`, and is closed to all others."""
    flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK
    with contextlib.suppress(OSError, ValueError), open(os.open(data / FILE, flags), "rb") as file:
        state = os.fstat(file.fileno())
        if state.st_uid == owner and not state.st_mode & 0o077 and state.st_size == 2 * SIZE_BYTES:
            return file.read().decode("ascii")
    return None
