"""Reads a password from the terminal or from a pipe, so that it is in no command line."""

import sys
from codecs import BOM_UTF16_BE, BOM_UTF16_LE
from getpass import getpass

from node.cli.http_client import RequestError
from node.cli.output import print_note
from node.config.textfile import TextError, decode


def read_password(user: str) -> str:
    """Prompt twice at a terminal; a pipe is read once."""
    if not sys.stdin.isatty():
        password = _read_piped_password()
    elif (password := getpass(f"password for {user}: ")) != getpass("once more: "):
        raise RequestError("the two passwords differ")
    if not password:
        raise RequestError("the password is empty")
    if password != password.strip():
        print_note("the password begins or ends with white space, which is part of it")
    return password


def _read_piped_password() -> str:
    """The first line. Nothing behind it is waited for, because the writer may keep the pipe open."""
    raw = sys.stdin.buffer.readline()
    if b"\0" in raw or raw.startswith((BOM_UTF16_LE, BOM_UTF16_BE)):
        raw += sys.stdin.buffer.read()  # in UTF-16 and UTF-32, the byte of a line feed does not end a line
    try:
        return decode(raw, "the password").partition("\n")[0]
    except TextError as error:
        raise RequestError(str(error)) from None
