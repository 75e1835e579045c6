"""What a node acquires before its event loop starts: logging, certificates, ports and the data directory.

All of it comes first, so that a node that cannot serve fails with one line and has changed nothing.
"""

import logging
import socket
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from cluster.roster import node_name_of
from node.auth.backend_chain import BackendChain, make_chain
from node.auth.oauth.setup import make_token_verifier
from node.config.settings import Config, ConfigError
from node.net.sockets import listen
from node.net.tls.certificates import CertificateError
from node.net.tls.contexts import TlsContexts
from node.runtime.client_ports import BoundPorts, bind_ports
from node.runtime.load_definitions import DefinitionsFile, read_definitions
from node.runtime.processes.siblings import Siblings
from node.storage.data_directory import DataDirectory, claim, open_claimed
from node.storage.site_record import finish_leaving
from node.system import logs
from node.system.allocators import set_stack_size, tune_malloc
from node.system.file_descriptors import raise_limit
from node.system.log_buffer import LogBuffer, install_log_buffer

if TYPE_CHECKING:
    from node.auth.oauth.tokens import TokenVerifier

logger = logging.getLogger(__name__)


class Inputs(NamedTuple):
    definitions: DefinitionsFile | None
    tls: TlsContexts
    tokens: TokenVerifier | None
    chain: BackendChain | None


@dataclass(slots=True, frozen=True)
class Resources:
    directory: DataDirectory
    clients: BoundPorts
    http: list[socket.socket]
    https: list[socket.socket]
    metrics: list[socket.socket]
    metrics_tls: list[socket.socket]
    tls: TlsContexts
    tokens: TokenVerifier | None
    chain: BackendChain | None
    definitions: DefinitionsFile | None
    levels: logs.Levels
    lines: LogBuffer

    @property
    def imported_users(self) -> frozenset[str]:
        return self.definitions.users if self.definitions is not None else frozenset()


def claim_resources(config: Config, siblings: Siblings) -> Resources:
    """A supervised process binds the ports for clients later, and only the first one has those for HTTP.

    Raises:
        StartupError, ConfigError
    """
    tune_malloc()
    is_first, is_supervised = siblings.is_first, siblings.is_supervised
    process = config.name if is_supervised else ""
    levels = logs.configure(config.log_level, config.log_format, node_name_of(config.name), process)
    lines = install_log_buffer()
    for note in config.notes if is_first else ():
        logs.warn_always(logger, note)
    set_stack_size()
    raise_limit()
    definitions, tls, tokens, chain = read_inputs(config)
    clients = bind_ports(config) if not is_supervised else {}
    http = listen(config.http, "http") if is_first else []
    https = listen(config.https, "https") if config.https and is_first else []
    metrics = listen(config.metrics, "metrics") if config.metrics and is_first else []
    metrics_tls = listen(config.metrics_tls, "metrics_tls") if config.metrics_tls and is_first else []
    if len(config.members) > 1 or not config.may_bootstrap:
        for probe in listen(config.cluster, "cluster"):
            probe.close()  # gRPC binds the port itself, but its errors are less clear
    if not is_supervised:
        finish_leaving(config.data)
    directory = open_claimed(config) if is_supervised and is_first else claim(config)
    return Resources(
        directory, clients, http, https, metrics, metrics_tls, tls, tokens, chain, definitions, levels, lines
    )


def read_inputs(config: Config) -> Inputs:
    """Read the files that the settings name, for a start and for `warren serve --check`. Raises ConfigError."""
    definitions = read_definitions(config.definitions) if config.definitions is not None else None
    try:
        tls = TlsContexts(config)
    except CertificateError as error:
        raise ConfigError(str(error)) from error
    return Inputs(definitions, tls, make_token_verifier(config), make_chain(config))
