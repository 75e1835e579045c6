"""A private CA and its certificates, for trying out TLS and for TLS between nodes (`warren certs`)."""

import datetime as dt
import ipaddress
import os
from collections.abc import Sequence
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from node.config.input_files import PEM, read_bytes
from node.storage import fsync
from node.system.file_modes import make_public

CA_DAYS = 3650
CERTIFICATE_DAYS = 397
"""Some clients refuse certificates that are valid for longer."""


class CertificateAuthority:
    """Signs certificates. Its files, `authority.pem` and `authority.key`, are created if the directory has none.

    Raises:
        OSError: the directory cannot be written.
        ValueError: the files in it are not a CA's.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        if not directory.is_dir():
            fsync.make_directory(directory)
            make_public(directory)  # nodes and clients run as other users, and each key is closed by itself
        self.file = directory / "authority.pem"
        key_file = directory / "authority.key"
        if self.file.exists() and key_file.exists():
            self._certificate = x509.load_pem_x509_certificate(read_bytes(self.file, PEM))
            key = serialization.load_pem_private_key(read_bytes(key_file, PEM), password=None)
            if not isinstance(key, ec.EllipticCurvePrivateKey):
                raise ValueError(f"{key_file} was not made by this command")
            self._key = key
            return
        self._key = ec.generate_private_key(ec.SECP256R1())
        name = _name(f"Warren {os.urandom(4).hex()}")
        usage = x509.KeyUsage(
            digital_signature=False, content_commitment=False, key_encipherment=False, data_encipherment=False,
            key_agreement=False, key_cert_sign=True, crl_sign=True, encipher_only=False, decipher_only=False,
        )  # fmt: skip
        builder = _builder(name, name, self._key.public_key(), CA_DAYS)
        builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        self._certificate = builder.add_extension(usage, critical=True).sign(self._key, hashes.SHA256())
        _write_key(key_file, self._key)
        fsync.overwrite(self.file, _pem(self._certificate), is_public=True)

    def make(self, name: str, hosts: Sequence[str] = ()) -> tuple[Path, Path]:
        """Write `NAME.pem` and `NAME.key`. Returns both paths.

        Args:
            name: of the node or of the user: the common name.
            hosts: names and addresses by which clients reach the node; none: the certificate is a user's.

        Raises:
            ValueError: no file can have this name.
        """
        if Path(name).name != name or name in ("", ".", "..", "authority"):
            raise ValueError(f"{name!r} cannot be the name of a certificate")
        key = ec.generate_private_key(ec.SECP256R1())
        builder = _builder(_name(name), self._certificate.subject, key.public_key(), CERTIFICATE_DAYS)
        # Nodes call each other, so a node's certificate is one of a client, too.
        usages = [ExtendedKeyUsageOID.CLIENT_AUTH, *([ExtendedKeyUsageOID.SERVER_AUTH] if hosts else [])]
        builder = builder.add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        builder = builder.add_extension(x509.ExtendedKeyUsage(usages), critical=False)
        issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key())
        builder = builder.add_extension(issuer, critical=False)
        if hosts:
            names = x509.SubjectAlternativeName([_general_name(host) for host in hosts])
            builder = builder.add_extension(names, critical=False)
        certificate = builder.sign(self._key, hashes.SHA256())
        files = self._directory / f"{name}.pem", self._directory / f"{name}.key"
        _write_key(files[1], key)
        fsync.overwrite(files[0], _pem(certificate), is_public=True)
        return files


def _builder(
    subject: x509.Name, issuer: x509.Name, key: ec.EllipticCurvePublicKey, days: int
) -> x509.CertificateBuilder:
    # An hour ago, because the clocks of other machines may be behind.
    begin = dt.datetime.now(dt.UTC) - dt.timedelta(hours=1)
    builder = x509.CertificateBuilder().subject_name(subject).issuer_name(issuer).public_key(key)
    builder = builder.serial_number(x509.random_serial_number()).not_valid_before(begin)
    builder = builder.not_valid_after(begin + dt.timedelta(days=days))
    return builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)


def _name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])


def _general_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def _pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(serialization.Encoding.PEM)


def _write_key(file: Path, key: ec.EllipticCurvePrivateKey) -> None:
    """Only the user who runs this can read it."""
    text = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    fsync.write(file, text, mode=0o600)
