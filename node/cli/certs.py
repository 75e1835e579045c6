"""`warren certs`: a private CA, and certificates signed by it."""

import argparse
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path

from node.cli.arguments import Commands
from node.cli.command_words import WordGuard
from node.fatal_errors import ConfigError, StartupError
from node.storage import fsync
lazy from node.net.tls.ca import CertificateAuthority  # cryptography may be missing

CA_SYMLINK_NAME = "ca.pem"


def add_certs(commands: Commands) -> None:
    parser = commands.add_parser("certs", help="create certificates for TLS", allow_abbrev=False)
    parser.description = (
        "Create a CA, unless the directory has one, and a certificate signed by it. "
        "Example: warren certs n1 --hosts n1.example.com,10.0.0.1"
    )
    parser.add_argument("name", help="name of the node, or of the user who logs in with the certificate")
    parser.add_argument(
        "--hosts", default="", metavar="HOST,...",
        help="names and addresses at which clients reach the node; without them, the certificate is for a user",
    )  # fmt: skip
    parser.add_argument(
        "--directory", type=Path, default=Path("certs"), help="where the files are written (certs)"
    )
    WordGuard(
        "name",
        "for a certificate with that name, end the line with `-- {}`",
        proofs=("hosts",),
        path_of=lambda options, name: options.directory / f"{name}.pem",
    ).add_to(parser)
    parser.set_defaults(run=_certs)


def _certs(options: argparse.Namespace) -> int:
    if find_spec("cryptography") is None:
        raise StartupError("certs needs the package cryptography: pip install cryptography")
    try:
        ca = CertificateAuthority(options.directory)
        if f"{options.name}.pem" == CA_SYMLINK_NAME and (options.directory / CA_SYMLINK_NAME).is_symlink():
            (options.directory / CA_SYMLINK_NAME).unlink()  # writing through the link would destroy the CA
        certificate, key = ca.make(options.name, [host for host in options.hosts.split(",") if host])
    except ValueError as error:
        raise ConfigError(str(error)) from None
    print(f"certificate  {certificate}\nkey          {key}\nCA           {link_ca(ca.file)}")
    return 0


def link_ca(certificate: Path) -> Path:
    """Link the CA's certificate as `ca.pem`. Returns the link, or `certificate` if that name cannot be had.

    The key gets no second name: a script that copies all files but `authority.key` to the nodes would leak it.
    """
    link = certificate.with_name(CA_SYMLINK_NAME)
    with suppress(OSError):
        link.symlink_to(certificate.name)
        fsync.sync_directory(link.parent)
    return link if link.resolve() == certificate.resolve() else certificate
