"""`/api/connections`, `/api/channels` and `/api/consumers`: the clients of all nodes, from any node."""

import json
from collections.abc import Callable, Sequence
from functools import partial
from operator import attrgetter
from typing import Any, NamedTuple

from pydantic import Field

from node.broker.metadata.audit.commands import Detail
from node.broker.metadata.records import QueueRecord
from node.management.api import errors
from node.management.api.parsing.models import Model, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.responses.json_writer import EncodedRow, dump
from node.management.api.responses.pagination import (
    Listing,
    column_value,
    fields_needed,
    rows_needed,
    search_text,
    searchable_columns,
    select_columns,
)
from node.management.queries import read_row
from node.management.stats.cluster import split_omitted
from node.management.stats.deliveries import ConsumerFilter, searchable_names
from node.management.stats.local import CONNECTION_SEARCH_COLUMNS, DEFAULT_CLOSE_REASON, Clients, SessionsOf
from node.management.stats.message_stats import message_stats
from node.management.stats.queue_reader import read_queues
from node.management.stats.replicas import ShardCursors
from node.management.stats.sole_clients import SoleClients, find_sole_clients
from node.management.stats.streams import Cursor
from node.session.clients.client import Row, RowKind
from node.session.delivery.consumer_ids import shown_id
from node.session.monitoring.stats import STATES
from node.system.cooperative import map_cooperatively

NO_ACCESS = "User not authorised to access object"
_TRAILING_COLUMNS = (
    "client_address", "client_name", "state", "state_reason", "ack_rate", "oldest_unacked_ms", "without_progress_ms",
)  # fmt: skip
"""They come after all other fields, because scripts count the columns of CSV."""
_CLIENT_NAME_FIELDS = ("user_provided_name", "client_id", "name")
"""The first of these that a connection has is what `sort=client_name` goes by."""
_STATE_SORT_RANKS = {state: rank for rank, state in enumerate(STATES)}


class ConsumerParams(Model):
    only: str = Field("", description=f"Only those in these states, with commas: {', '.join(STATES)}.")


class AllConnections(Resource, path="connections"):
    """Client connections on all nodes."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List the caller's own; with the `monitoring` tag, all of them.

        `sort=client_name` goes by what each client calls itself, or else by its address.
        """
        count, names = rows_needed(request.query), searchable_columns(*CONNECTION_SEARCH_COLUMNS)
        if count is None:
            return await _list_clients(request, "connections", searched=CONNECTION_SEARCH_COLUMNS)
        user = None if request.has_tag(Tag.MONITORING) else request.caller.name
        search = search_text(request.query)
        text = search or request.query.get("name", "")
        rows, omitted = await request.node.stats.first_connections(count, text, user, is_search=bool(search))
        return Listing(rows, names=names, omitted=omitted)


class ConnectionsOfUser(Resource, path="connections/username/{user}"):
    """The connections of one user."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them; empty for an unknown user."""
        return await _list_clients(request, "connections", user=request["user"])

    async def delete(self, request: ApiRequest) -> None:
        """Close them all."""
        user = request["user"]
        if not request.may_act_for(user, Tag.ADMINISTRATOR):
            return
        if await request.node.stats.close_all(user, request.headers.get("X-Reason", "")):
            await _audit_close(request, user, f"closes the connections of {user!r}")


class OneConnection(Resource, path="connections/{connection}"):
    """One connection, by its name."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get its client properties, limits and traffic."""
        return await find_connection(request)

    async def delete(self, request: ApiRequest) -> None:
        """Close it with reply code 320 and the text of the header X-Reason."""
        await find_connection(request, Tag.ADMINISTRATOR)
        if not await close_connection(request, request["connection"]):
            raise errors.not_found()


class ChannelsOfConnection(Resource, path="connections/{connection}/channels"):
    """The channels of one connection."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them."""
        name = (await find_connection(request))["name"]
        rows = await client_rows(
            request, "channels", lambda row: row["connection_details"]["name"] == name, connection=name
        )
        return Listing(rows, _render_row)


class SessionsOfConnection(Resource, path="connections/{connection}/sessions"):
    """The sessions of one AMQP 1.0 connection."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them, with their incoming and outgoing links. 400 for another protocol."""
        if (await find_connection(request))["protocol"] != "AMQP 1-0":
            raise errors.bad_request("connection does not use AMQP 1.0")
        rows = (await request.node.queries.ask_all(SessionsOf(request["connection"]))).rows
        return Listing(sorted(rows, key=lambda row: row["channel_number"]))


