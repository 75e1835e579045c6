"""`/api/users`: users, their passwords and their tags."""

import asyncio
import secrets
from typing import Annotated, Any

from pydantic import model_validator

from node.broker.metadata import changes
from node.broker.metadata.accounts.passwords import (
    SALT_SIZE_BYTES,
    algorithm_of,
    export_hash,
    hash_password,
    import_hash,
)
from node.broker.metadata.conditions import Kind, Subject
from node.broker.metadata.records import Scope, UserRecord
from node.limits import PASSWORD_BYTES_MAX
from node.management.api import errors
from node.management.api.parsing.models import Model, Strings, Tags, check_unicode, falsy_as, takes
from node.management.api.protected_users import REFUSAL, REMEDY, ForceParams, is_protected
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Created, Resource
from node.management.api.responses.pagination import Listing
from node.management.api.warnings import HEADER, warn
from node.management.effects.accounts import warn_of_tags
from node.management.effects.lockout import Account, find_lockout
from node.management.effects.outcome import Outcome

ADMIN = Tag.ADMINISTRATOR


class UserBody(Model):
    tags: Tags
    password: Annotated[str, falsy_as("")] = ""
    password_hash: Annotated[str, falsy_as("")] = ""
    hashing_algorithm: Annotated[str, falsy_as("")] = ""

    @model_validator(mode="before")
    @classmethod
    def _check_keys(cls, body: dict[str, Any]) -> dict[str, Any]:
        """RabbitMQ has error texts of its own for these."""
        if "tags" not in body:
            raise errors.bad_request("tags_not_present")
        if "password" in body and "password_hash" in body:
            raise errors.bad_request("both_password_and_password_hash_are_provided")
        return body


class BulkDeleteBody(Model):
    users: Strings


class Users(Resource, path="users", read_tag=ADMIN):
    """Users."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them with their tags, limits and password hashes."""
        return _list(request, list(request.metadata.accounts.users()))


class UsersWithoutPermissions(Resource, path="users/without-permissions", read_tag=ADMIN):
    """Users without access to any virtual host."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them."""
        accounts = request.metadata.accounts
        return _list(request, [user for user in accounts.users() if not accounts.vhosts_of(user.name)])


class BulkDelete(Resource, path="users/bulk-delete", write_tag=ADMIN):
    """Several users."""

    @takes(BulkDeleteBody, query=ForceParams)
    async def post(self, request: ApiRequest) -> None:
        """Delete the users named in `users`. Unknown names and protected users are skipped."""
        names = request.body(BulkDeleteBody).users
        existing = [name for name in dict.fromkeys(names) if request.metadata.accounts.user(name) is not None]
        kept = 0
        for name in existing:
            if is_protected(request, name):
                kept += 1
            else:
                await _delete(request, name)
        if kept:
            request.response_headers.append((HEADER, f"protected users are not deleted ({kept}): {REMEDY}"))


class OneUser(Resource, path="users/{user}", read_tag=ADMIN, write_tag=ADMIN):
    """One user."""

    def subject(self, request: ApiRequest) -> Subject:
        return Subject(Kind.USER, name=request["user"])

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get the user's tags, limits and password hash."""
        return show_user(request, find_user(request))

    @takes(UserBody, query=ForceParams)
    async def put(self, request: ApiRequest) -> Created | None:
        """Create the user, or replace the password and tags. Without a password the user cannot log in with one."""
        name, body = request["user"], request.body(UserBody)
        salt, password_hash = await read_password(body)
        _check_unprotected(request)
        before = request.metadata.accounts.user(name)
        is_new = before is None
        await request.change(
            f"user {name!r}: {'added' if is_new else 'changed'}, with the tags {list(body.tags)}",
            lambda request_id: changes.add_user(request_id, name, salt, password_hash, body.tags),
        )
        warn(request, warn_of_tags(before=before.tags if before is not None else (), after=body.tags))
        return Created() if is_new else None

    @takes(query=ForceParams)
    async def delete(self, request: ApiRequest) -> None:
        """Delete a user, and close the user's connections."""
        _check_unprotected(request)
        await _delete(request, find_user(request).name)


class UserDryRun(Resource, path="dry-run/users/{user}", write_tag=ADMIN, serves_retired=True):
    """The effects of a change to a user. `warnings` tells if no administrator would be left. Nothing is changed."""

    def subject(self, request: ApiRequest) -> Subject:
        return Subject(Kind.USER, name=request["user"])

    @takes(UserBody)
    async def put(self, request: ApiRequest) -> dict[str, Any]:
        """Preview its creation or replacement."""
        body = request.body(UserBody)
        return _preview(request, Account(body.tags, bool(body.password or body.password_hash)))

    async def delete(self, request: ApiRequest) -> dict[str, Any]:
        """Preview its deletion."""
        find_user(request)
        return _preview(request, Account())


def _preview(request: ApiRequest, account: Account) -> dict[str, Any]:
    return Outcome(warnings=find_lockout(request.metadata, {request["user"]: account})).show()


def find_user(request: ApiRequest) -> UserRecord:
    """The user of the path. Raises 404."""
    return errors.found_or_404(request.metadata.accounts.user(request["user"]))


async def read_password(body: UserBody) -> tuple[bytes, bytes]:
    """Salt and hash of `password`, or those of `password_hash`; both empty if there is neither."""
    password, exported = body.password, body.password_hash
    if not password:
        return import_hash(exported, body.hashing_algorithm or algorithm_of(exported))
    if len(check_unicode("the password", password)) > PASSWORD_BYTES_MAX:
        raise errors.bad_request(f"the password has more than {PASSWORD_BYTES_MAX} bytes")
    salt = secrets.token_bytes(SALT_SIZE_BYTES)
    return salt, await asyncio.to_thread(hash_password, password, salt)


def show_user(request: ApiRequest, user: UserRecord) -> dict[str, Any]:
    password_hash, algorithm = export_hash(user)
    return {
        "name": user.name,
        "password_hash": password_hash,
        "hashing_algorithm": algorithm,
        "tags": list(user.tags),
        "limits": dict(request.metadata.limits.of(Scope.USER, user.name)),
        "vhosts": sorted(request.metadata.accounts.vhosts_of(user.name)),
    }


def _list(request: ApiRequest, users: list[UserRecord]) -> Listing[UserRecord]:
    return Listing(
        users,
        lambda user: show_user(request, user),
        lambda user: ("", user.name),
        names=lambda user: (*user.tags, *request.metadata.accounts.vhosts_of(user.name)),
    )


def _check_unprotected(request: ApiRequest) -> None:
    if is_protected(request, request["user"]):
        raise errors.bad_request(f"{REFUSAL}: {REMEDY}")


async def _delete(request: ApiRequest, name: str) -> None:
    await request.change(f"user {name!r}: deleted", lambda request_id: changes.delete_user(request_id, name))
