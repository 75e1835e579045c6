"""Passwords in the definitions: always as hashes, and RabbitMQ's among them as they are.

RabbitMQ cannot verify Warren's hashes. Such a user is exported with an empty `password_hash`, which accepts no
password, and with Warren's hash in a field of its own.
"""

import asyncio
import hashlib
import secrets
from base64 import b64encode
from typing import Any

from node.broker.metadata.accounts.passwords import (
    ARGON2ID,
    GUEST_HASH,
    GUEST_SALT,
    RABBITMQ_DEFAULT_ALGORITHM,
    SALT_SIZE_BYTES,
    algorithm_of,
    export_hash,
    hash_password,
    verify_password,
)
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import UserRecord
from node.management.definitions.section import Entity, InvalidDefinitions

WARREN_HASH_FIELD = "warren_password_hash"
"""The key of Warren's own hash: its algorithm, a colon, and the hash in base64."""
_RABBITMQ_PREFIX = "rabbit_"

_DEFAULT_GUEST_HASH = b64encode(GUEST_SALT + GUEST_HASH).decode()
_RABBITMQ_GUEST_HASH = b64encode(GUEST_SALT[:4] + hashlib.sha256(GUEST_SALT[:4] + b"guest").digest()).decode()
"""The password guest, which is no secret, as RabbitMQ hashes it: otherwise nobody could log in after an import there.
"""


def hash_fields(user: UserRecord) -> Entity:
    exported, algorithm = export_hash(user)
    return {"password_hash": exported, "hashing_algorithm": algorithm}


def with_portable_hash(user: Entity) -> Entity:
    """The user as both brokers can read it."""
    algorithm, exported = user["hashing_algorithm"], user["password_hash"]
    if algorithm.startswith(_RABBITMQ_PREFIX):
        return user
    rabbitmq_hash = _RABBITMQ_GUEST_HASH if exported == _DEFAULT_GUEST_HASH else ""
    own = {WARREN_HASH_FIELD: f"{algorithm}:{exported}"} if exported else {}
    return user | {"password_hash": rabbitmq_hash, "hashing_algorithm": RABBITMQ_DEFAULT_ALGORITHM} | own


async def with_hashes(metadata: MetadataMachine, users: Any) -> Any:
    """The users of a file, each with one hash instead of a password or several hashes.

    Malformed entries are left for the section to reject.
    """
    if not isinstance(users, list):
        return users
    return [await _with_hash(metadata, user) if isinstance(user, dict) else user for user in users]


async def _with_hash(metadata: MetadataMachine, raw: Entity) -> Entity:
    user = dict(raw)
    own = user.pop(WARREN_HASH_FIELD, None)
    if isinstance(own, str):
        user["hashing_algorithm"], _, user["password_hash"] = own.partition(":")
    password = user.get("password")
    if isinstance(password, str) and "password_hash" not in user:
        del user["password"]
        record = metadata.accounts.user(str(user.get("name")))
        user |= await asyncio.to_thread(_hash, record, password)
    if "password_hash" in user and not user["password_hash"]:
        user |= {"password_hash": "", "hashing_algorithm": ARGON2ID}  # accepts no password
    elif isinstance(user.get("password_hash"), str):
        exported = user["password_hash"] = "".join(user["password_hash"].split())  # `base64` wraps its lines
        user["hashing_algorithm"] = user.get("hashing_algorithm") or algorithm_of(exported)
    return user


def _hash(record: UserRecord | None, password: str) -> Entity:
    """Hash a password. If it is the user's current one, return the current hash, so that the import changes nothing."""
    if not password:
        return {"password_hash": ""}
    try:
        password.encode("utf-8", "surrogateescape")
    except UnicodeEncodeError:
        raise InvalidDefinitions("a password is not valid Unicode") from None
    if record is not None and verify_password(record, password):
        return hash_fields(record)
    salt = secrets.token_bytes(SALT_SIZE_BYTES)
    return hash_fields(UserRecord(0, "", salt, hash_password(password, salt), ()))
