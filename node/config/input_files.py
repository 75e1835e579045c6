"""Reads the files that people give to Warren, each up to the limit of its kind.

The wrong file is often a huge one, such as an archive or a disk image, and a pipe may never end. So nothing is read
without a bound. docs/reference/limits.md states the limits for users.
"""

import os
import stat
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

CHUNK_BYTES: Final = 1 << 20
STANDARD_INPUT: Final = "standard input"


class TextError(ValueError):
    """The file cannot be read or used. The text is one line that names the file and the cause."""


class FileKind(NamedTuple):
    """Args: may_begin_with: judges the first chunk of a longer file, so that a wrong one is not read to its end."""

    title: str
    bytes_max: int
    may_begin_with: Callable[[bytes], bool] = lambda _: True


def _may_begin_text(head: bytes) -> bool:
    return b"\0" not in head


def _may_begin_json_object(head: bytes) -> bool:
    """In UTF-8, UTF-16 or UTF-32, with or without a byte order mark."""
    return b"\0" * 8 not in head and head.lstrip(b"\0\xef\xbb\xbf\xfe\xff \t\r\n")[:1] in (b"{", b"")


SETTINGS: Final = FileKind("a file of settings", 4 << 20)
"""Also a context, and the files of RabbitMQ. A rabbitmq.conf with all its comments has less than 100 KiB."""
SECRET: Final = FileKind("a password or a secret", 1 << 20)
PEM: Final = FileKind("a file of certificates or keys", 16 << 20)
"""All CAs that a system trusts take less than 1 MiB."""
BACKUP_KEYS: Final = FileKind("a file of keys", 1 << 20)
MESSAGE: Final = FileKind("a message over HTTP", 24 << 20)
"""In base64, more would not fit into the body of a request."""
MOSQUITTO: Final = FileKind("a file of Mosquitto", 256 << 20, _may_begin_text)
"""Enough for the passwords of a million devices."""
DEFINITIONS: Final = FileKind("a file of definitions", 512 << 20, _may_begin_json_object)
"""Enough for a million queues with a binding each."""


def read_bytes(path: Path, kind: FileKind) -> bytes:
    """Raises TextError."""
    try:
        with path.open("rb") as stream:
            return read_stream(stream, str(path), kind)
    except OSError as error:
        raise TextError(f"cannot read {path}: {error.strerror or error}") from error


def read_standard_input(kind: FileKind) -> bytes:
    """Raises TextError or OSError."""
    return read_stream(_standard_input(), STANDARD_INPUT, kind)


def read_input_line(kind: FileKind) -> bytes:
    """Waits for nothing behind the line, because the writer may keep the pipe open. Raises TextError or OSError."""
    line = _standard_input().readline(kind.bytes_max + 1)
    _check_size(len(line), STANDARD_INPUT, kind)
    return line


def read_stream(stream: BinaryIO, name: str, kind: FileKind) -> bytes:
    """Raises TextError, whose subject is `name`, or OSError."""
    _check_size(_remaining_bytes(stream), name, kind)
    chunks = [stream.read(CHUNK_BYTES)]
    size_bytes = len(chunks[0])
    if size_bytes == CHUNK_BYTES and not kind.may_begin_with(chunks[0]):
        raise TextError(f"{name} does not begin like {kind.title}: is it the right file, and unpacked?")
    # A short chunk is the last one. To read on would make a terminal wait for a second Ctrl-D.
    while len(chunks[-1]) == CHUNK_BYTES:
        chunks.append(stream.read(CHUNK_BYTES))
        size_bytes += len(chunks[-1])
        _check_size(size_bytes, name, kind)
    return b"".join(chunks)


def _standard_input() -> BinaryIO:
    if sys.stdin is None:
        raise TextError(f"{STANDARD_INPUT} is closed")
    return sys.stdin.buffer


def _remaining_bytes(stream: BinaryIO) -> int:
    """0 if only reading can tell, as of a pipe."""
    with suppress(OSError):
        status = os.fstat(stream.fileno())
        if stat.S_ISREG(status.st_mode):
            return status.st_size - stream.tell()
    return 0


def _check_size(size_bytes: int, name: str, kind: FileKind) -> None:
    if size_bytes > kind.bytes_max:
        raise TextError(f"{name} is too large for {kind.title}: the limit is {kind.bytes_max >> 20} MiB")
