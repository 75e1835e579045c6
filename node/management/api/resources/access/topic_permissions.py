"""`/api/topic-permissions`: the routing keys that users may use at topic exchanges."""

import asyncio
from typing import Any

from node.broker.metadata import changes
from node.broker.metadata.accounts.topic_patterns import check_topic_pattern
from node.broker.metadata.conditions import Kind, Subject
from node.broker.metadata.records import TopicPermission
from node.limits import NAME_BYTES_MAX
from node.management.api import errors
from node.management.api.parsing.models import Model, check_unicode, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Created, Resource
from node.management.api.resources.access.permissions import list_permissions, user_and_vhost
from node.management.api.responses.pagination import Listing
from node.management.api.warnings import warn
from node.management.definitions.accounts import show_permission
from node.management.effects.accounts import warn_of_topic_permission

ADMIN = Tag.ADMINISTRATOR
Row = tuple[str, str, str, TopicPermission]


class TopicPermissionBody(Model):
    exchange: str
    write: str
    read: str


class TopicPermissions(Resource, path="topic-permissions", read_tag=ADMIN):
    """Topic permissions."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List those of all users in all virtual hosts."""
        return list_permissions(request, request.metadata.accounts.topic_permissions())


class TopicPermissionsOfUser(Resource, path="users/{user}/topic-permissions", read_tag=ADMIN):
    """The topic permissions of a user."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them for all virtual hosts."""
        return list_permissions(request, request.metadata.accounts.topic_permissions())


class TopicPermissionsOfVhost(Resource, path="vhosts/{vhost}/topic-permissions", read_tag=ADMIN):
    """The topic permissions in a virtual host."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them for all users."""
        return list_permissions(request, request.metadata.accounts.topic_permissions())


class TopicPermissionsOfUserInVhost(
    Resource,
    operation="TopicPermissionsThere",
    path="topic-permissions/{vhost}/{user}",
    read_tag=ADMIN,
    write_tag=ADMIN,
):
    """The topic permissions of one user in one virtual host."""

    def subject(self, request: ApiRequest) -> Subject:
        vhost, user = request["vhost"], request["user"]
        if request.method == "PUT":
            return Subject(Kind.TOPIC_PERMISSION, vhost, user, request.body(TopicPermissionBody).exchange)
        return Subject(Kind.TOPIC_PERMISSIONS, vhost, user)

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them, one per exchange."""
        return list_permissions(request, _find(request))

    @takes(TopicPermissionBody)
    async def put(self, request: ApiRequest) -> Created | None:
        """Set the write and read patterns for `exchange`."""
        body = request.body(TopicPermissionBody)
        exchange, write, read = body.exchange, body.write, body.read
        if len(check_unicode("exchange", exchange)) > NAME_BYTES_MAX:
            raise errors.bad_request(f"exchange has more than {NAME_BYTES_MAX} bytes")
        user, vhost = user_and_vhost(request)
        for pattern in (write, read):
            # This caches the automaton for the command.
            await asyncio.to_thread(check_topic_pattern, pattern, user, vhost)
        before = request.metadata.accounts.topic_permission(user, vhost, exchange)
        await request.change(
            f"user {user!r} at exchange {exchange!r} in vhost {vhost!r}: {TopicPermission(write, read)}",
            lambda request_id: changes.set_topic_permission(request_id, user, vhost, exchange, write, read),
        )
        record = request.metadata.topology.exchange(vhost, exchange)
        warn(request, warn_of_topic_permission(before, TopicPermission(write, read), record))
        return Created() if before is None else None

    async def delete(self, request: ApiRequest) -> None:
        """Clear them for all exchanges."""
        _find(request)
        await _clear(request, "")


class OneTopicPermission(
    Resource, path="topic-permissions/{vhost}/{user}/{exchange}", read_tag=ADMIN, write_tag=ADMIN
):
    """The topic permission of one user at one exchange."""

    def subject(self, request: ApiRequest) -> Subject:
        return Subject(Kind.TOPIC_PERMISSION, request["vhost"], request["user"], request["exchange"])

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get the write and read patterns."""
        return show_permission(_find(request, request["exchange"])[0])

    async def delete(self, request: ApiRequest) -> None:
        """Clear them."""
        _find(request, request["exchange"])
        await _clear(request, request["exchange"])


def _of_user_in_vhost(request: ApiRequest) -> list[Row]:
    names = request["user"], request["vhost"]
    return [row for row in request.metadata.accounts.topic_permissions() if row[:2] == names]


def _find(request: ApiRequest, exchange: str = "") -> list[Row]:
    return errors.found_or_404(
        [row for row in _of_user_in_vhost(request) if exchange in {"", row[2]}] or None
    )


async def _clear(request: ApiRequest, exchange: str) -> None:
    user, vhost = request["user"], request["vhost"]
    await request.change(
        f"user {user!r} at exchange {exchange or 'any'!r} in vhost {vhost!r}: no topic permission",
        lambda request_id: changes.clear_topic_permissions(request_id, user, vhost, exchange),
    )
