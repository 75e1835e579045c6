"""Admits the messages of a costly plan by what they cost in its queues, before they are in the log.

Back-pressure counts a message once, but `apply` repeats it for each queue, where nothing can refuse it. So a burst for
a costly plan leaves in pieces. Each needs room at the memory guard, and in the window of its publisher. The work of
`apply` grows with the same cost, so that window bounds how long the commands of others wait behind it.
"""

from typing import Final

from node.errors import ResourceError
from node.session.clients.client import ClientSession
from node.session.flow_control.charges import FANOUT
from node.session.flow_control.memory_guard import REMEDY
from node.session.interfaces import HTTP_API
from node.session.pending_requests import Script, Signal, Task

PIECE_BYTES_MAX = 2 << 20
"""The cost of a piece, unless that of one message is more. With more than that in flight, the next piece waits."""
RECHECK_MS: Final = 1_000
"""A script waits for one signal, so one that waits for room looks so often for an alarm and for its client."""


def piece_messages_max(message_bytes: int) -> int:
    return max(PIECE_BYTES_MAX // message_bytes, 1)


class FanoutWindow:
    """The costs of one publisher. It has none until it uses a costly plan."""

    __slots__ = ("_answered", "_bundled_bytes", "_guard", "_in_flight_bytes")

    def __init__(self, session: ClientSession) -> None:
        self._guard = session.context.memory
        self._answered = Signal()
        self._bundled_bytes = self._in_flight_bytes = 0

    def try_admit(self, cost_bytes: int) -> bool:
        """False: submit what is bundled, and `wait`."""
        is_piece_full = self._bundled_bytes and self._bundled_bytes + cost_bytes > PIECE_BYTES_MAX
        if is_piece_full or self._is_full or not self._guard.has_room(FANOUT):
            return False
        self._bundled_bytes += cost_bytes
        return True

    @property
    def _is_full(self) -> bool:
        return self._in_flight_bytes > PIECE_BYTES_MAX

    def wait(self, task: Task, session: ClientSession) -> Script:
        """Until the next piece is admitted, which may be at once."""
        self._bundled_bytes = 0
        while self._is_full:
            yield from task.wait(self._answered)
        yield from await_room(task, session)

    def submitted(self, cost_bytes: int) -> None:
        self._bundled_bytes = 0
        self._in_flight_bytes += cost_bytes
        self._guard.begin(FANOUT.plus(cost_bytes))

    def ended(self, cost_bytes: int) -> None:
        """The groups have applied it, and `resume` follows its confirm. Or they never will, and the connection ends."""
        self._in_flight_bytes -= cost_bytes
        self._guard.end(FANOUT.plus(cost_bytes))

    def resume(self) -> None:
        self._answered.fire()


def await_room(task: Task, session: ClientSession) -> Script:
    """Wait for the memory guard. The client may send nothing more, so back-pressure would not tell it of an alarm.

    Raises:
        ResourceError: the room is used up. A request of the HTTP API must get an answer, and a client that is gone must
            not keep its deliveries and queues, which may hold the memory. Nor may it refill what an operator frees
            during an alarm, because nobody can close its connection.
    """
    context, guard = session.context, session.context.memory
    while not guard.has_room(FANOUT):
        is_exhausted = guard.is_exhausted(FANOUT, is_urgent=True) or (session.ended and guard.is_low(FANOUT))
        if is_exhausted and (session.ended or session.kind is HTTP_API):
            raise _refusal(session)
        if context.pressure.shortage is not None and not session.ended:
            context.gate.notify_blocked(session, context.pressure.shortage)
        yield from task.wait(guard.room_signal(FANOUT), RECHECK_MS)


def await_queues(task: Task, session: ClientSession) -> Script:
    """Wait until a message whose queues are moving, held or not created yet may be routed again.

    Raises:
        ResourceError: the room is used up, so queues are created only one by one. A request of the HTTP API would run
            out of time.
    """
    if session.kind is HTTP_API and session.context.memory.is_exhausted(FANOUT, is_urgent=True):
        raise _refusal(session)
    yield from task.wait(session.context.moves.ended)


def _refusal(session: ClientSession) -> ResourceError:
    text = f"low on memory: no room for a {FANOUT.what}, so it is not stored; {REMEDY}"
    session.log(text)
    return ResourceError(text)
