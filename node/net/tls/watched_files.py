"""The certificate files for clients and for peers, which are installed again whenever they change."""

import datetime as dt
import logging
import ssl
from abc import ABC, abstractmethod
from collections.abc import Callable

from cluster.transport.certificate import PeerCertificate
from node.config.settings import Config
from node.net.tls.certificates import CertificateError, CertificateFiles, TlsPolicy, make_context, read_files
from node.net.tls.parsing import expiry_warning, find_first_to_expire
from node.net.tls.peer_check import find_faults
from node.net.tls.user_names import NameRule, certified_user

logger = logging.getLogger(__name__)


class WatchedFiles(ABC):
    """Installs the files at the start and whenever they change. At the start, it raises CertificateError.

    Attributes:
        certificates: that expire first, with their files.
    """

    def __init__(self, files: CertificateFiles) -> None:
        self._files = files
        self._error: str | None = None
        self._stamp = files.stamp()
        self._load()

    @abstractmethod
    def _install(self, files: CertificateFiles) -> None:
        """If it raises CertificateError, nothing has changed."""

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


class ClientFiles(WatchedFiles):
    """Follows the settings `tls_*`."""

    def __init__(self, files: CertificateFiles, config: Config) -> None:
        self._suites = TlsPolicy(config.tls_version_min, config.tls_ciphers)
        self._is_required = config.tls_client_certificate == "required"
        self._name_rule = NameRule(
            config.tls_login_from, config.tls_login_san_type, config.tls_login_san_index
        )
        super().__init__(files)

    def _install(self, files: CertificateFiles) -> None:
        clients = make_context(files, self._suites, is_required=self._is_required)
        # A browser would ask its user for a certificate.
        http = make_context(CertificateFiles(files.certificate, files.key), self._suites)
        self.client_context, self.http_context = clients, http

    def certified_user(self, session: ssl.SSLObject, has_user: Callable[[str], bool]) -> str:
        return certified_user(session, self._name_rule, has_user)


class PeerFiles(WatchedFiles):
    """`fault` says why gRPC cannot use `certificate`."""

    def __init__(self, files: CertificateFiles) -> None:
        self.certificate: PeerCertificate | None = None
        self.fault: str | None = None
        super().__init__(files)

    def _install(self, files: CertificateFiles) -> None:
        make_context(files)  # only to validate them: gRPC's errors are less clear
        contents = read_files(files)
        faults = find_faults(contents[0], contents[2])
        fault = (
            f"gRPC cannot use {files.certificate} between the nodes: {'; '.join(faults)}" if faults else None
        )
        if fault and self.certificate is not None and not self.fault:
            raise CertificateError(fault)
        # At the start there is no better one, and a node that is alone works with it.
        self.fault = fault
        if self.certificate is None:
            self.certificate = PeerCertificate(*contents)
        else:
            self.certificate.replace(*contents)

    def alarm(self) -> str | None:
        return "; ".join(filter(None, (self.fault, super().alarm()))) or None
