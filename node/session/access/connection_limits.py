"""Connections that count for the limit of their user, or of their vhost.

The metadata group counts them, so that the limit holds for all nodes together. Only connections with a limit cost an
entry of its log. A connection counts until its session is closed in that group.

The HTTP API's internal clients do not count, so that operators can still work at a limit.
"""

from collections.abc import Iterable

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.metadata.records import Owner
from node.session.clients.client import ClientSession


def is_counted(session: ClientSession, vhost: str) -> bool:
    return not session.is_internal and session.node.metadata.limits.has_connection_limit(session.user, vhost)


def submit(session: ClientSession, request_id: int, vhost: str) -> None:
    """The reply is an error if a limit is reached. A connection that is in its vhost already counts anyway."""
    session.has_metadata_state = True  # its session must be closed in the metadata group
    is_open = bool(session.vhost)
    session.node.submit(
        METADATA_GROUP, changes.count_connection(request_id, session.id, session.user, vhost, is_open=is_open)
    )


def register_open_connections(sessions: Iterable[ClientSession]) -> None:
    """A limit has changed: count also those connections that were open before there was one."""
    for session in sessions:
        limits, owner = session.node.metadata.limits, Owner(session.node.node_id, session.id)
        if not (session.ended or limits.is_connection_counted(owner)) and is_counted(session, session.vhost):
            submit(session, 0, session.vhost)
