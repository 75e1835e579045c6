"""Parses a node's certificates, to warn before they expire."""

import datetime as dt
from pathlib import Path

from cryptography import x509

from node.net.tls.certificates import CertificateError, CertificateFiles, read_file

WARN_DAYS = 14
"""The alarm begins so long before a certificate expires, but not before two thirds of its time are over."""
X509_ERRORS = (ValueError, x509.DuplicateExtension, x509.InvalidVersion, x509.UnsupportedGeneralNameType)
"""What `cryptography` raises for a certificate that breaks the rules of X.509, although OpenSSL accepts it."""


def find_first_to_expire(files: CertificateFiles) -> list[tuple[Path, x509.Certificate]]:
    """The certificates that an operator has to renew first, one of each file. Raises CertificateError.

    Every certificate of the node's chain is needed. Of the client CAs, the one that is valid for longest is enough:
    an old one stays in the file until all clients are renewed.
    """
    certificates = [(files.certificate, min(_read_certificates(files.certificate), key=_expiry_of))]
    if files.ca is not None:
        certificates.append((files.ca, max(_read_certificates(files.ca), key=_expiry_of)))
    return certificates


def _read_certificates(path: Path) -> list[x509.Certificate]:
    try:
        return x509.load_pem_x509_certificates(read_file(path))
    except ValueError:
        raise CertificateError(f"{path} is not a certificate in PEM") from None


def _expiry_of(certificate: x509.Certificate) -> dt.datetime:
    return certificate.not_valid_after_utc


def expiry_warning(certificate: x509.Certificate, now: dt.datetime) -> str | None:
    """The alarm text for a certificate, without its subject; None while it is valid for long enough."""
    begin, end = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    if now >= end:
        return f"has expired on {end:%Y-%m-%d %H:%M} UTC: replace it"
    if now < begin:
        return f"is not valid before {begin:%Y-%m-%d %H:%M} UTC"
    if end - now < min(dt.timedelta(days=WARN_DAYS), (end - begin) / 3):
        return f"expires on {end:%Y-%m-%d %H:%M} UTC: replace it before"
    return None
