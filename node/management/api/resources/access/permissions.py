"""`/api/permissions`: what users may configure, write and read in virtual hosts."""

import asyncio
from collections.abc import Iterable
from typing import Any

from node.broker.metadata import changes
from node.broker.metadata.accounts.permissions import check_pattern
from node.broker.metadata.conditions import Kind, Subject
from node.broker.metadata.records import Permission
from node.management.api import errors
from node.management.api.parsing.models import Model, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Created, Resource
from node.management.api.resources.access.users import find_user
from node.management.api.responses.pagination import Listing
from node.management.api.warnings import warn
from node.management.definitions.accounts import PermissionRow, show_permission
from node.management.effects.accounts import warn_of_lost_rights

ADMIN = Tag.ADMINISTRATOR


class PermissionBody(Model):
    configure: str
    write: str
    read: str


class Permissions(Resource, path="permissions", read_tag=ADMIN):
    """Permissions."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List those of all users in all virtual hosts."""
        return list_permissions(request, request.metadata.accounts.permissions())


class PermissionsOfUser(Resource, path="users/{user}/permissions", read_tag=ADMIN):
    """The permissions of a user."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them for all virtual hosts."""
        return list_permissions(request, request.metadata.accounts.permissions())


class PermissionsOfVhost(Resource, path="vhosts/{vhost}/permissions", read_tag=ADMIN):
    """The permissions in a virtual host."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them for all users."""
        return list_permissions(request, request.metadata.accounts.permissions())


class OnePermission(Resource, path="permissions/{vhost}/{user}", read_tag=ADMIN, write_tag=ADMIN):
    """The permissions of one user in one virtual host."""

    def subject(self, request: ApiRequest) -> Subject:
        return Subject(Kind.PERMISSION, request["vhost"], request["user"])

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get the configure, write and read patterns."""
        return show_permission((request["user"], request["vhost"], _find(request)))

    @takes(PermissionBody)
    async def put(self, request: ApiRequest) -> Created | None:
        """Set all three patterns."""
        body = request.body(PermissionBody)
        patterns = body.configure, body.write, body.read
        user, vhost = user_and_vhost(request)
        for pattern in patterns:
            await asyncio.to_thread(check_pattern, pattern)  # caches the automaton for the command
        before = request.metadata.accounts.permission(user, vhost)
        await request.change(
            f"user {user!r} in vhost {vhost!r}: {Permission(*patterns)}",
            lambda request_id: changes.set_permissions(request_id, user, vhost, *patterns),
        )
        if before is None:
            return Created()
        warn(request, warn_of_lost_rights(before=before._asdict(), after=dict(body)))
        return None

    async def delete(self, request: ApiRequest) -> None:
        """Revoke the user's access to the virtual host."""
        _find(request)
        user, vhost = request["user"], request["vhost"]
        await request.change(
            f"user {user!r} in vhost {vhost!r}: no permissions",
            lambda request_id: changes.clear_permissions(request_id, user, vhost),
        )


def user_and_vhost(request: ApiRequest) -> tuple[str, str]:
    """From the path. Raises 400, not 404, if either does not exist, as RabbitMQ does."""
    user, vhost = request["user"], request["vhost"]
    if request.metadata.accounts.user(user) is None or request.metadata.topology.exchange(vhost, "") is None:
        raise errors.bad_request("vhost_or_user_not_found")
    return user, vhost


def _find(request: ApiRequest) -> Permission:
    return errors.found_or_404(request.metadata.accounts.permission(request["user"], request["vhost"]))


def list_permissions(request: ApiRequest, rows: Iterable[PermissionRow]) -> Listing[PermissionRow]:
    """Those of the user and of the vhost, if the path names them. Raises 404 if there is no such user or vhost."""
    user = find_user(request).name if "user" in request.path else None
    vhost = request.vhost if "vhost" in request.path else None
    return Listing(
        (row for row in rows if user in (None, row[0]) and vhost in (None, row[1])),
        show_permission,
        lambda row: (row[1], "\0".join((row[0], *row[2:-1]))),
    )
