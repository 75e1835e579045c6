"""`/api/user-limits` and `/api/vhost-limits`: how many connections, channels and queues there may be, and more."""

from collections.abc import Mapping
from typing import Any

from node.broker.metadata import changes
from node.broker.metadata.records import Limits, Scope
from node.broker.version import Behaviour
from node.management.api.parsing.models import Model, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.resources.access.users import find_user
from node.management.api.responses.pagination import Listing

ONLY = Tag.ADMINISTRATOR


class LimitBody(Model):
    value: int


class UserLimits(Resource, path="user-limits", sees=ONLY):
    """The limits of all users that have some."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        return _list(Scope.USER, call.node.core.metadata.limits.all(Scope.USER))


class LimitsOfUser(Resource, path="user-limits/{user}"):
    """The limits of a user, whom they concern."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list of one item, or of none."""
        if call["user"] != call.caller.name:
            call.require_tag(ONLY)
        return _one(call, Scope.USER, find_user(call).name)


class OneUserLimit(Resource, path="user-limits/{user}/{limit}", changes=ONLY):
    """`max-connections`, `max-channels` or `max-publish-rate` of a user."""

    @takes(LimitBody)
    async def put(self, call: ApiRequest) -> None:
        """Set it to the `value` of the body; a negative value is no limit."""
        await _set(call, Scope.USER, find_user(call).name, call.body(LimitBody).value)

    async def delete(self, call: ApiRequest) -> None:
        """Lift it."""
        await _set(call, Scope.USER, find_user(call).name, None)


class VhostLimits(Resource, path="vhost-limits", sees=ONLY):
    """The limits of all virtual hosts that have some."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        return _list(Scope.VHOST, call.node.core.metadata.limits.all(Scope.VHOST))


class LimitsOfVhost(Resource, path="vhost-limits/{vhost}"):
    """The limits of a virtual host, for all who may enter it."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list of one item, or of none."""
        return _one(call, Scope.VHOST, call.vhost)


class OneVhostLimit(Resource, path="vhost-limits/{vhost}/{limit}", changes=ONLY):
    """`max-connections`, `max-queues`, `max-publish-rate` or `max-stored-bytes` of a virtual host."""

    @takes(LimitBody)
    async def put(self, call: ApiRequest) -> None:
        """Set it to the `value` of the body; a negative value is no limit."""
        await _set(call, Scope.VHOST, call.vhost, call.body(LimitBody).value)

    async def delete(self, call: ApiRequest) -> None:
        """Lift it."""
        await _set(call, Scope.VHOST, call.vhost, None)


async def _set(call: ApiRequest, scope: Scope, name: str, value: int | None) -> None:
    await call.require(Behaviour.RELEASE_0_3)
    limits = {call["limit"]: value}
    await call.change(
        f"{scope.value} {name!r}: limits {limits}",
        lambda request_id: changes.set_limits(request_id, scope, name, limits),
    )


def _one(call: ApiRequest, scope: Scope, name: str) -> Listing[Any]:
    limits = call.node.core.metadata.limits.of(scope, name)
    return _list(scope, {name: limits} if limits else {})


def _list(scope: Scope, limits: Mapping[str, Limits]) -> Listing[Any]:
    return Listing(
        limits.items(),
        lambda item: {scope.value: item[0], "value": dict(item[1])},
        lambda item: ("", item[0]),
    )