class ConsumersOfConnection(Resource, path="connections/{connection}/consumers"):
    """The consumers of one connection."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them. `held_since_ms` is the delivery time of a consumer's oldest unacked message."""
        name = (await find_connection(request))["name"]
        return await _consumers(
            request, lambda row: row["channel_details"]["connection_name"] == name, connection=name
        )


class ConnectionsOfVhost(Resource, path="vhosts/{vhost}/connections"):
    """The connections to one virtual host."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List those that the caller may see."""
        return await _list_clients(request, "connections", vhost=request.vhost)


class AllChannels(Resource, path="channels"):
    """Channels on all nodes."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List the caller's own; with the `monitoring` tag, all of them."""
        return await _list_clients(request, "channels")


class OneChannel(Resource, path="channels/{channel}"):
    """One channel, by its name."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get its counters and consumers."""
        name = request["channel"]
        channel = await _find(request, "channels", name, connection=name.rpartition(" (")[0])
        connection = channel["connection_details"]["name"]
        consumers = await _consumers(
            request, lambda row: row["channel_details"]["name"] == name, connection=connection
        )
        return {**channel, "consumer_details": await consumers.answer({})}


class ChannelsOfVhost(Resource, path="vhosts/{vhost}/channels"):
    """The channels in one virtual host."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List those that the caller may see."""
        return await _list_clients(request, "channels", vhost=request.vhost)


class AllConsumers(Resource, path="consumers"):
    """Consumers on all nodes."""

    @takes(query=ConsumerParams)
    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List those that the caller may see. With `sort=state`, the stuck ones come first, and then the slow ones."""
        return await _chosen_consumers(request, visibility_filter(request))


class ConsumersOfVhost(Resource, path="consumers/{vhost}"):
    """The consumers in one virtual host."""

    @takes(query=ConsumerParams)
    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List those that the caller may see."""
        return await _chosen_consumers(request, visibility_filter(request)._replace(vhosts=[request.vhost]))


def visibility_filter(request: ApiRequest) -> ConsumerFilter:
    return ConsumerFilter(
        request.accessible_vhosts(), None if request.has_tag(Tag.MONITORING) else request.caller.name
    )


async def _chosen_consumers(request: ApiRequest, visible: ConsumerFilter) -> Listing[Row]:
    """The nodes send only the rows that the answer needs."""
    query, only = request.query, request.params(ConsumerParams).only
    states = only.split(",") if only else []
    if not set(states) <= set(STATES):
        raise errors.bad_request(f"only must be one or more of {', '.join(STATES)}, with commas")
    is_by_state = query.get("sort") == "state"
    choice = visible._replace(states=states, is_by_state=is_by_state)
    if first := rows_needed({**query, "sort": ""} if is_by_state else query):
        choice = choice._replace(first=first, text=query.get("name", "").lower(), search=search_text(query))
    reported = await request.node.queries.ask_all(Clients("consumers", choice=choice))
    rows, omitted = await split_omitted(reported.rows)
    return _consumer_listing(request, rows, omitted=omitted)


async def consumers_of(request: ApiRequest, queue: QueueRecord) -> Listing[Row]:
    """The consumers of a queue that the caller may see. It costs the nodes less than a list of all consumers."""
    name = {"vhost": queue.vhost, "name": queue.name}
    return await _consumers(request, lambda row: row["queue"] == name, queue=(queue.vhost, queue.name))


async def visible_consumers(request: ApiRequest) -> dict[tuple[str, int], Row]:
    """Tag, channel and connection of the visible consumers of the path's queue, by (member name, consumer id)."""
    return {
        _consumer_key(row): {
            "consumer_tag": row["consumer_tag"],
            "channel": row["channel_details"]["name"],
            "connection": row["channel_details"]["connection_name"],
        }
        for row in await client_rows(request, "consumers", queue=(request.vhost, request["queue"]))
    }


async def _consumers(request: ApiRequest, matches: Callable[[Row], bool], **narrowing: Any) -> Listing[Row]:
    return _consumer_listing(request, await client_rows(request, "consumers", matches, **narrowing))


