"""The TLS context with which a node or a command verifies a server of HTTP or LDAP."""

import ssl
from pathlib import Path


def verifying_context(ca_file: Path | str | None = None) -> ssl.SSLContext:
    """It checks the chain and the name, by the system's CAs unless there is a `ca_file`. Raises OSError.

    Python's default context also refuses a CA without the extension keyUsage, which is what `openssl req -x509`
    makes. curl and RabbitMQ take such a CA.
    """
    context = ssl.create_default_context(cafile=ca_file)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
