"""`/api/user-limits` and `/api/vhost-limits`: limits on connections, channels, queues, publish rate and storage."""

from collections.abc import Mapping
from typing import Annotated, Any

from pydantic import Field, PlainValidator, WithJsonSchema

from node.broker.metadata import changes
from node.broker.metadata.accounts.limits import (
    LIMIT_NAMES,
    check_limits,
    normalize_limits,
)
from node.broker.metadata.conditions import Kind, Subject
from node.broker.metadata.records import Limits, Scope
from node.errors import PreconditionFailed
from node.management.api import errors
from node.management.api.parsing.models import Model, Object, takes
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


class LimitsBody(Model):
    value: Object = Field(
        description="Limits by their names. Null clears one, and those that are not named stay."
    )


class UserLimits(Resource, path="user-limits", read_tag=ADMIN):
    """User limits."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List the limits of all users that have any."""
        return _list(Scope.USER, request.metadata.limits.all(Scope.USER))


class LimitsOfUser(Resource, path="user-limits/{user}", write_tag=ADMIN):
    """The limits of one user."""

    def subject(self, request: ApiRequest) -> Subject:
        return Subject(Kind.USER_LIMITS, name=request["user"])

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """Get them as a list of zero or one item. Only administrators may read another user's."""
        if request["user"] != request.caller.name:
            request.require_tag(ADMIN)
        return _list_one(request, Scope.USER, find_user(request).name)

    @takes(LimitsBody)
    async def patch(self, request: ApiRequest) -> None:
        """Set or clear several limits. If one is invalid, none is changed."""
        await _set(request, Scope.USER, find_user(request).name, request.body(LimitsBody).value)


class OneUserLimit(Resource, path="user-limits/{user}/{limit}", write_tag=ADMIN):
    """`max-connections`, `max-channels` or `max-publish-rate` of a user."""

    def subject(self, request: ApiRequest) -> Subject:
        return Subject(Kind.USER_LIMIT, name=request["user"], part=request["limit"])

    @takes(LimitBody)
    async def put(self, request: ApiRequest) -> None:
        """Set the limit to `value`; a negative value means unlimited."""
        await _set(
            request, Scope.USER, find_user(request).name, {request["limit"]: request.body(LimitBody).value}
        )

    async def delete(self, request: ApiRequest) -> None:
        """Clear the limit."""
        await _set(request, Scope.USER, find_user(request).name, {request["limit"]: None})


class VhostLimits(Resource, path="vhost-limits", read_tag=ADMIN):
    """Virtual host limits."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List the limits of all virtual hosts that have any."""
        return _list(Scope.VHOST, request.metadata.limits.all(Scope.VHOST))


class LimitsOfVhost(Resource, path="vhost-limits/{vhost}", write_tag=ADMIN):
    """The limits of one virtual host."""

    def subject(self, request: ApiRequest) -> Subject:
        return Subject(Kind.VHOST_LIMITS, request["vhost"])

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """Get them as a list of zero or one item."""
        return _list_one(request, Scope.VHOST, request.vhost)

    @takes(LimitsBody)
    async def patch(self, request: ApiRequest) -> None:
        """Set or clear several limits. If one is invalid, none is changed."""
        await _set(request, Scope.VHOST, request.vhost, request.body(LimitsBody).value)


class OneVhostLimit(Resource, path="vhost-limits/{vhost}/{limit}", write_tag=ADMIN):
    """`max-connections`, `max-queues`, `max-publish-rate` or `max-stored-bytes` of a virtual host."""

    def subject(self, request: ApiRequest) -> Subject:
        return Subject(Kind.VHOST_LIMIT, request["vhost"], part=request["limit"])

    @takes(LimitBody)
    async def put(self, request: ApiRequest) -> None:
        """Set the limit to `value`; a negative value means unlimited."""
        await _set(request, Scope.VHOST, request.vhost, {request["limit"]: request.body(LimitBody).value})

    async def delete(self, request: ApiRequest) -> None:
        """Clear the limit."""
        await _set(request, Scope.VHOST, request.vhost, {request["limit"]: None})


async def _set(request: ApiRequest, scope: Scope, name: str, given: Mapping[str, Any]) -> None:
    if len(given) > len(LIMIT_NAMES[scope]):
        raise errors.bad_request(f"a {scope.value} has only the limits {', '.join(LIMIT_NAMES[scope])}")
    limits = normalize_limits(given)
    if invalid := _field_errors(scope, limits):
        raise errors.bad_request(next(iter(invalid.values())), invalid)
    await request.change(
        f"{scope.value} {name!r}: limits {limits}",
        lambda request_id: changes.set_limits(request_id, scope, name, limits),
    )


def _field_errors(scope: Scope, limits: Mapping[str, Any]) -> dict[str, str]:
    invalid = {}
    for name, value in limits.items():
        try:
            check_limits(scope, {name: value})
        except PreconditionFailed as error:
            invalid[name] = error.text
    return invalid


def _list_one(request: ApiRequest, scope: Scope, name: str) -> Listing[Any]:
    limits = request.metadata.limits.of(scope, name)
    return _list(scope, {name: limits} if limits else {})


def _list(scope: Scope, limits: Mapping[str, Limits]) -> Listing[Any]:
    return Listing(
        limits.items(),
        lambda item: {scope.value: item[0], "value": dict(item[1])},
        lambda item: ("", item[0]),
    )
