"""The query about the publishers and subscriptions of a node's clients of the stream protocol, and its answer."""

from collections.abc import Iterator
from typing import Literal

from cluster.types import Query
from node.management.stats.local import LocalStats
from node.protocols.stream.session.session import StreamSession
from node.session.clients.client import Row

Role = Literal["publishers", "consumers"]


class StreamClients(Query, about="stream clients"):
    """Optionally only those of one `connection`."""

    role: Role
    connection: str | None = None


def answer_stream_clients(stats: LocalStats, query: StreamClients) -> Iterator[Row | None]:
    for session in stats.view.clients.sessions():
        yield None  # thousands of sessions may have no row
        if not isinstance(session, StreamSession) or session.ended:
            continue
        if query.connection is not None and stats.name_of(session.conn) != query.connection:
            continue
        rows = list(session.publisher_rows() if query.role == "publishers" else session.subscription_rows())
        if rows and (socket := stats.socket_stats_of(session.conn)):
            peer = {name: socket[name] for name in ("name", "peer_host", "peer_port")}
            details = {**peer, **stats.origin, "user": session.user}
            for row in rows:
                queue = {"name": row["queue"], "vhost": session.vhost}
                yield {**row, "queue": queue, "connection_details": details}
