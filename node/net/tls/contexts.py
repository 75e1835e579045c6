"""The TLS contexts of a node, reloaded when their certificate files change."""

import datetime as dt
import logging
import ssl
from collections.abc import Callable
from functools import partial
from pathlib import Path

from cluster.transport.certificate import PeerCertificate
from node.config.settings import Config
from node.net.layer import ProtocolFactory
from node.net.tls.certificates import (
    CertificateError,
    CertificateFiles,
    TlsPolicy,
    expiry_warning,
    find_first_to_expire,
    make_context,
    read_files,
)
from node.net.tls.handshakes import HandshakePool
from node.net.tls.peer_check import find_faults
from node.net.tls.transport import TlsTransport
from node.net.tls.user_names import NameRule, certified_user

logger = logging.getLogger(__name__)

CONNECTION_MEMORY_BYTES = 40 << 10
"""What OpenSSL takes for a connection: more in the handshake, less afterwards."""


class _WatchedFiles:
    """Calls `install` at the start and whenever the files change. It raises CertificateError if they are unusable.

    Attributes:
        certificates: that expire first, with their files.
    """

    def __init__(self, files: CertificateFiles, install: Callable[[CertificateFiles], None]) -> None:
        self._files = files
        self._install = install
        self._error: str | None = None
        self._stamp = files.stamp()
        self._load()

    def _load(self) -> None:
        self._install(self._files)
        self.certificates = find_first_to_expire(self._files)

    def reload(self) -> None:
        stamp = self._files.stamp()
        if stamp == self._stamp:
            return
        self._stamp = stamp
        try:
            self._load()
        except CertificateError as error:
            # Perhaps only one of two files is there yet. The next reload sees the other one.
            self._error = f"{error}; the node goes on with the old certificate"
        else:
            self._error = None
            logger.info("new connections get the new certificate %s", self._files.certificate)

    def alarm(self) -> str | None:
        if self._error is not None:
            return self._error
        now = dt.datetime.now(dt.UTC)
        texts = [f"{path} {text}" for path, each in self.certificates if (text := expiry_warning(each, now))]
        return "; ".join(texts) or None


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
        self._watched_files: list[_WatchedFiles] = []
        self.peer_certificate: PeerCertificate | None = None
        self._peer_certificate_error: str | None = None
        self._client_port_files: _WatchedFiles | None = None
        self.configure_clients(config)
        certificate, key, ca = (
            config.cluster_certificate_file,
            config.cluster_key_file,
            config.cluster_ca_file,
        )
        if certificate is not None and key is not None and ca is not None:
            self._watched_files.append(
                _WatchedFiles(CertificateFiles(certificate, key, ca), self._install_for_peers)
            )
            # Alarms begin when the node has found its cluster, which it may never do with this certificate.
            if text := self.alarm():
                logger.error("%s", text)

    def configure_clients(self, config: Config) -> None:
        """Follow the settings `tls_*`. If it raises CertificateError, nothing has changed."""
        certificate, key = config.tls_certificate_file, config.tls_key_file
        if certificate is not None and key is not None:
            files = CertificateFiles(certificate, key, config.tls_ca_file)
            watched = _WatchedFiles(files, partial(self._install_for_clients, config))
            self._watched_files = [
                watched,
                *(each for each in self._watched_files if each is not self._client_port_files),
            ]
            self._client_port_files = watched
        self._user_name_rule = NameRule(
            config.tls_login_from, config.tls_login_san_type, config.tls_login_san_index
        )

    def _install_for_clients(self, config: Config, files: CertificateFiles) -> None:
        suites = TlsPolicy(config.tls_version_min, config.tls_ciphers)
        clients = make_context(files, suites, is_required=config.tls_client_certificate == "required")
        # A browser would ask its user for a certificate.
        http = make_context(CertificateFiles(files.certificate, files.key), suites)
        self._client_port_context, self._http_context = clients, http

    def _install_for_peers(self, files: CertificateFiles) -> None:
        make_context(files)  # only to validate them: gRPC's errors are less clear
        contents = read_files(files)
        faults = find_faults(contents[0], contents[2])
        fault = (
            f"gRPC cannot use {files.certificate} between the nodes: {'; '.join(faults)}" if faults else None
        )
        if fault and self.peer_certificate is not None and not self._peer_certificate_error:
            raise CertificateError(fault)
        # At the start there is no better one, and a node that is alone works with it.
        self._peer_certificate_error = fault
        if self.peer_certificate is None:
            self.peer_certificate = PeerCertificate(*contents)
        else:
            self.peer_certificate.replace(*contents)

    def _certified_user_of(self, session: ssl.SSLObject) -> str:
        return certified_user(session, self._user_name_rule, self.has_user)

    def wrap_for_clients(self, factory: ProtocolFactory) -> ProtocolFactory:
        """Wrap a protocol factory in TLS."""
        return lambda: TlsTransport(
            factory, self._client_port_context, self._certified_user_of, self._handshakes
        )

    def wrap_for_http(self, factory: ProtocolFactory) -> ProtocolFactory:
        """As `wrap_for_clients`, but no client certificate is requested."""
        return lambda: TlsTransport(factory, self._http_context, _no_certified_user, self._handshakes)

    def reload(self) -> None:
        """Load the certificates whose files have changed."""
        for watched in self._watched_files:
            watched.reload()

    def alarm(self) -> str | None:
        """The text of the certificate alarm; None if it is off."""
        texts = [self._peer_certificate_error, *[watched.alarm() for watched in self._watched_files]]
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
