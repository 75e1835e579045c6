"""Finds the Erlang cookie, and derives the cluster secret from it."""

import hashlib
import os
from collections.abc import Mapping
from functools import cache
from pathlib import Path

from node.config.textfile import TextError, read_secret_file
from node.runtime.rabbitmq_compat.conf_keys import COOKIE_FLAG, ConfEntry
from node.runtime.rabbitmq_compat.keys import Keys
from node.runtime.rabbitmq_compat.volume import RABBITMQ_HOME

COOKIE_VARIABLE = "RABBITMQ_ERLANG_COOKIE"
_COOKIE_FILE = ".erlang.cookie"
_SALT = b"warren cluster secret"
_ROUNDS = 100_000
"""They slow down whoever guesses at an observed handshake. With another number, nodes would refuse each other."""


class NoCookieError(Exception):
    """The text says what to do."""


def take_cookie(keys: Keys, environment: Mapping[str, str], root: Path) -> ConfEntry:
    """In RabbitMQ's order: the variable, the flag, the file in the home directory. Raises NoCookieError."""
    given = [*keys.take(COOKIE_VARIABLE), *keys.take(COOKIE_FLAG)]
    if cookie := next((each for each in given if each.value), None):
        return cookie
    homes = [RABBITMQ_HOME, environment.get("HOME", "").lstrip("/") or RABBITMQ_HOME]
    for file in [root / home / _COOKIE_FILE for home in homes]:
        if os.access(file, os.F_OK):
            try:
                return ConfEntry(_COOKIE_FILE, read_secret_file(file), "", str(file))
            except TextError as error:
                raise NoCookieError(
                    f"{error}: run the container as that file's owner, or set {COOKIE_VARIABLE}"
                ) from None
    raise NoCookieError(f"give all nodes the same {COOKIE_VARIABLE}, such as one from `openssl rand -hex 32`")


@cache
def secret_of(cookie: str) -> str:
    return hashlib.pbkdf2_hmac("sha256", os.fsencode(cookie), _SALT, _ROUNDS).hex()
