"""After each turn: a paused socket has a reason, no reason outlasts its cause, and no wait its time.

It looks only at those who wait, so it costs next to nothing while there are none.
"""

from collections.abc import Hashable

from cluster.cluster_time import TICK_MS
from node.core import NodeCore
from node.session.flow_control.read_gate import Hold
from node.session.interfaces import Output, PauseReading, ResumeReading
from tests.node.parts import context_of
from tests.sim.checks.history import Violation
from tests.sim.checks.waits import CAUSES, WAITS

GRACE_MS = 500
"""A reason may need a tick to end."""
TURN_MS_MAX = 100
"""No more counts of the time between two turns, because the node may have stood still."""

TIMED = [(name, end) for name, wait in WAITS.items() for end in wait.ends if callable(end.kept)]


class ReadGateChecks:
    """For one process. It follows the outputs, as the sockets do."""

    def __init__(self, core: NodeCore) -> None:
        self._core = core
        self._paused: set[int] = set()
        self._causeless: dict[tuple[int, Hold], int] = {}  # for how many milliseconds
        self._checked_ms = 0
        self._context = context_of(core)
        self._first_ticks: dict[Hashable, int] = {}  # of those in a wait that has a longest time

    def check(self, outputs: list[Output], now_ms: int) -> None:
        for output in outputs:
            if type(output) is PauseReading:
                self._paused.add(output.conn)
            elif type(output) is ResumeReading:
                self._paused.discard(output.conn)
        self._check_times()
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

    def _check_times(self) -> None:
        """It counts the node's ticks, because no wait can end while the node stands still."""
        before, self._first_ticks, ticks = self._first_ticks, {}, self._core.clock.ticks
        for name, end in TIMED:
            for waiter in end.kept(self._context):
                first = self._first_ticks[waiter] = before.get(waiter, ticks)
                if (ticks - first - 1) * TICK_MS > end.time:
                    raise Violation("wait outlasts its time", f"{name} on n{self._core.node_id}")
