"""Reads a password from the terminal or from a pipe, so that it is in no command line."""

import sys
from getpass import getpass

from node.cli.http_client import RequestError
from node.cli.output import print_note
from node.config.input_files import SECRET, read_input_line
from node.config.textfile import TextError, decode


def read_password(user: str) -> str:
    """Prompt twice at a terminal; a pipe is read once."""
    if sys.stdin is None or not sys.stdin.isatty():
        try:
            password = read_piped_password()
        except TextError as error:
            raise RequestError(str(error)) from None
    elif (password := getpass(f"password for {user}: ")) != getpass("once more: "):
        raise RequestError("the two passwords differ")
    if not password:
        raise RequestError("the password is empty")
    if password != password.strip():
        print_note("the password begins or ends with white space, which is part of it")
    return password


def read_piped_password() -> str:
    """The first line. Nothing behind it is waited for, because the writer may keep the pipe open. Raises TextError."""
    return decode(read_input_line(SECRET), "the password on standard input").partition("\n")[0]
