"""Loads a node's certificate files into an SSL context, and detects their changes."""

import ssl
from dataclasses import dataclass
from pathlib import Path

from node.config.pem import as_memory_file, read_pem
from node.config.textfile import TextError


class CertificateError(Exception):
    """The files cannot be used; one line that names the file and the reason."""


@dataclass(slots=True, frozen=True)
class CertificateFiles:
    """PEM files: a certificate with its intermediate CAs, and its unencrypted key.

    `ca` verifies client certificates; without it, none are requested.
    """

    certificate: Path
    key: Path
    ca: Path | None = None

    def stamp(self) -> tuple[tuple[int, int, int], ...]:
        """Changes whenever a file is modified, replaced or removed."""
        stamps = []
        for path in (self.certificate, self.key, self.ca):
            if path is not None:
                try:
                    status = path.stat()
                except OSError:
                    stamps.append((0, 0, 0))
                else:
                    stamps.append((status.st_mtime_ns, status.st_ino, status.st_size))
        return tuple(stamps)


@dataclass(slots=True, frozen=True)
class TlsPolicy:
    """What a client may negotiate. `ciphers` are those of TLS 1.2: Python cannot choose those of 1.3."""

    version_min: str = "1.2"
    ciphers: str = ""


DEFAULT_TLS_POLICY = TlsPolicy()


def make_context(
    files: CertificateFiles, suites: TlsPolicy = DEFAULT_TLS_POLICY, *, is_required: bool = False
) -> ssl.SSLContext:
    """The server context: TLS 1.2 or 1.3, and no renegotiation.

    Args:
        files: if they have a CA, client certificates are requested.
        is_required: callers without a certificate are refused.

    Raises:
        CertificateError: a file is missing or is invalid.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = (
        ssl.TLSVersion.TLSv1_3 if suites.version_min == "1.3" else ssl.TLSVersion.TLSv1_2
    )
    if suites.ciphers:
        try:
            context.set_ciphers(suites.ciphers)
        except ssl.SSLError, ValueError:
            raise CertificateError(
                "tls_ciphers: names no cipher suite of TLS 1.2: see `openssl ciphers`"
            ) from None
    context.options |= ssl.OP_NO_RENEGOTIATION | ssl.OP_CIPHER_SERVER_PREFERENCE
    context.num_tickets = 1  # each costs time and memory, and a client gets a new one whenever it resumes
    certificate, key, ca = read_files(files)
    try:
        with as_memory_file(certificate) as certificate_path, as_memory_file(key) as key_path:
            # Without a password given, OpenSSL would ask for one at the terminal.
            context.load_cert_chain(certificate_path, key_path, password="")
    except (OSError, ValueError) as error:
        reason = "the key belongs to another certificate" if _is_key_mismatch(error) else _reason(error)
        raise CertificateError(f"cannot use {files.certificate} with the key {files.key}: {reason}") from None
    if files.ca is not None:
        try:
            with as_memory_file(ca) as ca_path:
                context.load_verify_locations(ca_path)
        except OSError as error:
            raise CertificateError(f"cannot use {files.ca}: {_reason(error)}") from None
        context.verify_mode = ssl.CERT_REQUIRED if is_required else ssl.CERT_OPTIONAL
    return context


def read_file(path: Path) -> bytes:
    try:
        return read_pem(path)
    except TextError as error:
        raise CertificateError(str(error)) from None


def _is_key_mismatch(error: Exception) -> bool:
    return isinstance(error, ssl.SSLError) and error.reason == "KEY_VALUES_MISMATCH"


def _reason(error: Exception) -> str:
    reason = error.reason if isinstance(error, ssl.SSLError) else None
    return (reason or "it is not in PEM, or needs a password").replace("_", " ").lower()


def read_files(files: CertificateFiles) -> tuple[bytes, bytes, bytes]:
    """The contents of certificate, key and CA. Raises CertificateError."""
    return read_file(files.certificate), read_file(files.key), read_file(files.ca) if files.ca else b""
