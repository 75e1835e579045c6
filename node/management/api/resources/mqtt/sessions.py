"""`/api/mqtt/sessions` and `/api/mqtt/subscriptions`.

The home shards list the sessions. The metadata has the filters of a persistent one; only its node has those of a clean
one. As with connections, users see their own, and monitoring sees all.
"""

import asyncio
from base64 import b64decode
from bisect import bisect_right
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from functools import partial
from operator import attrgetter, itemgetter
from typing import Any, Final

from cluster.roster import node_name_of
from node.broker.metadata.audit.commands import Detail
from node.broker.queues.mqtt import commands as mqtt_commands
from node.broker.queues.mqtt.pages import SessionInfo, decode_sessions
from node.broker.queues.mqtt.queries import PAGE_BYTES_MAX, PAGE_ITEMS_MAX
from node.broker.topics.subscriptions import Subscription, session_queue_name
from node.management.api import errors
from node.management.api.parsing.models import takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.resources.connections import NO_ACCESS
from node.management.api.resources.mqtt.paging import PageParams, Rows, check_text, page_of
from node.management.api.responses.sorting import sorted_cooperatively
from node.management.interfaces import UnansweredError
from node.management.mqtt.queries import (
    FILTERS_MAX,
    SessionConnections,
    SessionFilters,
    SessionQuery,
    ShardSessions,
)
from node.management.stats.queue_reader import read_queues
from node.session.clients.client import Row
from node.system.cooperative import map_cooperatively, yield_if_due, yield_to_loop

FIRST_QUERY_ROWS: Final = 128
SHARD_ROWS_MAX: Final = PAGE_ITEMS_MAX
"""Sessions that the first query reads of a shard, and that later ones do. Each visits all of the shard's."""
BATCH_SIZE: Final = 128
"""Sessions about which their nodes are asked at once."""
CURSOR_SEPARATOR: Final = "\0"
"""In a cursor, between a client id and a filter. Neither can have it."""


class MqttSessions(Resource, path="mqtt/sessions/{vhost}"):
    """The MQTT sessions of a virtual host: clean and persistent ones, with or without a connection."""

    @takes(query=PageParams)
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """List the caller's own by client id; with the `monitoring` tag, all. Returns `items` and `next`."""
        vhost, params = request.vhost, request.params(PageParams)
        return await page_of(_session_rows(request, vhost, params.cursor), params)


class MqttSession(Resource, path="mqtt/sessions/{vhost}/{client_id}"):
    """One MQTT session, by its client id."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get it with its subscriptions. These are null if the node of a clean session does not respond."""
        session = await _session(request, Tag.MONITORING)
        [row] = await _show(request, [session])
        filters = (await _filters(request, [session])).get(session.client_id)
        shown = None if filters is None else await map_cooperatively(_show_subscription, filters)
        return {**row, "subscriptions": shown}

    async def delete(self, request: ApiRequest) -> None:
        """End it with its subscriptions and waiting messages. Its connection is closed, and its will is sent."""
        session = await _session(request, Tag.ADMINISTRATOR)
        vhost, client_id, view = request.vhost, session.client_id, request.view
        await request.require_access("configure", "queue", session_queue_name(client_id), as_subscriber=True)
        if not await request.node.changes.submit(
            request.caller,
            f"delete the MQTT session {client_id!r} in vhost {vhost!r}",
            view.mqtt.shard_of(vhost, client_id),
            partial(mqtt_commands.delete_session, vhost=session.vhost, client_id=client_id),
            subject=Detail("mqtt_session", "deleted", vhost, request["client_id"]),
        ):
            raise errors.not_found()


class MqttSubscriptions(Resource, path="mqtt/subscriptions/{vhost}"):
    """The subscriptions of the MQTT sessions in a virtual host."""

    @takes(query=PageParams)
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """List them by client id and filter, for the sessions that the caller may see. Returns `items` and `next`."""
        vhost, params = request.vhost, request.params(PageParams)
        return await page_of(_subscription_rows(request, vhost, params.cursor), params)


