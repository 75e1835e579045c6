"""After each turn: a paused socket has a reason, and no reason outlasts its cause.

It looks only at paused sockets, so it costs next to nothing while there are none.
"""

from collections.abc import Callable

from node.core import NodeCore
from node.session.clients.client import ClientSession
from node.session.flow_control.read_gate import Hold
from node.session.interfaces import Output, PauseReading, ResumeReading
from tests.sim.checks.history import Violation

GRACE_MS = 500
"""A reason may need a tick to end."""
TURN_MS_MAX = 100
"""No more counts of the time between two turns, because the node may have stood still."""

CAUSES: dict[Hold, Callable[[ClientSession], object]] = {
    Hold.PENDING_BYTES: lambda each: 2 * each.pending_bytes >= each.context.pressure._connection_bytes_max,
    Hold.NODE_SHARE: lambda each: (
        2 * each.context.pressure.pending_bytes > each.context.pressure.submitted.bytes_max
    ),
    Hold.ALARM: lambda each: (
        each.context.pressure.shortage or each.vhost in each.context.pressure.full_vhosts
    ),
    Hold.PUBLISH_RATE: lambda each: each.conn in each.context.throttles._waiting,
    Hold.PACING: lambda each: each.pause_count,
    Hold.BACKLOG: lambda each: each.core.has_backlog,
    Hold.INPUT_BUDGET: lambda each: each in each.context.input_budget.waiting.owners,
    Hold.HELD_QUEUE: lambda each: each in each.context.pressure.held_up,
    Hold.UNREAD_REPLIES: lambda each: not each.writable,
    Hold.LEASE: lambda each: not each.node.lease.is_valid,
}
assert CAUSES.keys() == set(Hold), "each reason needs its cause"


class ReadGateChecks:
    """For one process. It follows the outputs, as the sockets do."""

    def __init__(self, core: NodeCore) -> None:
        self._core = core
        self._paused: set[int] = set()
        self._causeless: dict[tuple[int, Hold], int] = {}  # for how many milliseconds
        self._checked_ms = 0

    def check(self, outputs: list[Output], now_ms: int) -> None:
        for output in outputs:
            if type(output) is PauseReading:
                self._paused.add(output.conn)
            elif type(output) is ResumeReading:
                self._paused.discard(output.conn)
        frontend, node = self._core.frontend, self._core.node_id
        passed_ms, self._checked_ms = min(now_ms - self._checked_ms, TURN_MS_MAX), now_ms
        before, self._causeless = self._causeless, {}
        for conn in list(self._paused):
            if (session := frontend._sessions.get(conn)) is None:
                self._paused.remove(conn)
                continue
            if not session.holds and not any(
                type(each) is ResumeReading and each.conn == conn for each in session.context.outputs
            ):
                raise Violation("paused without a reason", f"connection {conn} of n{node}")
            for reason, has_cause in CAUSES.items():
                if session.holds & reason and (session.ended or not has_cause(session)):
                    self._causeless[conn, reason] = before.get((conn, reason), 0) + passed_ms
                    if self._causeless[conn, reason] > GRACE_MS:
                        raise Violation(
                            "reason does not end", f"{reason.name} holds connection {conn} of n{node}"
                        )
