"""Paces the ends of connections, so that thousands at once do not pause the node for its peers and its other clients.

A connection that waits for its turn gets no more deliveries. Otherwise it is as if the node had noticed its end later.
"""

from collections import OrderedDict
from collections.abc import Callable
from typing import Any, Final

from node.session.clients.connection import ClientConnection
from node.session.faults import Faults

TURN_WORK_MAX: Final = 400
"""Of one turn. Each step, connection, channel and consumer counts 1, so that is some 100 ordinary clients."""


class ClosePacer:
    """Invariant: while steps are `waiting`, `work` has reached `TURN_WORK_MAX`. So a new step overtakes none.

    Attributes:
        work: of this turn so far. Whatever ends a connection or a channel adds to it.
    """

    __slots__ = ("faults", "waiting", "work")

    def __init__(self, faults: Faults) -> None:
        self.faults = faults
        self.work = 0
        self.waiting: OrderedDict[tuple[ClientConnection, Callable[[Any], None]], None] = OrderedDict()

    def run[Session: ClientConnection](self, session: Session, step: Callable[[Session], None]) -> None:
        """Take a step towards the end of a connection, now or in a later turn. By then it may have ended otherwise."""
        if not self.defer(session, step):
            self.faults.guard(session, step, session)

    def defer[Session: ClientConnection](self, session: Session, step: Callable[[Session], None]) -> bool:
        """Like `run`. False: this turn has room, and the caller takes the step."""
        if self.work < TURN_WORK_MAX:
            self.work += 1
            return False
        session.is_ending, session.writable = True, False
        self.waiting[session, step] = None
        return True

    def begin_turn(self) -> None:
        self.work = 0
        while self.waiting and self.work < TURN_WORK_MAX:
            (session, step), _ = self.waiting.popitem(last=False)
            self.work += 1
            self.faults.guard(session, step, session)
