"""What a node in the image leaves for the programs around it: its addresses, and the log lines that they wait for."""

import contextlib
import logging
import os
from collections.abc import Sequence
from pathlib import Path

from node.auth.local_login import LocalLogin
from node.config.settings import Config, ConfigError
from node.config.textfile import TextError, read_text
from node.runtime.protocols import all_listeners
from node.runtime.rabbitmq_compat.conf_keys import ConfEntry
from node.system.file_modes import make_public
from node.system.local_secret import addresses_file, renew_secret

logger = logging.getLogger(__name__)

RUNTIME_DIRECTORY = "dev/shm"
"""The one folder that every user can write, also in a container with a read-only file system."""


def is_image() -> bool:
    """Whether this process runs in Warren's container image."""
    return bool(os.environ.get("WARREN_IN_IMAGE"))


def publish_addresses(config: Config, root: Path = Path("/")) -> None:
    """Write where the node listens, for the health checks (deploy/docker/ask.sh), and the secret of the tools."""
    if is_image():
        try:
            renew_secret(config.data)
        except OSError as error:
            logger.warning("rabbitmqctl needs WARREN_URL, because its secret was not written: %s", error)
        write_addresses(config, root)


def write_addresses(config: Config, root: Path = Path("/")) -> None:
    with contextlib.suppress(OSError):
        named = " ".join(f"{setting}={address}" for setting, address in all_listeners(config))
        _replace(addresses_file(root), f"{config.http[0]} {named}\n{config.data.absolute()}\n")


def local_login(config: Config, node_data: Path | None) -> LocalLogin | None:
    """`node_data` is the directory of the whole node, if this is one of several processes."""
    return LocalLogin(node_data or config.data, config.http.host) if is_image() else None


def log_startup_complete(config: Config) -> None:
    """Write the lines of RabbitMQ's log that Testcontainers and many scripts wait for."""
    if is_image():
        for address in config.amqps or ():
            host = "[::]" if address.is_wildcard else address.host
            logger.info("started TLS (SSL) listener on %s:%d", host, address.port)
        logger.info("Server startup complete")


def join_signing_keys(files: Sequence[ConfEntry], folder: Path) -> Path:
    """One file with all public keys for tokens, which is made in `folder` if need be. Raises ConfigError."""
    if len(files) == 1:
        return Path(files[0].value)
    joined = folder / "warren-signing-keys.pem"
    try:
        _replace(joined, "\n".join(read_text(Path(entry.value)) for entry in files))
    except (TextError, OSError) as error:
        raise ConfigError(f"{files[0].source}: auth_oauth2.signing_keys: {error}") from None
    return joined


def _replace(file: Path, text: str) -> None:
    """Others read it meanwhile, and must never find it empty."""
    draft = file.with_name(f"{file.name}.{os.getpid()}")
    draft.write_text(text)
    make_public(draft)  # a health check may run as any user
    draft.replace(file)
