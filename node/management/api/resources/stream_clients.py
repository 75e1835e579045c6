"""`/api/stream/...`: the clients of the stream protocol on all nodes, in the form of RabbitMQ's plugin."""

from collections.abc import Sequence
from typing import Any

from node.management.api import errors
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.resources.connections import (
    client_rows,
    close_connection,
    find_connection,
    stream_cursors_of,
    with_shown_id,
)
from node.management.api.responses.pagination import Listing
from node.management.stats.stream_clients import Role, StreamClients
from node.management.stats.streams import Cursor
from node.session.clients.client import Row
from node.system.cooperative import filter_cooperatively, map_cooperatively

PROTOCOL = "stream"


class StreamConnections(Resource, path="stream/connections"):
    """Connections of the stream protocol."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List the caller's own; with the `monitoring` tag, all of them."""
        return Listing(await client_rows(request, "connections", lambda row: _matches_request(request, row)))


class StreamConnectionsOfVhost(StreamConnections, path="stream/connections/{vhost}"):
    """Connections of the stream protocol to one virtual host."""


class OneStreamConnection(Resource, path="stream/connections/{vhost}/{connection}"):
    """One connection of the stream protocol."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get its client properties, limits and traffic."""
        return await _find_stream_connection(request)

    async def delete(self, request: ApiRequest) -> None:
        """Close it. The text of the header X-Reason goes to the audit log, and not to the client."""
        if not await close_connection(
            request, (await _find_stream_connection(request, Tag.ADMINISTRATOR))["name"]
        ):
            raise errors.not_found()


class StreamPublishers(Resource, path="stream/publishers"):
    """Publishers of the stream protocol."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List those that the caller may see. `reference` is a publisher's name; a compressed batch counts once."""
        return Listing(await _rows_of_role(request, "publishers"), identify=_stream_of)


class StreamPublishersOfVhost(StreamPublishers, path="stream/publishers/{vhost}"):
    """Publishers of the stream protocol in one virtual host."""


class PublishersOfStream(StreamPublishers, path="stream/publishers/{vhost}/{queue}"):
    """Publishers of the stream protocol to one stream."""


class PublishersOfStreamConnection(
    StreamPublishers, path="stream/connections/{vhost}/{connection}/publishers"
):
    """The publishers of one connection of the stream protocol."""


class StreamConsumers(Resource, path="stream/consumers"):
    """Subscriptions of the stream protocol."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List those that the caller may see. `offset_lag` is missing while a stream's shard is out of reach."""
        rows = await _rows_of_role(request, "consumers")
        return Listing(await _with_lags(request, rows), identify=_stream_of)


class StreamConsumersOfVhost(StreamConsumers, path="stream/consumers/{vhost}"):
    """Subscriptions of the stream protocol in one virtual host."""


class ConsumersOfStreamConnection(StreamConsumers, path="stream/connections/{vhost}/{connection}/consumers"):
    """The subscriptions of one connection of the stream protocol."""


def _matches_request(request: ApiRequest, connection: Row) -> bool:
    return connection["protocol"] == PROTOCOL and request.path.get("vhost") in (None, connection["vhost"])


async def _find_stream_connection(request: ApiRequest, tag: Tag = Tag.MONITORING) -> Row:
    """The connection of the path. Raises 404, or 401 if the caller may not access it."""
    connection = await find_connection(request, tag)
    if not _matches_request(request, connection):
        raise errors.not_found()
    return connection


async def _rows_of_role(request: ApiRequest, role: Role) -> list[Row]:
    """Those that the path names, and that the caller may see. Unreachable nodes are left out."""
    path = request.path
    connection = (await _find_stream_connection(request))["name"] if "connection" in path else None

    def is_listed(row: Row) -> bool:
        vhost, stream = _stream_of(row)
        is_named = path.get("vhost") in (None, vhost) and path.get("queue") in (None, stream)
        return is_named and request.may_act_for(row["connection_details"]["user"], Tag.MONITORING)

    reported = await request.node.queries.ask_all(StreamClients(role, connection))
    return await filter_cooperatively(is_listed, reported.rows)


async def _with_lags(request: ApiRequest, rows: Sequence[Row]) -> list[Row]:
    """A subscription that has got nothing yet shows the offset that it waits for."""

    def with_lag(row: Row) -> Row:
        details = row["connection_details"]
        cursor: Cursor | None = cursors.get((details.get("process", details["node"]), row["consumer_id"]))
        if cursor is None:
            return with_shown_id(row)
        return {
            **with_shown_id(row),
            "offset": row["offset"] if row["consumed"] else cursor.offset,
            "offset_lag": cursor.lag,
        }

    streams = await map_cooperatively(lambda row: request.metadata.topology.queue(*_stream_of(row)), rows)
    cursors = await stream_cursors_of(request, {each.uid: each for each in streams if each is not None})
    return await map_cooperatively(with_lag, rows)


def _stream_of(row: Row) -> tuple[str, str]:
    return row["queue"]["vhost"], row["queue"]["name"]
