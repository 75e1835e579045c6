"""The TLS context of a client, from the files that a person has named."""

import ssl
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path

from node.config.pem import as_memory_file, read_pem
from node.config.textfile import TextError
from node.fatal_errors import ConfigError
from node.system.tls_client import verifying_context


def load_client_tls(
    spell: Callable[[str], str], *, ca: Path | None, certificate: Path | None, key: Path | None
) -> ssl.SSLContext:
    """It always verifies the server and its name. Raises ConfigError.

    `spell` says how the user has written `ca_file` or `certificate_file`.
    """
    setting = "ca_file"
    try:
        with as_memory_file(read_pem(ca)) if ca else nullcontext() as path:
            context = verifying_context(path)
        if certificate is not None:
            setting = "certificate_file"
            with as_memory_file(b"\n".join([read_pem(each) for each in (certificate, key) if each])) as path:
                context.load_cert_chain(path, password="")  # without one, OpenSSL would prompt
    except ssl.SSLError:
        if setting == "ca_file":
            raise ConfigError(f"{spell(setting)}: {ca} must have certificates, in PEM") from None
        needs = "a certificate whose key is there without a password"
        raise ConfigError(f"{spell(setting)}: {certificate} must have {needs}, in PEM") from None
    except TextError as error:
        raise ConfigError(f"{spell(setting)}: {error}") from None
    return context
