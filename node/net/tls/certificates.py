"""The certificate of a node: read from its files, read again when they change, and watched until it expires."""

import datetime as dt
import ssl
from dataclasses import dataclass
from pathlib import Path

from cryptography import x509

from node.config.pem import as_file, read_pem
from node.config.textfile import TextError

WARN_DAYS = 14
"""An operator is told so long before a certificate expires, but not before two thirds of its time are over."""


class CertificateError(Exception):
    """The files cannot be used; one line that names the file and the reason."""


@dataclass(slots=True, frozen=True)
class CertificateFiles:
    """Where the certificate is, and who may call.

    Args:
        certificate: of this node, in PEM, with those of the authorities between it and the root.
        key: its private key, in PEM, without a password.
        authority: of the certificates that callers show; None: callers show none.
    """

    certificate: Path
    key: Path
    ca: Path | None = None

    def stamp(self) -> tuple[tuple[int, int, int], ...]:
        """Another value as soon as a file is another one. A file that is missing counts as one that has changed."""
        found = []
        for path in (self.certificate, self.key, self.ca):
            if path is not None:
                try:
                    status = path.stat()
                except OSError:
                    found.append((0, 0, 0))
                else:
                    found.append((status.st_mtime_ns, status.st_ino, status.st_size))
        return tuple(found)


def make_context(files: CertificateFiles, *, is_required: bool = False) -> ssl.SSLContext:
    """The rules of the connections that a node accepts: TLS 1.2 or 1.3, and no renegotiation.

    Args:
        files: if they name an authority, callers are asked for their certificates.
        is_required: callers without a certificate are refused.

    Raises:
        CertificateError: a file is missing or is not what it should be.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.options |= ssl.OP_NO_RENEGOTIATION | ssl.OP_CIPHER_SERVER_PREFERENCE
    certificate, key, authority = read_files(files)
    try:
        with as_file(certificate) as certificate_path, as_file(key) as key_path:
            # Without a password given, OpenSSL would ask for one at the terminal.
            context.load_cert_chain(certificate_path, key_path, password="")
    except (OSError, ValueError) as error:
        reason = "the key belongs to another certificate" if _is_mismatch(error) else _why(error)
        raise CertificateError(f"cannot use {files.certificate} with the key {files.key}: {reason}") from None
    if files.ca is not None:
        try:
            with as_file(authority) as authority_path:
                context.load_verify_locations(authority_path)
        except OSError as error:
            raise CertificateError(f"cannot use {files.ca}: {_why(error)}") from None
        context.verify_mode = ssl.CERT_REQUIRED if is_required else ssl.CERT_OPTIONAL
    return context


def _read(path: Path) -> bytes:
    try:
        return read_pem(path)
    except TextError as error:
        raise CertificateError(str(error)) from None


def _is_mismatch(error: Exception) -> bool:
    return isinstance(error, ssl.SSLError) and error.reason == "KEY_VALUES_MISMATCH"


def _why(error: Exception) -> str:
    reason = error.reason if isinstance(error, ssl.SSLError) else None
    return (reason or "it is not in PEM, or needs a password").replace("_", " ").lower()


def read_files(files: CertificateFiles) -> tuple[bytes, bytes, bytes]:
    """What is in the files: certificate, key and authority. Raises CertificateError."""
    return _read(files.certificate), _read(files.key), _read(files.ca) if files.ca else b""


def find_first_to_expire(files: CertificateFiles) -> list[tuple[Path, x509.Certificate]]:
    """The certificates that an operator has to renew first, one of each file. Raises CertificateError.

    Of the node's certificate and those of the authorities between it and the root, each is needed. Of the authorities
    of the callers, the one that is valid for longest is enough: the old one stays until all callers are renewed.
    """
    found = [(files.certificate, min(_read_all(files.certificate), key=_end))]
    if files.ca is not None:
        found.append((files.ca, max(_read_all(files.ca), key=_end)))
    return found


def _read_all(path: Path) -> list[x509.Certificate]:
    try:
        return x509.load_pem_x509_certificates(_read(path))
    except ValueError:
        raise CertificateError(f"{path} is not a certificate in PEM") from None


def _end(certificate: x509.Certificate) -> dt.datetime:
    return certificate.not_valid_after_utc


def expiry(certificate: x509.Certificate, now: dt.datetime) -> str | None:
    """What to tell an operator of a certificate, as the end of a sentence; None while it is valid for long enough."""
    begin, end = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    if now >= end:
        return f"has expired on {end:%Y-%m-%d %H:%M} UTC: replace it"
    if now < begin:
        return f"is not valid before {begin:%Y-%m-%d %H:%M} UTC"
    if end - now < min(dt.timedelta(days=WARN_DAYS), (end - begin) / 3):
        return f"expires on {end:%Y-%m-%d %H:%M} UTC: replace it before"
    return None
