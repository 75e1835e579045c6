"""`/api/connections`, `/api/channels` and `/api/consumers`: the clients of all nodes, from any node."""

from typing import Any

from node.broker.metadata.records import QueueRecord
from node.management.api import errors
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.responses.pagination import Listing
from node.management.stats.message_stats import message_stats
from node.session.client import Kind, Row
from node.system.cooperative import filter_cooperatively

NO_ACCESS = "User not authorised to access object"


class AllConnections(Resource, path="connections"):
    """All connections that the caller may see."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        return Listing(await _rows(call, "connections"))


class ConnectionsOfUser(Resource, path="connections/username/{user}"):
    """The connections of one user."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list; empty if nobody has this name."""
        user = call["user"]
        return Listing(
            await filter_cooperatively(lambda row: row["user"] == user, await _rows(call, "connections"))
        )

    async def delete(self, call: ApiRequest) -> None:
        """Close them all."""
        for row in await _rows(call, "connections", is_change=True):
            if row["user"] == call["user"]:
                await _close(call, row["name"])


class OneConnection(Resource, path="connections/{connection}"):
    """One connection, by its name."""

    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """The same as in the list."""
        return await _connection(call)

    async def delete(self, call: ApiRequest) -> None:
        """Close it. The client is told 320, with the text of the header X-Reason."""
        await _connection(call, is_change=True)
        if not await _close(call, call["connection"]):
            raise errors.not_found()


class ChannelsOfConnection(Resource, path="connections/{connection}/channels"):
    """The channels of one connection."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        await _connection(call)
        name = call["connection"]
        rows = await _rows(call, "channels", connection=name)
        return Listing(
            await filter_cooperatively(lambda row: row["connection_details"]["name"] == name, rows), _shown
        )


class ConsumersOfConnection(Resource, path="connections/{connection}/consumers"):
    """The consumers of one connection."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list. `held_since_ms` is the time when a consumer got the oldest message that it has not acknowledged."""
        await _connection(call)
        name = call["connection"]
        rows = await _rows(call, "consumers", connection=name)
        return _consumers(
            call,
            await filter_cooperatively(lambda row: row["channel_details"]["connection_name"] == name, rows),
        )


class ConnectionsOfVhost(Resource, path="vhosts/{vhost}/connections"):
    """The connections to one virtual host."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        return Listing(await _rows_in_vhost(call, "connections"))


class AllChannels(Resource, path="channels"):
    """All channels that the caller may see."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        return Listing(await _rows(call, "channels"), _shown)


class OneChannel(Resource, path="channels/{channel}"):
    """One channel, by its name."""

    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """The same as in the list, with its consumers."""
        name = call["channel"]
        channel = await _one(call, "channels", name)
        rows = await _rows(call, "consumers", connection=channel["connection_details"]["name"])
        consumers = await filter_cooperatively(lambda row: row["channel_details"]["name"] == name, rows)
        return {**channel, "consumer_details": await _consumers(call, consumers).answer({})}


class ChannelsOfVhost(Resource, path="vhosts/{vhost}/channels"):
    """The channels in one virtual host."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        return Listing(await _rows_in_vhost(call, "channels"), _shown)


class AllConsumers(Resource, path="consumers"):
    """All consumers that the caller may see."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        rows = await _rows(call, "consumers")
        return _consumers(call, await filter_cooperatively(lambda row: call.may_enter(_vhost_of(row)), rows))


class ConsumersOfVhost(Resource, path="consumers/{vhost}"):
    """The consumers in one virtual host."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        vhost = call.vhost
        return _consumers(
            call,
            await filter_cooperatively(lambda row: _vhost_of(row) == vhost, await _rows(call, "consumers")),
        )


async def consumers_of(call: ApiRequest, queue: QueueRecord) -> Listing[Row]:
    """The consumers of a queue that the caller may see. It costs the nodes less than a list of all consumers."""
    name = {"vhost": queue.vhost, "name": queue.name}
    rows = (await call.node.stats.consumers(queue.vhost, queue.name)).rows
    return _consumers(
        call,
        await filter_cooperatively(
            lambda row: row["queue"] == name and _is_open(call, row, is_change=False), rows
        ),
    )


async def consumers_seen(call: ApiRequest) -> dict[tuple[str, int], Row]:
    """What the caller may know of consumers: tag and channel, by the name of the node and the id of the consumer."""
    return {
        (row["channel_details"]["node"], row["consumer_id"]): {
            "consumer_tag": row["consumer_tag"],
            "channel": row["channel_details"]["name"],
            "connection": row["channel_details"]["connection_name"],
        }
        for row in await _rows(call, "consumers")
        if "consumer_id" in row  # older releases do not tell it
    }


def _consumers(call: ApiRequest, rows: list[Row]) -> Listing[Row]:
    return Listing(
        rows,
        lambda row: {**row, "consumer_timeout": _timeout_ms(call, row)},
        lambda row: (_vhost_of(row), row["consumer_tag"]),
    )


def _timeout_ms(call: ApiRequest, consumer: Row) -> int:
    """How long it may hold a message, as it has asked, or else as its queue says; 0: as long as it likes."""
    queue = call.node.core.metadata.topology.queue(_vhost_of(consumer), consumer["queue"]["name"])
    if queue is None:  # it has gone, or its messages are direct replies
        return 0
    timeout_ms: int = consumer["arguments"].get("x-consumer-timeout") or queue.settings.consumer_timeout_ms
    return timeout_ms


def _vhost_of(consumer: Row) -> str:
    vhost: str = consumer["queue"]["vhost"]
    return vhost


async def _rows_in_vhost(call: ApiRequest, kind: Kind) -> list[Row]:
    vhost = call.vhost
    return await filter_cooperatively(lambda row: row["vhost"] == vhost, await _rows(call, kind))


async def _rows(
    call: ApiRequest, kind: Kind, *, connection: str | None = None, is_change: bool = False
) -> list[Row]:
    """The rows that the caller may see, or may change. Nodes that do not answer are left out."""
    answer = await call.node.stats.clients(kind, connection)
    return await filter_cooperatively(lambda row: _is_open(call, row, is_change=is_change), answer.rows)


async def _connection(call: ApiRequest, *, is_change: bool = False) -> Row:
    """The connection of the path. Raises as `_one`."""
    name = call["connection"]
    return await _one(call, "connections", name, connection=name, is_change=is_change)


async def _one(
    call: ApiRequest, kind: Kind, name: str, *, connection: str | None = None, is_change: bool = False
) -> Row:
    """The row of this name. Raises 404, or 401 if it is closed to the caller."""
    for row in (await call.node.stats.clients(kind, connection)).rows:
        if row["name"] == name:
            if not _is_open(call, row, is_change=is_change):
                raise errors.not_allowed(NO_ACCESS)
            return _shown(row)
    raise errors.not_found()


def _is_open(call: ApiRequest, row: Row, *, is_change: bool) -> bool:
    """Everybody sees what is their own. Who watches the node sees all, and may still close nothing."""
    user = row["user"] if "user" in row else row["channel_details"]["user"]
    return user == call.caller.name or call.has_tag(Tag.ADMINISTRATOR if is_change else Tag.MONITORING)


def _shown(row: Row) -> Row:
    if "traffic" not in row:
        return row
    told = {name: value for name, value in row.items() if name != "traffic"}
    return {**told, "message_stats": message_stats(row["traffic"])}


async def _close(call: ApiRequest, name: str) -> bool:
    return await call.node.stats.close(name, call.headers.get("X-Reason", ""), call.caller.name)
