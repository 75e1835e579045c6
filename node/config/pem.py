"""Reads certificates and keys in PEM, and gives them to OpenSSL as clean files."""

import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from node.config.input_files import PEM, read_bytes
from node.config.memory_file import create_memory_file
from node.config.textfile import TextError, decode

_DER_PREFIXES: Final = (b"\x30\x81", b"\x30\x82")
"""How a certificate, a key or a PKCS #12 archive begins: an ASN.1 sequence of more than 127 bytes."""


def read_pem(path: Path) -> bytes:
    """The text of a file in UTF-8. Raises TextError, whose text names the file."""
    return clean_pem(read_bytes(path, PEM), str(path))


def clean_pem(raw: bytes, name: str) -> bytes:
    """The text in UTF-8, without a byte order mark and CR. `name` is the subject of a TextError."""
    if raw.startswith(_DER_PREFIXES):
        raise TextError(f"{name} is in DER or PKCS #12: convert it to PEM")
    return decode(raw, name).encode()


@contextmanager
def as_memory_file(content: bytes) -> Iterator[str]:
    """A path with this content, for the functions of `ssl` that take no bytes. A private key never reaches a disk.

    Only Linux has such files. Elsewhere no node runs, and a command gets a temporary file that only its user can read.
    """
    if sys.platform != "linux":
        with tempfile.NamedTemporaryFile() as temporary:
            temporary.write(content)
            temporary.flush()
            yield temporary.name
        return
    with open(create_memory_file("pem"), "wb") as stream:
        stream.write(content)
        stream.flush()
        yield f"/proc/self/fd/{stream.fileno()}"
