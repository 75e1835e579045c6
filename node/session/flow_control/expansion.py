"""Input that grows after it is read, such as compressed batches, counts as submitted before it is made.

A core asks `may_expand` first. If the answer is no, the rest of its input is a backlog, and its socket is not read.
Backlogs go on in steps: one in each turn of the node, and only while the budget for submitted bytes has room. That
budget drains by itself, so nobody waits for ever.

A step is a read of nothing. The shell makes it, so it has the same checks and the same boundary for faults as any read.
"""

from operator import attrgetter
from typing import Final

from node.session.clients.connection import ClientConnection
from node.session.flow_control.backpressure import BackPressure
from node.session.flow_control.budget import FairQueue
from node.session.flow_control.publish_rate_limit import Throttles
from node.session.flow_control.read_gate import Hold, ReadGate
from node.session.interfaces import Output, StepBacklog

STEP_BYTES_MAX: Final = 2 << 20
"""What one read or step may expand, unless a single batch is more. The node does nothing else meanwhile."""
ALARM_BYTES_MAX: Final = 256 << 10
"""What one read may expand during an alarm, which blocks a client only once it has published: like a plain read."""


class Expansions:
    """Args:
        outputs: gets the steps.

    Attributes:
        stepping: the client whose step the shell is about to make.
    """

    __slots__ = (
        "_clients_in_progress",
        "_gate",
        "_is_finishing",
        "_outputs",
        "_pressure",
        "_queue",
        "_throttles",
        "stepping",
    )

    def __init__(
        self, gate: ReadGate, pressure: BackPressure, throttles: Throttles, outputs: list[Output]
    ) -> None:
        self._gate = gate
        self._pressure = pressure
        self._throttles = throttles
        self._outputs = outputs
        self._queue: FairQueue[ClientConnection] = FairQueue()
        # In the middle of something that they have room for.
        self._clients_in_progress: dict[ClientConnection, None] = {}
        self.stepping: ClientConnection | None = None
        self._is_finishing = False  # it may only go on with what it has begun
        gate.keep_while(Hold.BACKLOG, attrgetter("core.has_backlog"))
        gate.on_still_held.append(self._enqueue)

    def admit(self, session: ClientConnection, size_bytes: int) -> bool:
        """See `ProtocolConnection.may_expand`. A step gets what it has waited for, unless an alarm has begun."""
        pressure, is_stepping = self._pressure, session is self.stepping
        if is_stepping and self._is_finishing:
            return False
        if session.expanded_bytes and session.expanded_bytes + size_bytes > STEP_BYTES_MAX:
            return False
        if session.expanded_bytes + size_bytes > ALARM_BYTES_MAX and pressure.has_alarm(session):
            return False
        if is_stepping:
            has_room = not session.expanded_bytes or pressure.has_room(size_bytes)
        else:
            has_room = not self._queue.owners and pressure.has_room(size_bytes)
        if not (has_room or pressure.submitted.is_small(session, session.pending_bytes, size_bytes)):
            return False
        session.expanded_bytes += size_bytes
        pressure.reserve(session, size_bytes)
        return True

    def settle(self, session: ClientConnection) -> None:
        """Call this after a read that has expanded something or has left a backlog, once its events are charged."""
        core = session.core
        if core.has_backlog:
            self._gate.hold(session, Hold.BACKLOG)
        kept_bytes = min(core.expanded_bytes, session.expanded_bytes)
        freed_bytes, session.expanded_bytes = session.expanded_bytes - kept_bytes, kept_bytes
        if session.throttle is not None:
            self._throttles.check(session, session.throttle)
        if kept_bytes:
            self._clients_in_progress[session] = None
        else:
            self._clients_in_progress.pop(session, None)
        self._pressure.release(session, freed_bytes)
        self._schedule_step()

    def step(self, session: ClientConnection) -> None:
        """The shell makes the step of `stepping`."""
        session.receive(b"")
        if self.stepping is session:  # or it has ended
            self.stepping = None
            self._gate.release(session, Hold.BACKLOG)
            self._schedule_step()

    def remove(self, session: ClientConnection) -> None:
        """Remove a connection that has ended."""
        self._queue.remove(session)
        self._clients_in_progress.pop(session, None)
        if self.stepping is session:
            self.stepping = None
        if session.expanded_bytes:
            freed_bytes, session.expanded_bytes = session.expanded_bytes, 0
            self._pressure.release(session, freed_bytes)
        self._schedule_step()

    def _enqueue(self, session: ClientConnection) -> None:
        if session.core.has_backlog and not self._gate.must_wait(session):
            if session is not self.stepping and not session.expanded_bytes:
                self._queue.add(session, session)
            self._schedule_step()

    def _schedule_step(self) -> None:
        if self.stepping is None and (session := self._next_client()) is not None:
            self.stepping, self._is_finishing = session, session.expanded_bytes > 0
            self._outputs.append(StepBacklog(session.conn))
        self._pressure.on_room = self._schedule_step if self.stepping is None and self._queue.owners else None

    def _next_client(self) -> ClientConnection | None:
        """What is begun goes first, whatever blocks its client: others may wait for its room."""
        if self._clients_in_progress:
            del self._clients_in_progress[session := next(iter(self._clients_in_progress))]
            return session
        while self._queue.owners:
            session = self._queue.first()
            must_wait = self._gate.must_wait(session)  # it returns when that ends
            if not (must_wait or self._pressure.has_room(session.core.wanted_bytes)):
                return None
            self._queue.remove(session)
            if not must_wait:
                return session
        return None
