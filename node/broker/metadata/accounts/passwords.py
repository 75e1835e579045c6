"""Salted password hashes. They are slow on purpose, so they are never computed on the event loop or in `apply`.

New passwords are hashed with argon2id (RFC 9106). The hashes of RabbitMQ and Mosquitto are imported as they are, so
that their users keep their passwords. A stored hash begins with the name of its algorithm and a colon. A hash without a
name is scrypt: that of the default user guest, and of passwords set by early releases.
"""

import hashlib
import hmac
from base64 import b64decode, b64encode
from binascii import Error
from collections.abc import Callable, Iterable
from typing import NamedTuple

from cryptography.hazmat.primitives.kdf.argon2 import Argon2id

from node.broker.metadata.accounts import mosquitto_hashes
from node.broker.metadata.accounts.mosquitto_hashes import MOSQUITTO
from node.broker.metadata.records import UserRecord
from node.errors import PreconditionFailed

SALT_SIZE_BYTES = 16

GUEST_PASSWORD = b"guest"
GUEST_SALT = b"warren formation"
GUEST_HASH = bytes.fromhex("0867584d904814400700d8b70682f7d85a52d09049f009288790f4654f221a61")
"""Of `GUEST_PASSWORD`, which is no secret: the frontend lets guest in over loopback only."""

ARGON2ID = "argon2id"
SCRYPT = "scrypt"
PBKDF2 = "rabbit_password_hashing_pbkdf2_sha256"
OTHER_SLOW_ALGORITHMS = (SCRYPT, PBKDF2)


class Algorithm(NamedTuple):
    """Args: salt_size_bytes: how much of an exported hash is the salt; 0: all but the hash."""

    derive: Callable[[bytes, bytes], bytes]
    salt_size_bytes: int
    hash_size_bytes: int


def _argon2id(password: bytes, salt: bytes) -> bytes:
    # 19 MiB and some 30 ms, as OWASP recommends. These numbers are part of the algorithm's name.
    return Argon2id(salt=salt, length=32, iterations=2, lanes=1, memory_cost=19 << 10).derive(password)


def _scrypt(password: bytes, salt: bytes) -> bytes:
    return hashlib.scrypt(password, salt=salt, n=1 << 14, r=8, p=1, dklen=32)


def _pbkdf2(password: bytes, salt: bytes) -> bytes:
    return hashlib.pbkdf2_hmac("sha256", password, salt, 210_000)  # RabbitMQ's fixed count


def _salted_hasher(name: str) -> Callable[[bytes, bytes], bytes]:
    return lambda password, salt: hashlib.new(name, salt + password, usedforsecurity=False).digest()


ALGORITHMS: dict[str, Algorithm] = {
    ARGON2ID: Algorithm(_argon2id, SALT_SIZE_BYTES, 32),
    SCRYPT: Algorithm(_scrypt, SALT_SIZE_BYTES, 32),
    "rabbit_password_hashing_sha256": Algorithm(_salted_hasher("sha256"), 4, 32),
    "rabbit_password_hashing_sha512": Algorithm(_salted_hasher("sha512"), 4, 64),
    "rabbit_password_hashing_md5": Algorithm(_salted_hasher("md5"), 4, 16),
    PBKDF2: Algorithm(_pbkdf2, 16, 32),
    MOSQUITTO: Algorithm(mosquitto_hashes.derive, 0, mosquitto_hashes.HASH_SIZE_BYTES),
}
RABBITMQ_DEFAULT_ALGORITHM = "rabbit_password_hashing_sha256"


def hash_password(password: str, salt: bytes) -> bytes:
    """The hash to store. The caller supplies `SALT_SIZE_BYTES` of fresh random salt."""
    return _with_algorithm(ARGON2ID, _argon2id(_encoded(password), salt))


def hash_as_rabbitmq(password: str, entropy: bytes) -> str:
    """A text for `import_hash` with `RABBITMQ_DEFAULT_ALGORITHM`. The salt is the start of `entropy`."""
    spec = ALGORITHMS[RABBITMQ_DEFAULT_ALGORITHM]
    salt = entropy[: spec.salt_size_bytes]
    return b64encode(salt + spec.derive(_encoded(password), salt)).decode()


