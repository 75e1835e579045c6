"""Input that waits for the metadata lease. This is the one place where all protocols get the rule of the metadata.

Invariant: when a session gets a client's bytes, the metadata of this node has every change that any node had answered
before they were sent. Without the lease, the node keeps one read of each client, and reads no more. That read
goes behind what the publish rate has held back. It cannot be refused, so the input budget is not asked for it.

A client that has not named its user yet goes on, because its login waits for the lease (metadata_sync.py).
"""

from collections.abc import Container

from node.session.clients.connection import ClientConnection
from node.session.flow_control.input_budget import InputBudget
from node.session.flow_control.read_gate import Hold, ReadGate


class HeldInput:
    """`connected` has the connections whose sockets are open, and `waiting` those that are not read for the lease."""

    __slots__ = ("_connected", "_gate", "_input_budget", "waiting")

    def __init__(self, connected: Container[int], gate: ReadGate, input_budget: InputBudget) -> None:
        self._connected = connected
        self._gate = gate
        self._input_budget = input_budget
        self.waiting: dict[int, ClientConnection] = {}

    def exchange(self, session: ClientConnection, data: bytes, *, is_leased: bool) -> bytes:
        """Take what was read, which may be nothing. Returns what the session may handle now."""
        if is_leased or session.ended or not session.user or not (data or session.conn in self.waiting):
            data, session.held_input = session.held_input + data, b""
            if session.conn in self._input_budget.budget.holders:
                self._input_budget.release_held(session)
            return data
        session.held_input += data
        self.waiting[session.conn] = session
        self._gate.hold(session, Hold.LEASE)
        return b""

    def release(self, *, is_leased: bool) -> None:
        """Read the sockets again: all of them, or those of ended sessions, for their closing handshakes."""
        for conn, session in list(self.waiting.items()):
            if is_leased or session.ended or conn not in self._connected:
                del self.waiting[conn]
                self._gate.release(session, Hold.LEASE)
