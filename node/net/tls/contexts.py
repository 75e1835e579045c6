"""The TLS contexts of a node, reloaded when their certificate files change.

A node without certificates does not load watched_files.py, because its library for X.509 is slow to import.
"""

import datetime as dt
import logging
import ssl
from collections.abc import Callable
from pathlib import Path

from cluster.transport.certificate import PeerCertificate
from node.config.settings import Config
from node.net.layer import ProtocolFactory
from node.net.tls.certificates import CertificateFiles
from node.net.tls.handshakes import HandshakePool
from node.net.tls.transport import TlsTransport
lazy from node.net.tls import watched_files
lazy from node.net.tls.watched_files import ClientFiles, PeerFiles, WatchedFiles

logger = logging.getLogger(__name__)

CONNECTION_MEMORY_BYTES = 40 << 10
"""What OpenSSL takes for a connection: more in the handshake, less afterwards."""


class TlsContexts:
    """Connections that begin after a change of the files get the new certificate. Open ones are not affected.

    Attributes:
        peer_certificate: the certificate for other nodes; None: the nodes speak without TLS.
        has_user: whether the cluster has a user of this name. The node sets it before it takes clients.

    Raises:
        CertificateError: the files cannot be used.
    """

    def __init__(self, config: Config) -> None:
        self.has_user: Callable[[str], bool] = lambda _name: False
        self._handshakes = HandshakePool()
        self._client_files: ClientFiles | None = None
        self._peer_files: PeerFiles | None = None
        self.peer_certificate: PeerCertificate | None = None
        self.configure_clients(config)
        certificate, key, ca = (
            config.cluster_certificate_file,
            config.cluster_key_file,
            config.cluster_ca_file,
        )
        if certificate is not None and key is not None and ca is not None:
            self._peer_files = watched_files.PeerFiles(CertificateFiles(certificate, key, ca))
            self.peer_certificate = self._peer_files.certificate
            # Alarms begin when the node has found its cluster, which it may never do with this certificate.
            if text := self.alarm():
                logger.error("%s", text)

    def configure_clients(self, config: Config) -> None:
        """Follow the settings `tls_*`. If it raises CertificateError, nothing has changed."""
        certificate, key = config.tls_certificate_file, config.tls_key_file
        if certificate is not None and key is not None:
            self._client_files = watched_files.ClientFiles(
                CertificateFiles(certificate, key, config.tls_ca_file), config
            )

    @property
    def _watched_files(self) -> list[WatchedFiles]:
        return [each for each in (self._client_files, self._peer_files) if each is not None]

    @property
    def _clients(self) -> ClientFiles:
        assert self._client_files is not None, "a port with TLS has a certificate"
        return self._client_files

    def _certified_user_of(self, session: ssl.SSLObject) -> str:
        return self._clients.certified_user(session, self.has_user)

    def wrap_for_clients(self, factory: ProtocolFactory) -> ProtocolFactory:
        """Wrap a protocol factory in TLS."""
        return lambda: TlsTransport(
            factory, self._clients.client_context, self._certified_user_of, self._handshakes
        )

    def wrap_for_http(self, factory: ProtocolFactory) -> ProtocolFactory:
        """As `wrap_for_clients`, but no client certificate is requested."""
        return lambda: TlsTransport(factory, self._clients.http_context, _no_certified_user, self._handshakes)

    def reload(self) -> None:
        """Load the certificates whose files have changed."""
        for watched in self._watched_files:
            watched.reload()

    def alarm(self) -> str | None:
        """The text of the certificate alarm; None if it is off."""
        texts = [watched.alarm() for watched in self._watched_files]
        return "; ".join(filter(None, texts)) or None

    def expiries(self) -> list[tuple[Path, dt.datetime]]:
        """The files of the certificates that are in use, and when the first one in each expires."""
        return [
            (path, certificate.not_valid_after_utc)
            for watched in self._watched_files
            for path, certificate in watched.certificates
        ]

    @property
    def held_bytes(self) -> int:
        """The memory of all connections with TLS, roughly."""
        return self._handshakes.connections * CONNECTION_MEMORY_BYTES

    def close(self) -> None:
        """Abort the handshakes in flight."""
        self._handshakes.close()


def _no_certified_user(_session: ssl.SSLObject) -> str:
    return ""