def verify_password(user: UserRecord | None, password: str, *, others_in_use: Iterable[str] = ()) -> bool:
    """Whether the password is the user's. `others_in_use` are those of `OTHER_SLOW_ALGORITHMS` that any user has.

    A failure costs one run of every slow algorithm in use, so its timing does not reveal whether the user exists.
    """
    algorithm, expected = (ARGON2ID, b"") if user is None else _split_stored_hash(user.password_hash)
    if user is not None and _is_default_guest(user):
        algorithm, is_valid = "", hmac.compare_digest(_encoded(password), GUEST_PASSWORD)
    else:
        salt = user.salt if user is not None and expected else GUEST_SALT
        actual = ALGORITHMS[algorithm].derive(_encoded(password), salt)
        is_valid = bool(expected) and hmac.compare_digest(expected, actual)
    if not is_valid:
        for other in (ARGON2ID, *others_in_use):
            if other != algorithm:
                ALGORITHMS[other].derive(b"", GUEST_SALT)
    return is_valid


def matches_fast_hash(user: UserRecord | None, password: str) -> bool:
    """Whether the user has a fast hash of another broker, and the password is right. It takes microseconds.

    False must not reach a client before `verify_password` has taken its time.
    """
    if user is None:
        return False
    algorithm, expected = _split_stored_hash(user.password_hash)
    if algorithm in (ARGON2ID, *OTHER_SLOW_ALGORITHMS) or (
        algorithm == MOSQUITTO and not mosquitto_hashes.is_fast(user.salt)
    ):
        return False
    return hmac.compare_digest(expected, ALGORITHMS[algorithm].derive(_encoded(password), user.salt))


def uses_algorithm(user: UserRecord, algorithm: str) -> bool:
    return _split_stored_hash(user.password_hash)[0] == algorithm and not _is_default_guest(user)


def _is_default_guest(user: UserRecord) -> bool:
    """Whether the password is guest's initial one. It is public, so a slow hash would protect nothing."""
    return user.password_hash == GUEST_HASH and user.salt == GUEST_SALT


def algorithm_of(text: str) -> str:
    """Infer the algorithm of a RabbitMQ hash from its length. `PBKDF2` has that of argon2id, so it must be named."""
    size_bytes = len(text) * 3 // 4 - text.count("=")
    for name, spec in ALGORITHMS.items():
        if (
            name.startswith("rabbit_")
            and name != PBKDF2
            and spec.salt_size_bytes + spec.hash_size_bytes == size_bytes
        ):
            return name
    return RABBITMQ_DEFAULT_ALGORITHM


def import_hash(text: str, algorithm: str = RABBITMQ_DEFAULT_ALGORITHM) -> tuple[bytes, bytes]:
    """The salt and hash to store, from the management API's base64 of both. Empty: no password is accepted.

    Raises 406 if the text is not a hash of this algorithm.
    """
    if not text:
        return b"", b""
    spec = ALGORITHMS.get(algorithm)
    if spec is None:
        raise PreconditionFailed(f"unknown hashing algorithm '{algorithm}'")
    try:
        raw = b64decode(text, validate=True)
    except Error, ValueError:
        raw = b""
    salt, digest = raw[: -spec.hash_size_bytes], raw[-spec.hash_size_bytes :]
    if not (
        mosquitto_hashes.is_hash_prefix(salt) if algorithm == MOSQUITTO else len(salt) == spec.salt_size_bytes
    ):
        raise PreconditionFailed(f"the password hash is not a hash of {algorithm}")
    return salt, _with_algorithm(algorithm, digest)


def export_hash(user: UserRecord) -> tuple[str, str]:
    """The inverse of `import_hash`: the base64 text, and the algorithm."""
    algorithm, digest = _split_stored_hash(user.password_hash)
    return (b64encode(user.salt + digest).decode() if digest else ""), algorithm


def _with_algorithm(algorithm: str, digest: bytes) -> bytes:
    return digest if algorithm == SCRYPT else algorithm.encode() + b":" + digest


def _split_stored_hash(stored: bytes) -> tuple[str, bytes]:
    """The algorithm and the digest. The digest is empty if this release does not know the algorithm."""
    if not stored:
        return ARGON2ID, b""
    if len(stored) == ALGORITHMS[SCRYPT].hash_size_bytes:
        return SCRYPT, stored
    name, _, digest = stored.partition(b":")
    algorithm = name.decode("ascii", "replace")
    return (algorithm, digest) if algorithm in ALGORITHMS else (ARGON2ID, b"")


def _encoded(password: str) -> bytes:
    return password.encode("utf-8", "surrogateescape")
