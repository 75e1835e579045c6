"""The TLS context with which a node or a command verifies a server of HTTP or LDAP."""

import contextlib
import os
import ssl
from collections.abc import Iterator
from pathlib import Path


def verifying_context(ca_file: Path | str | None = None) -> ssl.SSLContext:
    """It checks the chain and the name, by the system's CAs unless there is a `ca_file`. Raises OSError.

    From Python 3.13 on, the default context also refuses a CA without the extension keyUsage, which is what
    `openssl req -x509` makes. curl, RabbitMQ and older Pythons take such a CA.
    """
    context = ssl.create_default_context(cafile=ca_file)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


@contextlib.contextmanager
def without_system_cas() -> Iterator[None]:
    """For the import of aiohttp, which reads all CAs twice, for default contexts that a node never uses.

    That is a tenth of a node's start. No other thread may run meanwhile.
    """
    before = os.environ.get("SSL_CERT_FILE")
    os.environ["SSL_CERT_FILE"] = os.devnull
    try:
        yield
    finally:
        del os.environ["SSL_CERT_FILE"]
        if before is not None:
            os.environ["SSL_CERT_FILE"] = before
