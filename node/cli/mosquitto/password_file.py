"""Mosquitto's `password_file`: a line `NAME:HASH` for each user. No message here quotes a hash, or a password."""

import re
from base64 import b64decode, b64encode
from typing import Final, NamedTuple

from node.broker.metadata.accounts.mosquitto_hashes import ITERATIONS_MAX, iterations_of
from node.config.textfile import TextError

BLANKS: Final = " \t\v\f"
"""Other white space is part of a name or a topic."""
_HASH: Final = re.compile(r"(\$.*)\$([A-Za-z0-9+/]{86}==)")


class Passwords(NamedTuple):
    """`hashes` are by user, as the HTTP API takes them. `left_out` has a sentence for each line that gives none."""

    hashes: dict[str, str]
    left_out: list[str]


def parse_passwords(text: str, name: str) -> Passwords:
    """Raises TextError if a user has two passwords, or the file gives nobody one."""
    hashes, left_out, numbers = dict[str, str](), list[str](), dict[str, int]()
    for number, line in enumerate(text.split("\n"), 1):
        if not line.strip() or line.lstrip(BLANKS).startswith("#"):
            continue
        user, _, rest = line.partition(":")
        user = user.strip(BLANKS)
        try:
            exported = _export_hash(user, rest.partition(":")[0].strip(BLANKS))
        except ValueError as error:
            left_out.append(f"{name}, line {number}: {error}")
            continue
        if hashes.setdefault(user, exported) != exported:
            raise TextError(f"{name} has user {user!r} in the lines {numbers[user]} and {number}: delete one")
        numbers[user] = number
    if left_out and not hashes:
        raise TextError(left_out[0])
    return Passwords(hashes, left_out)


def _export_hash(user: str, text: str) -> str:
    """Raises ValueError, which says what to do."""
    if not (user and text):
        raise ValueError("it is not NAME:HASH, as mosquitto_passwd writes it")
    if text.startswith("$argon2"):
        raise ValueError(f"{user!r} has a hash of argon2: set it anew with mosquitto_passwd -H sha512-pbkdf2")
    if not text.startswith(("$6$", "$7$")):
        raise ValueError(f"{user!r} has no hash of Mosquitto: mosquitto_passwd -U converts plain passwords")
    found = _HASH.fullmatch(text)
    iterations = iterations_of(found[1].encode()) if found else None
    if found is None or iterations is None:
        raise ValueError(f"the hash of {user!r} is damaged: set the password anew with mosquitto_passwd")
    if iterations > ITERATIONS_MAX:
        raise ValueError(f"the hash of {user!r} has over {ITERATIONS_MAX} iterations: set the password anew")
    return b64encode(found[1].encode() + b64decode(found[2])).decode()
