"""Input that waits for the metadata lease. This is the one place where all protocols get the rule of the metadata.

Invariant: when a session gets a client's bytes, the metadata of this node has every change that any node had answered
before they were sent. Without the lease, the node keeps one read of each client, and reads no more.

A client that has not named its user yet goes on, because its login waits for the lease (metadata_sync.py).
"""

from collections.abc import Container, Mapping

from node.session.clients.connection import ClientConnection
from node.session.interfaces import Output, PauseReading, ResumeReading


class HeldInput:
    """Args:
    connected: the connections whose sockets are open.
    paused: those that back-pressure does not read. They get their bytes when that ends.

    Attributes:
    waiting: the connections whose sockets are not read for the lease.
    """

    __slots__ = ("_connected", "_outputs", "_paused", "waiting")

    def __init__(
        self, connected: Mapping[int, ClientConnection], paused: Container[int], outputs: list[Output]
    ) -> None:
        self._connected = connected
        self._paused = paused
        self._outputs = outputs
        self.waiting: dict[int, ClientConnection] = {}

    def exchange(self, session: ClientConnection, data: bytes, *, is_leased: bool) -> bytes:
        """Take what was read, which may be nothing. Returns what the session may handle now."""
        if is_leased or session.ended or not session.user or not (data or session.conn in self.waiting):
            data, session.held_input = session.held_input + data, b""
            return data
        session.held_input += data
        session.core.reading_paused = True
        self.waiting[session.conn] = session
        self._outputs.append(PauseReading(session.conn))
        return b""

    def release(self, *, is_leased: bool) -> None:
        """Read the sockets again: all of them, or those of ended sessions, for their closing handshakes."""
        for conn, session in list(self.waiting.items()):
            if is_leased or session.ended or conn not in self._connected:
                del self.waiting[conn]
                if conn not in self._paused:
                    session.core.reading_paused = False
                    self._outputs.append(ResumeReading(conn))