def _consumer_listing(
    request: ApiRequest, rows: list[Row], omitted: tuple[int, int] = (0, 0)
) -> Listing[Row]:
    clients: dict[int, SoleClients] = {}
    cursors: dict[tuple[str | None, int], Cursor] = {}
    is_loaded = False

    async def load(rows: Sequence[Row]) -> None:
        nonlocal is_loaded
        if is_loaded:
            return
        is_loaded, single_active, streams = True, {}, {}

        def note(row: Row) -> None:
            if (queue := _queue_of(request, row)) is not None and queue.settings.single_active:
                single_active[queue.uid] = queue
            elif queue is not None and queue.settings.is_stream:
                streams[queue.uid] = queue

        await map_cooperatively(note, rows)
        reader = await read_queues(request.node.stats, single_active.values())
        clients.update(await find_sole_clients(request.node.queries, reader, single_active.values()))
        cursors.update(await stream_cursors_of(request, streams))

    async def prepare_sort(rows: Sequence[Row], column: str) -> None:
        if column.startswith(("active", "activity_status", "stream")):
            await load(rows)

    return Listing(
        rows,
        partial(_show_consumer, request, clients, cursors),
        lambda row: (_vhost_of(row), row["consumer_tag"]),
        lambda column: (
            (lambda row: _STATE_SORT_RANKS.get(row.get("state", ""), len(STATES)))
            if column == "state"
            else None
        ),
        load,
        prepare_sort=prepare_sort,
        names=searchable_names,
        omitted=omitted,
    )


async def stream_cursors_of(
    request: ApiRequest, streams: dict[int, QueueRecord]
) -> dict[tuple[str | None, int], Cursor]:
    """Of the readers of these streams, by `_consumer_key`. Those of a shard that is out of reach are missing."""
    found = await request.node.stats.query_shards(
        {each.group for each in streams.values()},
        lambda gids: ShardCursors(gids, [uid for uid, each in streams.items() if each.group in gids]),
    )
    cursors = await map_cooperatively(partial(read_row, Cursor), found.rows)
    return {(request.view.names.get(each.node), each.consumer_id): each for each in cursors}


def _show_consumer(
    request: ApiRequest,
    clients: dict[int, SoleClients],
    cursors: dict[tuple[str | None, int], Cursor],
    row: Row,
) -> Row:
    """Add what depends on its queue. Its own timeout, or that which its node gave it, comes before the queue's."""
    queue = _queue_of(request, row)
    last = {name: row[name] for name in _TRAILING_COLUMNS if name in row}
    row = {name: value for name, value in row.items() if name not in last}
    of_node_ms = row.pop("consumer_timeout", 0)
    if queue is None:
        return {**with_shown_id(row), "consumer_timeout": 0, **last}
    timeout_ms = (
        row["arguments"].get("x-consumer-timeout") or of_node_ms or queue.settings.consumer_timeout_ms
    )
    shown = {**with_shown_id(row), "consumer_timeout": timeout_ms}
    active = clients[queue.uid].consumer if queue.uid in clients else None
    if active is not None:
        is_active = (request.view.names.get(active[0]), active[1]) == _consumer_key(row)
        shown |= {"active": is_active, "activity_status": "single_active" if is_active else "waiting"}
    if (cursor := cursors.get(_consumer_key(row))) is not None:
        shown["stream"] = {"offset": cursor.offset, "lag": cursor.lag, "missed": cursor.missed}
        if cursor.is_standby:
            shown |= {"active": False, "activity_status": "waiting"}
    return shown | last


def with_shown_id(row: Row) -> Row:
    return {**row, "consumer_id": shown_id(row["consumer_id"])}


def _queue_of(request: ApiRequest, consumer: Row) -> QueueRecord | None:
    """None: it has gone, or the consumer's messages are direct replies."""
    return request.metadata.topology.queue(_vhost_of(consumer), consumer["queue"]["name"])


def _consumer_key(consumer: Row) -> tuple[str, int]:
    """The name of its member, and its id there."""
    channel = consumer["channel_details"]
    return channel.get("process", channel["node"]), consumer["consumer_id"]


def _vhost_of(consumer: Row) -> str:
    vhost: str = consumer["queue"]["vhost"]
    return vhost


class _PackedRow(NamedTuple):
    """A row as it is sent, and what sorts and finds it. It takes a quarter of the memory of a dict."""

    vhost: str
    name: str
    value: Any
    names: Sequence[str | None]
    encoded: EncodedRow


