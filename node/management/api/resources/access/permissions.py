"""`/api/permissions`: what users may configure, write and read in virtual hosts."""

import asyncio
from collections.abc import Iterable, Sequence
from typing import Any

from node.broker.metadata import changes
from node.broker.metadata.accounts.permissions import check_pattern, needs_new_syntax
from node.broker.metadata.records import Permission
from node.broker.version import Behaviour
from node.management.api import errors
from node.management.api.parsing.models import Model, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Created, Resource
from node.management.api.resources.access.users import find_user
from node.management.api.responses.pagination import Listing

ONLY = Tag.ADMINISTRATOR
Row = tuple[str, str, Permission]


class PermissionBody(Model):
    configure: str
    write: str
    read: str


class Permissions(Resource, path="permissions", sees=ONLY):
    """All permissions."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        return _list(call.node.core.metadata.accounts.permissions())


class PermissionsOfUser(Resource, path="users/{user}/permissions", sees=ONLY):
    """The permissions of a user."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        name = find_user(call).name
        return _list(row for row in call.node.core.metadata.accounts.permissions() if row[0] == name)


class PermissionsOfVhost(Resource, path="vhosts/{vhost}/permissions", sees=ONLY):
    """The permissions in a virtual host."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        vhost = call.vhost
        return _list(row for row in call.node.core.metadata.accounts.permissions() if row[1] == vhost)


class OnePermission(Resource, path="permissions/{vhost}/{user}", sees=ONLY, changes=ONLY):
    """What one user may do in one virtual host."""

    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """The same as in the lists."""
        return _show((call["user"], call["vhost"], _find(call)))

    @takes(PermissionBody)
    async def put(self, call: ApiRequest) -> Created | None:
        """Set all three patterns."""
        body = call.body(PermissionBody)
        patterns = body.configure, body.write, body.read
        user, vhost = user_and_vhost(call)
        await check_patterns(call, patterns)
        is_new = call.node.core.metadata.accounts.permission(user, vhost) is None
        await call.change(
            f"user {user!r} in vhost {vhost!r}: {Permission(*patterns)}",
            lambda request_id: changes.set_permissions(request_id, user, vhost, *patterns),
        )
        return Created() if is_new else None

    async def delete(self, call: ApiRequest) -> None:
        """Close the virtual host to the user."""
        _find(call)
        user, vhost = call["user"], call["vhost"]
        await call.change(
            f"user {user!r} in vhost {vhost!r}: no permissions",
            lambda request_id: changes.clear_permissions(request_id, user, vhost),
        )


async def check_patterns(call: ApiRequest, patterns: Sequence[str]) -> None:
    """Raise 406 unless all nodes can read these patterns of a permission."""
    for pattern in patterns:
        await asyncio.to_thread(check_pattern, pattern)  # the table is kept for the command
    if needs_new_syntax(*patterns):
        await call.require(Behaviour.RABBITMQ_4)


def user_and_vhost(call: ApiRequest) -> tuple[str, str]:
    """Those of the path. Raises 400 if one of them is absent, as RabbitMQ does here."""
    metadata = call.node.core.metadata
    user, vhost = call["user"], call["vhost"]
    if metadata.accounts.user(user) is None or metadata.topology.exchange(vhost, "") is None:
        raise errors.bad_request("vhost_or_user_not_found")
    return user, vhost


def _find(call: ApiRequest) -> Permission:
    found = call.node.core.metadata.accounts.permission(call["user"], call["vhost"])
    if found is None:
        raise errors.not_found()
    return found


def _list(rows: Iterable[Row]) -> Listing[Row]:
    return Listing(rows, _show, lambda row: (row[1], row[0]))


def _show(row: Row) -> dict[str, Any]:
    user, vhost, permission = row
    return {"user": user, "vhost": vhost, **permission._asdict()}
