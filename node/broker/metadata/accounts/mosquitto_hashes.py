"""The password hashes of Mosquitto: `$6$SALT$HASH` is SHA-512, and `$7$ITERATIONS$SALT$HASH` is PBKDF2 with it.

All before the last `$` is the *setting*, which is stored in place of a salt.
"""

import hashlib
import re
from base64 import b64decode
from typing import Final

MOSQUITTO: Final = "mosquitto"
"""The name of the algorithm."""
HASH_SIZE_BYTES: Final = 64
ITERATIONS_MAX: Final = 250_000
"""Anybody can make a node compute so many."""
FAST_ITERATIONS_MAX: Final = 101
"""As Mosquitto 2.0 writes them. So many may run on the event loop."""

_BASE64: Final = rb"[A-Za-z0-9+/]{16}|[A-Za-z0-9+/]{86}=="
"""Of 12 or 64 bytes."""
_HASH_PREFIX_PATTERN: Final = re.compile(rb"\$(?:6|7\$([1-9][0-9]{0,8}))\$(" + _BASE64 + rb")")


def iterations_of(setting: bytes) -> int | None:
    """0 for plain SHA-512. None: it is no setting."""
    found = _HASH_PREFIX_PATTERN.fullmatch(setting)
    return int(found[1] or 0) if found else None


def is_hash_prefix(setting: bytes) -> bool:
    iterations = iterations_of(setting)
    return iterations is not None and iterations <= ITERATIONS_MAX


def is_fast(setting: bytes) -> bool:
    return (iterations_of(setting) or 0) <= FAST_ITERATIONS_MAX


def derive(password: bytes, setting: bytes) -> bytes:
    """Empty if the setting is none."""
    if not is_hash_prefix(setting):
        return b""
    salt, iterations = b64decode(setting.rpartition(b"$")[2]), iterations_of(setting)
    if iterations:
        return hashlib.pbkdf2_hmac("sha512", password, salt, iterations)
    return hashlib.sha512(password + salt).digest()