async def _list_clients(
    request: ApiRequest,
    kind: RowKind,
    *,
    vhost: str | None = None,
    user: str | None = None,
    searched: Sequence[str] = (),
) -> Listing[_PackedRow]:
    """Connections or channels. The nodes send only what the answer needs."""
    query, omitted = request.query, 0
    if not request.has_tag(Tag.MONITORING):
        if user is not None and not request.may_act_for(user, Tag.MONITORING):
            return Listing([])
        user = request.caller.name
    searched = searched if search_text(query) else ()
    sort, columns, fields = query.get("sort", ""), query.get("columns", ""), fields_needed(query)

    def pack(row: Row | int) -> _PackedRow | None:
        nonlocal omitted
        if isinstance(row, int):
            omitted += row
            return None
        shown = _render_row(row)
        encoded = EncodedRow(dump(select_columns(shown, columns)))
        return _PackedRow(
            row["vhost"], row["name"], _sort_value(shown, sort), tuple(map(row.get, searched)), encoded
        )

    sent = (
        None
        if fields is None
        else [
            "vhost",
            "name",
            *searched,
            *(_CLIENT_NAME_FIELDS if sort == "client_name" else ()),
            *["traffic" if each == "message_stats" else each for each in fields],
        ]
    )
    head = None if query.get("name") or search_text(query) else rows_needed(query)
    reported = await request.node.queries.ask_all(
        Clients(kind, vhost=vhost, user=user, fields=sent, head=head), pack
    )
    return Listing(
        reported.rows,
        lambda row: json.loads(row.encoded),
        attrgetter("vhost", "name"),
        lambda _column: attrgetter("value"),
        encode=attrgetter("encoded"),
        names=attrgetter("names"),
        omitted=(omitted, 0),
    )


def _sort_value(row: Row, column: str) -> Any:
    if column == "client_name":
        return next(row[field] for field in _CLIENT_NAME_FIELDS if row.get(field))
    return column_value(row, column)


async def client_rows(
    request: ApiRequest, kind: RowKind, matches: Callable[[Row], bool] = lambda _: True, **narrowing: Any
) -> list[Row]:
    """Those that match, and that the caller may see. Unreachable nodes are left out.

    `narrowing`: fields of `Clients`, which spare the nodes work.
    """
    reported = await request.node.queries.ask_all(
        Clients(kind, **narrowing), lambda row: row if _may_access(request, row) and matches(row) else None
    )
    return reported.rows


async def find_connection(request: ApiRequest, tag: Tag = Tag.MONITORING) -> Row:
    """The connection of the path. Raises as `_find`."""
    name = request["connection"]
    return await _find(request, "connections", name, connection=name, tag=tag)


async def _find(
    request: ApiRequest, kind: RowKind, name: str, *, connection: str | None = None, tag: Tag = Tag.MONITORING
) -> Row:
    """The row with this name. Raises 404, or 401 if the caller may not access it."""
    for row in (await request.node.queries.ask_all(Clients(kind, connection))).rows:
        if row["name"] == name:
            if not _may_access(request, row, tag):
                raise errors.not_allowed(NO_ACCESS)
            return _render_row(row)
    raise errors.not_found()


def _may_access(request: ApiRequest, row: Row, tag: Tag = Tag.MONITORING) -> bool:
    """Users may see and close their own connections. Monitoring sees all; only administrators close all."""
    return request.may_act_for(row["user"] if "user" in row else row["channel_details"]["user"], tag)


def _render_row(row: Row) -> Row:
    if "traffic" not in row:
        return row
    fields = {name: value for name, value in row.items() if name != "traffic"}
    return {**fields, "message_stats": message_stats(row["traffic"])}


async def close_connection(request: ApiRequest, name: str) -> bool:
    is_closed = await request.node.stats.close(name, request.headers.get("X-Reason", ""))
    if is_closed:
        await _audit_close(request, name, f"closes connection {name!r}")
    return is_closed


async def _audit_close(request: ApiRequest, name: str, text: str) -> None:
    text = f"{text}: {request.headers.get('X-Reason') or DEFAULT_CLOSE_REASON}"
    await request.node.changes.record(request.caller, Detail("connection", "closed", name=name, text=text))
