"""What a node acquires before its event loop starts: logging, certificates, ports and the data directory.

All of it comes first, so that a node that cannot serve fails with one line and has changed nothing.
"""

import gc
import logging
import socket
from dataclasses import dataclass

from node.auth.oauth.keys import KeysError
from node.auth.oauth.tokens import TokenVerifier, make_tokens
from node.config.settings import Config, ConfigError
from node.net.sockets import listen
from node.net.tls.certificates import CertificateError
from node.net.tls.contexts import TlsContexts
from node.runtime.load_definitions import DefinitionsFile, read_definitions
from node.storage.data_directory import DataDirectory, claim
from node.system import logs
from node.system.file_descriptors import raise_limit
from node.system.log_buffer import LogBuffer, install_log_buffer
from node.system.memory import set_mmap_threshold

logger = logging.getLogger(__name__)


@dataclass(slots=True, frozen=True)
class Resources:
    directory: DataDirectory
    amqp: list[socket.socket]
    http: list[socket.socket]
    amqps: list[socket.socket]
    https: list[socket.socket]
    metrics: list[socket.socket]
    tls: TlsContexts
    tokens: TokenVerifier | None
    definitions: DefinitionsFile | None
    levels: logs.Levels
    lines: LogBuffer

    @property
    def imported_users(self) -> frozenset[str]:
        return self.definitions.users if self.definitions is not None else frozenset()


def claim_resources(config: Config) -> Resources:
    """Raises StartupError or ConfigError."""
    levels, lines = logs.configure(config.log_level, config.log_format, config.name), install_log_buffer()
    for note in config.notes:
        logger.warning("%s", note)
    set_mmap_threshold()
    raise_limit()
    definitions = read_definitions(config.definitions) if config.definitions is not None else None
    gc.disable()  # until `tune_gc`: restoring the checkpoints creates many objects and no garbage
    try:
        tls, tokens = TlsContexts(config), make_tokens(config)
    except (CertificateError, KeysError) as error:
        raise ConfigError(str(error)) from error
    amqp = listen(config.amqp, "amqp")
    http = listen(config.http, "http")
    amqps = listen(config.amqps, "amqps") if config.amqps else []
    https = listen(config.https, "https") if config.https else []
    metrics = listen(config.metrics, "metrics") if config.metrics else []
    if len(config.members) > 1 or not config.may_bootstrap:
        for probe in listen(config.cluster, "cluster"):
            probe.close()  # gRPC binds the port itself, but its errors are less clear
    return Resources(
        claim(config), amqp, http, amqps, https, metrics, tls, tokens, definitions, levels, lines
    )
