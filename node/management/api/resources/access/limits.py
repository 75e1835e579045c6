"""`/api/user-limits` and `/api/vhost-limits`: limits on connections, channels, queues, publish rate and storage."""

from collections.abc import Mapping
from typing import Annotated, Any

from pydantic import Field, PlainValidator, WithJsonSchema

from node.broker.metadata import changes
from node.broker.metadata.accounts.limits import normalize_limits, version_of_limits
from node.broker.metadata.records import Limits, Scope
from node.management.api.parsing.models import Model, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.resources.access.users import find_user
from node.management.api.responses.pagination import Listing
from node.units import has_unit

ADMIN = Tag.ADMINISTRATOR


def _number_or_quantity(value: Any) -> int | str:
    if type(value) is int or (has_unit(value) and value.lstrip()[:1].isdigit()):
        return value
    raise ValueError("an integer")


class LimitBody(Model):
    value: Annotated[int | str, PlainValidator(_number_or_quantity), WithJsonSchema({"type": "integer"})] = (
        Field(description="A number, or a size or a rate with its unit, such as `10GiB` or `600/min`.")
    )


class UserLimits(Resource, path="user-limits", read_tag=ADMIN):
    """User limits."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List the limits of all users that have any."""
        return _list(Scope.USER, request.metadata.limits.all(Scope.USER))


class LimitsOfUser(Resource, path="user-limits/{user}"):
    """The limits of one user."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """Get them as a list of zero or one item. Only administrators may read another user's."""
        if request["user"] != request.caller.name:
            request.require_tag(ADMIN)
        return _list_one(request, Scope.USER, find_user(request).name)


class OneUserLimit(Resource, path="user-limits/{user}/{limit}", write_tag=ADMIN):
    """`max-connections`, `max-channels` or `max-publish-rate` of a user."""

    @takes(LimitBody)
    async def put(self, request: ApiRequest) -> None:
        """Set the limit to `value`; a negative value means unlimited."""
        await _set(request, Scope.USER, find_user(request).name, request.body(LimitBody).value)

    async def delete(self, request: ApiRequest) -> None:
        """Clear the limit."""
        await _set(request, Scope.USER, find_user(request).name, None)


class VhostLimits(Resource, path="vhost-limits", read_tag=ADMIN):
    """Virtual host limits."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List the limits of all virtual hosts that have any."""
        return _list(Scope.VHOST, request.metadata.limits.all(Scope.VHOST))


class LimitsOfVhost(Resource, path="vhost-limits/{vhost}"):
    """The limits of one virtual host."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """Get them as a list of zero or one item."""
        return _list_one(request, Scope.VHOST, request.vhost)


class OneVhostLimit(Resource, path="vhost-limits/{vhost}/{limit}", write_tag=ADMIN):
    """`max-connections`, `max-queues`, `max-publish-rate` or `max-stored-bytes` of a virtual host."""

    @takes(LimitBody)
    async def put(self, request: ApiRequest) -> None:
        """Set the limit to `value`; a negative value means unlimited."""
        await _set(request, Scope.VHOST, request.vhost, request.body(LimitBody).value)

    async def delete(self, request: ApiRequest) -> None:
        """Clear the limit."""
        await _set(request, Scope.VHOST, request.vhost, None)


async def _set(request: ApiRequest, scope: Scope, name: str, value: int | str | None) -> None:
    limits = normalize_limits({request["limit"]: value})
    await request.require(version_of_limits(limits))
    await request.change(
        f"{scope.value} {name!r}: limits {limits}",
        lambda request_id: changes.set_limits(request_id, scope, name, limits),
    )


def _list_one(request: ApiRequest, scope: Scope, name: str) -> Listing[Any]:
    limits = request.metadata.limits.of(scope, name)
    return _list(scope, {name: limits} if limits else {})


def _list(scope: Scope, limits: Mapping[str, Limits]) -> Listing[Any]:
    return Listing(
        limits.items(),
        lambda item: {scope.value: item[0], "value": dict(item[1])},
        lambda item: ("", item[0]),
    )
