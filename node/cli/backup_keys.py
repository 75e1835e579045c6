"""Where the commands for backups get their keys: from flags, else from variables. All functions raise ConfigError."""

import os
import sys
from collections.abc import Sequence
from getpass import getpass
from pathlib import Path

from node.backup import keys
from node.cli.output import print_line, print_note, printable
from node.config.input_files import BACKUP_KEYS, read_stream
from node.config.textfile import TextError, decode
from node.fatal_errors import ConfigError, describe
from node.storage.fsync import sync_directory

RECIPIENTS_VARIABLE = "WARREN_BACKUP_RECIPIENTS"
IDENTITY_VARIABLE = "WARREN_BACKUP_IDENTITY"
IDENTITY_FILE_VARIABLE = "WARREN_BACKUP_IDENTITY_FILE"
_ENCRYPTED_PREFIXES = (b"age-encryption.org/", b"-----BEGIN AGE ENCRYPTED FILE-----")


def read_recipients(given: Sequence[str], files: Sequence[str]) -> tuple[str, ...]:
    """Sorted, and each once. An empty value is an error: a script that has lost its key must not back up without."""
    found = []
    for number, text in enumerate(given, 1):
        if os.path.isfile(text):
            raise ConfigError("--recipient takes a key: for a file, use --recipients-file")
        found += keys.parse_recipients(text, f"--recipient number {number}" if given[1:] else "--recipient")
    for file in files:
        found += keys.parse_recipients(_read(file, "--recipients-file"), printable(file))
    if not found and RECIPIENTS_VARIABLE in os.environ:
        found = keys.parse_recipients(os.environ[RECIPIENTS_VARIABLE], RECIPIENTS_VARIABLE)
    return tuple(sorted(set(found)))


def read_identities(files: Sequence[str]) -> keys.Identities:
    """Each file is read once, so it may be a pipe."""
    texts = [(_read(file, "--identity"), printable(file)) for file in files]
    if not files and (file := os.environ.get(IDENTITY_FILE_VARIABLE)):
        texts.append((_read(file, IDENTITY_FILE_VARIABLE), printable(file)))
    if not files and (text := os.environ.get(IDENTITY_VARIABLE)):
        if os.path.isfile(text):
            raise ConfigError(f"{IDENTITY_VARIABLE} takes a key: for a file, use {IDENTITY_FILE_VARIABLE}")
        texts.append((_decode(os.fsencode(text), IDENTITY_VARIABLE), IDENTITY_VARIABLE))
    ask = _ask_passphrase if os.isatty(0) else None
    return keys.Identities(key for text, source in texts for key in keys.parse_identities(text, source, ask))


def _ask_passphrase(source: str) -> bytes:
    try:
        return os.fsencode(getpass(f"passphrase for {source}: "))
    except EOFError:
        return b""


def _read(file: str, option: str) -> str:
    if keys.has_private_key(file):
        raise ConfigError(f"{option} takes the name of a file, and was given a private key")
    try:
        with open(file, "rb") as stream:
            raw = read_stream(stream, repr(file), BACKUP_KEYS)
    except TextError as error:
        raise ConfigError(f"{option}: {error}") from None
    except OSError as error:
        raise ConfigError(f"{option}: cannot read {file!r}: {describe(error)}") from None
    if raw.startswith(_ENCRYPTED_PREFIXES):
        raise ConfigError(f"{option}: {file!r} is encrypted itself: give what `age -d` makes of it")
    return _decode(raw, printable(file))


def _decode(raw: bytes, source: str) -> str:
    try:
        return decode(raw, source)
    except TextError as error:
        raise ConfigError(str(error)) from None


def write_new_identity(file: str) -> None:
    """Print the public key only when the private one is durable. `-` prints the identity file instead."""
    text, recipient = keys.generate()
    if file == "-":
        print(text, end="", flush=True)
        print(f"public key: {recipient}", file=sys.stderr)
        return
    try:
        descriptor = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    except FileExistsError:
        raise ConfigError(f"{file!r} exists, and backups may need its key: name a new file") from None
    try:
        with open(descriptor, "w") as stream:
            stream.write(text)
            stream.flush()
            os.fsync(descriptor)
    except OSError:
        os.unlink(file)
        raise
    sync_directory(Path(file).parent)
    print_note(f"{file} has the private key. Keep a copy in another place: no backup opens without it")
    print_line(recipient)
