"""A protocol core of STOMP after its handshake, without a node."""

from node.protocols.stomp.connection.connection import Connection
from node.protocols.stomp.connection.requests import SessionNaming
from node.protocols.stomp.options import StompOptions
from node.protocols.stomp.session.destinations import resolve
from tests.protocols.stomp.client import frame


def connected(headers: str = "accept-version:1.2", **options: int) -> Connection:
    connection = Connection(StompOptions(**options), 0)
    connection.receive_data(frame(f"CONNECT {headers}"), 0)
    connection.accept(SessionNaming("session", resolve, lambda: "temporary"))
    return connection