# From the home shards


async def _session(request: ApiRequest, tag: Tag) -> SessionInfo:
    """The session of the path. Raises 404, or 401 if it is another user's and the caller lacks the tag."""
    found = await _find(request, request.vhost, check_text("the client id", request["client_id"]))
    if not found:
        raise errors.not_found()
    if not request.may_act_for(found[0].user, tag):
        raise errors.not_allowed(NO_ACCESS)
    return found[0]


async def _find(request: ApiRequest, vhost: str, client_id: str) -> list[SessionInfo]:
    if not request.metadata.subscribers.shard_count:
        return []
    shard = request.view.mqtt.shard_of(vhost, client_id)
    query = ShardSessions([shard], request.metadata.vhosts.uid_of(vhost), client_id, 1, True)
    return decode_sessions(await _read(request, query))


async def _read(request: ApiRequest, query: ShardSessions) -> bytes:
    """The page refreshes its lists by itself, so a replica is asked. Raises UnansweredError."""
    (page,) = await request.node.stats.query_shard(query)
    await yield_to_loop()  # the pages of all shards may come in one turn
    return b64decode(page)


async def _batches(request: ApiRequest, vhost: str, after: str) -> AsyncGenerator[list[SessionInfo]]:
    """The sessions that the caller may see, merged from all home shards in the order of their client ids."""
    uid = request.metadata.vhosts.uid_of(vhost)
    # How far each shard that has more was read.
    reached = dict.fromkeys(range(1, request.metadata.subscribers.shard_count + 1), after)
    waiting: list[SessionInfo] = []

    async def read(shard: int) -> None:
        count = FIRST_QUERY_ROWS if reached[shard] == after else SHARD_ROWS_MAX
        page = await _read(request, ShardSessions([shard], uid, reached[shard], count, False))
        sessions = decode_sessions(page)
        waiting.extend([each for each in sessions if request.may_act_for(each.user, Tag.MONITORING)])
        reached[shard] = sessions[-1].client_id if sessions else ""
        if len(sessions) < count and len(page) < PAGE_BYTES_MAX:
            del reached[shard]

    while reached:
        # Only the shards that hold up the merge, or soon will.
        middle = sorted(reached.values())[(len(reached) - 1) // 2]
        await asyncio.gather(*[read(shard) for shard, last in reached.items() if last <= middle])
        ordered = await sorted_cooperatively(waiting, attrgetter("client_id"))
        end = (
            bisect_right(ordered, min(reached.values()), key=attrgetter("client_id"))
            if reached
            else len(ordered)
        )
        waiting[:] = ordered[end:]
        for start in range(0, end, BATCH_SIZE):
            yield ordered[start : min(start + BATCH_SIZE, end)]


async def _session_rows(request: ApiRequest, vhost: str, after: str) -> Rows:
    async with aclosing(_batches(request, vhost, after)) as batches:
        async for sessions in batches:
            for row in await _show(request, sessions):
                yield row["client_id"], row


async def _subscription_rows(request: ApiRequest, vhost: str, cursor: str) -> Rows:
    client_id, _, after = cursor.partition(CURSOR_SEPARATOR)
    begun = await _find(request, vhost, client_id) if client_id else []
    sessions = [each for each in begun if request.may_act_for(each.user, Tag.MONITORING)]
    async with aclosing(_batches(request, vhost, client_id)) as batches:
        while sessions or (sessions := await anext(batches, [])):
            found = await _filters(request, sessions)
            if sessions[0].client_id not in found:
                raise UnansweredError(
                    f"the node of the client {sessions[0].client_id[:100]!r} does not respond"
                )
            while sessions and (filters := found.get(sessions[0].client_id)) is not None:
                session = sessions.pop(0)
                owner = {"vhost": vhost, "client_id": session.client_id, "user": session.user}
                for each in filters:
                    if session.client_id != client_id or each[0] > after:
                        yield (
                            f"{session.client_id}{CURSOR_SEPARATOR}{each[0]}",
                            owner | _show_subscription(each),
                        )
                    await yield_if_due()


# From the metadata and the nodes


async def _show(request: ApiRequest, sessions: Sequence[SessionInfo]) -> list[Row]:
    connections = dict(await _query_session_nodes(request, SessionConnections, sessions))
    queues = {each.client_id: request.metadata.topology.queue_by_uid(each.queue_uid) for each in sessions}
    reader = await read_queues(request.node.stats, [queue for queue in queues.values() if queue is not None])

    def show(session: SessionInfo) -> Row:
        connection, queue = connections.get(session.client_id, {}), queues[session.client_id]
        counts = reader.counts(queue) if queue else connection.get("backlog") if session.node else (0, 0)
        ready, unacked, *_ = counts or (None, None)
        total = sum(counts[:2]) + (reader.delayed_or_outgoing(queue) if queue else 0) if counts else None
        backlog = {"messages_ready": ready, "messages_unacknowledged": unacked, "messages_total": total}
        return _show_session(request, session, connection) | backlog

    return await map_cooperatively(show, sessions)


def _show_session(request: ApiRequest, session: SessionInfo, connection: Row) -> Row:
    """`connection` is empty if there is none, or its node does not respond."""
    queue = request.metadata.subscribers.queue(session.queue_uid)
    count = len(queue.filters) if queue else connection.get("subscription_count", None if session.node else 0)
    return {
        "vhost": request["vhost"],
        "client_id": session.client_id,
        "user": session.user,
        "connected": session.node != 0,
        "node": node_name_of(request.view.names.get(session.node, "")) or None,
        "connection": connection.get("name") or None,
        "address": connection.get("address"),
        "protocol": connection.get("protocol"),
        "session_expiry_s": session.expiry_s,
        "expires_at_ms": session.expires_ts or None,
        "queue": session_queue_name(session.client_id) if queue else None,
        "subscription_count": count,
        "has_will": session.has_will,
        "awaiting_pubrel": session.received_count,
        "awaiting_pubcomp": session.released_count,
    }


async def _filters(request: ApiRequest, sessions: Sequence[SessionInfo]) -> dict[str, list[tuple[str, int]]]:
    """The sorted filters with their packed options, by client id.

    A session is missing if its node does not respond, or if those before it have very many.
    """
    found: dict[str, list[tuple[str, int]]] = {}
    budget, clean = FILTERS_MAX, list[SessionInfo]()
    for session in sessions:
        queue = request.metadata.subscribers.queue(session.queue_uid)
        if queue is None and session.node:
            clean.append(session)
        elif budget > 0:
            items = list(queue.filters.items()) if queue is not None else []
            found[session.client_id] = await map_cooperatively(lambda each: (each[0], each[1].pack()), items)
            budget -= len(items)
    for client_id, subscription in await _query_session_nodes(request, SessionFilters, clean):
        if subscription is None:
            found[client_id] = []
        else:
            found[client_id].append(tuple(subscription))
        await yield_if_due()
    return {
        client_id: await sorted_cooperatively(filters, itemgetter(0)) for client_id, filters in found.items()
    }


def _show_subscription(packed: tuple[str, int]) -> Row:
    qos, no_local, retain_as_published, identifier = Subscription.unpack(packed[1])
    return {
        "filter": packed[0],
        "qos": qos,
        "no_local": no_local,
        "retain_as_published": retain_as_published,
        "identifier": identifier or None,
    }


async def _query_session_nodes(
    request: ApiRequest, kind: type[SessionQuery], sessions: Sequence[SessionInfo]
) -> list[Any]:
    """The rows of the nodes at which these sessions are connected."""
    by_node: dict[int, list[tuple[str, int, int]]] = {}
    for session in sessions:
        if session.node:
            by_node.setdefault(session.node, []).append(
                (session.client_id, session.connection, session.session)
            )
    responses = await asyncio.gather(
        *[request.node.queries.ask(node, kind(named)) for node, named in by_node.items()]
    )
    return [row for rows in responses for row in rows or ()]
