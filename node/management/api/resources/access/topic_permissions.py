"""`/api/topic-permissions`: the routing keys that users may use at topic exchanges."""

from collections.abc import Callable
from typing import Any

from node.broker.metadata import changes
from node.broker.metadata.accounts.permissions import expand_variables
from node.broker.metadata.records import TopicPermission
from node.broker.version import Behaviour
from node.limits import NAME_BYTES_MAX
from node.management.api import errors
from node.management.api.parsing.models import Model, check_unicode, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Created, Resource
from node.management.api.resources.access.permissions import check_patterns, user_and_vhost
from node.management.api.resources.access.users import find_user
from node.management.api.responses.pagination import Listing

ONLY = Tag.ADMINISTRATOR
Row = tuple[str, str, str, TopicPermission]


class TopicPermissionBody(Model):
    exchange: str
    write: str
    read: str


class TopicPermissions(Resource, path="topic-permissions", sees=ONLY):
    """All topic permissions."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        return _list(_rows(call, lambda _: True))


class TopicPermissionsOfUser(Resource, path="users/{user}/topic-permissions", sees=ONLY):
    """The topic permissions of a user."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        name = find_user(call).name
        return _list(_rows(call, lambda row: row[0] == name))


class TopicPermissionsOfVhost(Resource, path="vhosts/{vhost}/topic-permissions", sees=ONLY):
    """The topic permissions in a virtual host."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        vhost = call.vhost
        return _list(_rows(call, lambda row: row[1] == vhost))


class TopicPermissionsThere(Resource, path="topic-permissions/{vhost}/{user}", sees=ONLY, changes=ONLY):
    """The topic permissions of one user in one virtual host."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list: one for each exchange."""
        return _list(_found(call))

    @takes(TopicPermissionBody)
    async def put(self, call: ApiRequest) -> Created | None:
        """Set both patterns for the exchange that the body names."""
        body = call.body(TopicPermissionBody)
        exchange, write, read = body.exchange, body.write, body.read
        if len(check_unicode("exchange", exchange)) > NAME_BYTES_MAX:
            raise errors.bad_request(f"exchange has more than {NAME_BYTES_MAX} bytes")
        user, vhost = user_and_vhost(call)
        await call.require(Behaviour.RELEASE_0_3)
        await check_patterns(call, [expand_variables(pattern, user, vhost) for pattern in (write, read)])
        is_new = all(row[2] != exchange for row in _there(call))
        await call.change(
            f"user {user!r} at exchange {exchange!r} in vhost {vhost!r}: {TopicPermission(write, read)}",
            lambda request_id: changes.set_topic_permission(request_id, user, vhost, exchange, write, read),
        )
        return Created() if is_new else None

    async def delete(self, call: ApiRequest) -> None:
        """Lift the bounds at all exchanges."""
        _found(call)
        await _clear(call, "")


class OneTopicPermission(
    Resource, path="topic-permissions/{vhost}/{user}/{exchange}", sees=ONLY, changes=ONLY
):
    """The topic permission of one user at one exchange."""

    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """The same as in the lists."""
        return _show(_found(call, call["exchange"])[0])

    async def delete(self, call: ApiRequest) -> None:
        """Lift the bounds at this exchange."""
        _found(call, call["exchange"])
        await _clear(call, call["exchange"])


def _rows(call: ApiRequest, is_wanted: Callable[[Row], bool]) -> list[Row]:
    return [row for row in call.node.core.metadata.accounts.topic_permissions() if is_wanted(row)]


def _there(call: ApiRequest) -> list[Row]:
    return _rows(call, lambda row: row[:2] == (call["user"], call["vhost"]))


def _found(call: ApiRequest, exchange: str = "") -> list[Row]:
    rows = [row for row in _there(call) if exchange in {"", row[2]}]
    if not rows:
        raise errors.not_found()
    return rows


async def _clear(call: ApiRequest, exchange: str) -> None:
    user, vhost = call["user"], call["vhost"]
    await call.change(
        f"user {user!r} at exchange {exchange or 'any'!r} in vhost {vhost!r}: no topic permission",
        lambda request_id: changes.clear_topic_permissions(request_id, user, vhost, exchange),
    )


def _list(rows: list[Row]) -> Listing[Row]:
    return Listing(rows, _show, lambda row: (row[1], f"{row[0]}\0{row[2]}"))


def _show(row: Row) -> dict[str, Any]:
    user, vhost, exchange, permission = row
    return {"user": user, "vhost": vhost, "exchange": exchange, **permission._asdict()}
