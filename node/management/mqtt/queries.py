"""What other nodes know of MQTT sessions: the replicas of their home shards, and the nodes of their connections."""

from base64 import b64encode
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any, Final

from cluster.types import Query
from node.broker.queues.mqtt.queries import read_sessions
from node.broker.queues.mqtt.state import MqttState
from node.management.administration import Administration
from node.management.queries import Queries
from node.management.stats.shard_queries import ShardQuery
from node.management.view.live import MqttClients
from node.management.view.node import NodeView
from node.protocols.mqtt.session.service import SessionOwner

FILTERS_MAX: Final = 2000
"""After so many filters, a response has no further session."""


class ShardSessions(ShardQuery, about="mqtt sessions"):
    """One page of `read_sessions` in base64, for one shard. A read barrier makes it current, without a log entry."""

    vhost: int
    client_id: str
    count: int
    is_exact: bool


class SessionQuery(Query):
    """Names each session by its client id, connection and uid, so its cost does not grow with the node's clients."""

    sessions: list[Any]


class SessionConnections(SessionQuery, about="mqtt connections"):
    """A client id and its connection, for each session that is still here."""


class SessionFilters(SessionQuery, about="mqtt filters"):
    """For each session, its client id with None, and then with each filter and its packed options."""


def register_queries(
    queries: Queries, view: NodeView, changes: Administration, name_of: Callable[[int], str]
) -> None:
    service = view.mqtt
    queries.serve(ShardSessions, lambda query: _sessions(view, changes, query))
    queries.serve(SessionConnections, lambda query: _connections(service, query.sessions, name_of))
    queries.serve(SessionFilters, lambda query: _answer_filters(service, query.sessions))


async def _sessions(
    view: NodeView, changes: Administration, query: ShardSessions
) -> AsyncIterator[list[Any]]:
    [shard] = query.shards
    if not await changes.shard_barrier(shard):
        yield [[]]
        return
    state = view.shards[shard].state_of(MqttState)
    page = read_sessions(state, query.vhost, query.client_id, query.count, is_exact=query.is_exact)
    yield [[shard], b64encode(page).decode()]


def _connections(service: MqttClients, named: list[Any], name_of: Callable[[int], str]) -> Iterator[Any]:
    for client_id, session in _find_sessions(service, named):
        if session is not None:
            row = {"name": name_of(session.conn), "protocol": session.protocol, "address": session.peer}
            yield (
                client_id,
                row | {"subscription_count": len(session.filters), "backlog": session.backlog_counts},
            )


def _answer_filters(service: MqttClients, named: list[Any]) -> Iterator[Any]:
    count = 0
    for client_id, session in _find_sessions(service, named):
        if count >= FILTERS_MAX:
            return
        yield client_id, None
        for topic_filter, subscription in (dict(session.filters) if session is not None else {}).items():
            count += 1
            yield client_id, (topic_filter, subscription.pack())


def _find_sessions(service: MqttClients, named: list[Any]) -> Iterator[tuple[str, SessionOwner | None]]:
    for client_id, connection, uid in named:
        session = service.sessions.get(connection)
        yield client_id, session if session is not None and session.uid == uid else None
