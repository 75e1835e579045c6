"""Passwords in the definitions: always as hashes, and RabbitMQ's among them as they are.

RabbitMQ cannot check what Warren made of a password. For such a user it reads that no password is right, and Warren
reads its own hash, which stands beside that.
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
    RABBITMQ_DEFAULT,
    SALT_SIZE_BYTES,
    algorithm_of,
    export_hash,
    hash_password,
    verify_password,
)
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import UserRecord
from node.management.definitions.section import Entity, InvalidDefinitions

OWN = "warren_password_hash"
"""The key of Warren's own hash: its algorithm, a colon, and the hash in base64."""
_RABBITMQ = "rabbit_"

_FORMED = b64encode(GUEST_SALT + GUEST_HASH).decode()
_GUEST = b64encode(GUEST_SALT[:4] + hashlib.sha256(GUEST_SALT[:4] + b"guest").digest()).decode()
"""The password guest, which is no secret, as RabbitMQ keeps it: else nobody could log in after an import there."""


def hash_of(user: UserRecord) -> Entity:
    """The hash of a user's password, and its algorithm."""
    exported, algorithm = export_hash(user)
    return {"password_hash": exported, "hashing_algorithm": algorithm}


def portable(user: Entity) -> Entity:
    """The user as both brokers can read it."""
    algorithm, exported = user["hashing_algorithm"], user["password_hash"]
    if algorithm.startswith(_RABBITMQ):
        return user
    known = _GUEST if exported == _FORMED else ""
    own = {OWN: f"{algorithm}:{exported}"} if exported else {}
    return user | {"password_hash": known, "hashing_algorithm": RABBITMQ_DEFAULT} | own


async def with_hashes(metadata: MetadataMachine, users: Any) -> Any:
    """The users of a file, each with one hash instead of a password or several hashes.

    What is no user, or has a password that is no text, is left for the section to refuse.
    """
    if not isinstance(users, list):
        return users
    return [await _with_hash(metadata, user) if isinstance(user, dict) else user for user in users]


async def _with_hash(metadata: MetadataMachine, written: Entity) -> Entity:
    user = dict(written)
    own = user.pop(OWN, None)
    if isinstance(own, str):
        user["hashing_algorithm"], _, user["password_hash"] = own.partition(":")
    password = user.get("password")
    if isinstance(password, str) and "password_hash" not in user:
        del user["password"]
        record = metadata.accounts.user(str(user.get("name")))
        user |= await asyncio.to_thread(_hash, record, password)
    if "password_hash" in user and not user["password_hash"]:
        user |= {"password_hash": "", "hashing_algorithm": ARGON2ID}  # no password is right
    elif isinstance(user.get("password_hash"), str):
        exported = user["password_hash"] = "".join(user["password_hash"].split())  # `base64` wraps its lines
        user["hashing_algorithm"] = user.get("hashing_algorithm") or algorithm_of(exported)
    return user


def _hash(record: UserRecord | None, password: str) -> Entity:
    """A new hash, or that of the user if it is of this password: then nothing changes."""
    if not password:
        return {"password_hash": ""}
    try:
        password.encode("utf-8", "surrogateescape")
    except UnicodeEncodeError:
        raise InvalidDefinitions("a password is not valid Unicode") from None
    if record is not None and verify_password(record, password):
        return hash_of(record)
    salt = secrets.token_bytes(SALT_SIZE_BYTES)
    return hash_of(UserRecord(0, "", salt, hash_password(password, salt), ()))
