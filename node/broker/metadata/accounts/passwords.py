"""Passwords as salted hashes. They are slow on purpose, so never made on the loop nor in `apply`.

New passwords are hashed with argon2id (RFC 9106). RabbitMQ's hashes are taken as they are, so that its users keep their
passwords. A stored hash begins with the name of its algorithm and a colon; scrypt's has no name, and is that of guest
at formation and of passwords from before there were names.
"""

import hashlib
import hmac
from base64 import b64decode, b64encode
from binascii import Error
from collections.abc import Callable, Iterable
from typing import NamedTuple

from cryptography.hazmat.primitives.kdf.argon2 import Argon2id

from node.broker.metadata.records import UserRecord
from node.errors import PreconditionFailed

SALT_SIZE_BYTES = 16

GUEST_PASSWORD = b"guest"
GUEST_SALT = b"warren formation"
GUEST_HASH = bytes.fromhex("0867584d904814400700d8b70682f7d85a52d09049f009288790f4654f221a61")
"""Of `GUEST_PASSWORD`, which is no secret: the frontend lets guest in over loopback only."""

ARGON2ID = "argon2id"
SCRYPT = "scrypt"


class Algorithm(NamedTuple):
    """How a password becomes a hash. Args: salt_size_bytes: how much of an exported hash is the salt."""

    make: Callable[[bytes, bytes], bytes]
    salt_size_bytes: int
    hash_size_bytes: int


def _argon2id(password: bytes, salt: bytes) -> bytes:
    # 19 MiB and some 30 ms, as OWASP recommends. These numbers are part of the algorithm's name.
    return Argon2id(salt=salt, length=32, iterations=2, lanes=1, memory_cost=19 << 10).derive(password)


def _scrypt(password: bytes, salt: bytes) -> bytes:
    return hashlib.scrypt(password, salt=salt, n=1 << 14, r=8, p=1, dklen=32)


def _digest(name: str) -> Callable[[bytes, bytes], bytes]:
    return lambda password, salt: hashlib.new(name, salt + password, usedforsecurity=False).digest()


ALGORITHMS: dict[str, Algorithm] = {
    ARGON2ID: Algorithm(_argon2id, SALT_SIZE_BYTES, 32),
    SCRYPT: Algorithm(_scrypt, SALT_SIZE_BYTES, 32),
    "rabbit_password_hashing_sha256": Algorithm(_digest("sha256"), 4, 32),
    "rabbit_password_hashing_sha512": Algorithm(_digest("sha512"), 4, 64),
    "rabbit_password_hashing_md5": Algorithm(_digest("md5"), 4, 16),
}
RABBITMQ_DEFAULT = "rabbit_password_hashing_sha256"


def hash_password(password: str, salt: bytes) -> bytes:
    """The hash to keep. The salt is drawn by the caller, SALT_SIZE_BYTES of it, anew for each password."""
    return _named(ARGON2ID, _argon2id(_encoded(password), salt))


def verify_password(user: UserRecord | None, password: str, *, is_scrypt_used: bool = False) -> bool:
    """Whether the password is the user's.

    A refusal takes the same time whoever the user is, and whether there is one: that of all slow algorithms in use.

    Args:
        is_scrypt_used: what `uses_scrypt` says of the users that there are.
    """
    algorithm, expected = (ARGON2ID, b"") if user is None else _split(user.password_hash)
    if user is not None and _is_formed(user):
        algorithm, is_right = "", hmac.compare_digest(_encoded(password), GUEST_PASSWORD)
    else:
        salt = user.salt if user is not None and expected else GUEST_SALT
        actual = ALGORITHMS[algorithm].make(_encoded(password), salt)
        is_right = bool(expected) and hmac.compare_digest(expected, actual)
    if not is_right:
        for other in (ARGON2ID, SCRYPT) if is_scrypt_used else (ARGON2ID,):
            if other != algorithm:
                ALGORITHMS[other].make(b"", GUEST_SALT)
    return is_right


def uses_scrypt(users: Iterable[UserRecord]) -> bool:
    """Whether a password is from before there was argon2id."""
    return any(_split(user.password_hash)[0] == SCRYPT and not _is_formed(user) for user in users)


def _is_formed(user: UserRecord) -> bool:
    """Whether the password is that of guest at formation. Everybody knows it, so no slow hash protects it."""
    return user.password_hash == GUEST_HASH and user.salt == GUEST_SALT


def algorithm_of(text: str) -> str:
    """The algorithm of a hash of RabbitMQ that came without its name: each one makes hashes of another length."""
    size_bytes = len(text) * 3 // 4 - text.count("=")
    for name, known in ALGORITHMS.items():
        if name.startswith("rabbit_") and known.salt_size_bytes + known.hash_size_bytes == size_bytes:
            return name
    return RABBITMQ_DEFAULT


def import_hash(text: str, algorithm: str = RABBITMQ_DEFAULT) -> tuple[bytes, bytes]:
    """Salt and hash to keep, from how the management API writes a hash: base64 of both. Empty: no password is right.

    Raises:
        PreconditionFailed: 406, that is no hash of the algorithm.
    """
    if not text:
        return b"", b""
    known = ALGORITHMS.get(algorithm)
    if known is None:
        raise PreconditionFailed(f"unknown hashing algorithm '{algorithm}'")
    try:
        raw = b64decode(text, validate=True)
    except (Error, ValueError):
        raw = b""
    if len(raw) != known.salt_size_bytes + known.hash_size_bytes:
        raise PreconditionFailed(f"the password hash is no hash of {algorithm}")
    return raw[: known.salt_size_bytes], _named(algorithm, raw[known.salt_size_bytes :])


def export_hash(user: UserRecord) -> tuple[str, str]:
    """What `import_hash` takes: the hash as the management API writes it, and its algorithm."""
    algorithm, digest = _split(user.password_hash)
    return (b64encode(user.salt + digest).decode() if digest else ""), algorithm


def _named(algorithm: str, digest: bytes) -> bytes:
    return digest if algorithm == SCRYPT else algorithm.encode() + b":" + digest


def _split(stored: bytes) -> tuple[str, bytes]:
    """Algorithm and hash; no hash if there is none, or if it is of an algorithm that this release does not know."""
    if not stored:
        return ARGON2ID, b""
    if len(stored) == ALGORITHMS[SCRYPT].hash_size_bytes:
        return SCRYPT, stored
    name, _, digest = stored.partition(b":")
    algorithm = name.decode("ascii", "replace")
    return (algorithm, digest) if algorithm in ALGORITHMS else (ARGON2ID, b"")


def _encoded(password: str) -> bytes:
    return password.encode("utf-8", "surrogateescape")
