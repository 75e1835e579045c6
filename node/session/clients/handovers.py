"""A connection goes to the process of its node that has the first queue which it uses. See ADR 64.

The kernel gives a new client to any process. There it logs in and declares. Its first request that uses a queue of
another process then waits, and the handover takes three steps:

1. The first process offers the transcript of the connection's opening (opening.py).
2. The other one builds a copy of the session, in which the same request waits, and says that it is ready.
3. The first one gives up its session, and passes the socket on. Only then does the copy go on.

Until the last step the first process can keep the client, for any reason. So the request is executed exactly once, and
a process that fails or stalls only delays the clients that it was offered. The shell's part is node/net/handover.py.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, NamedTuple

from node.connection.lifecycle import ENDING_STATES
from node.errors import ConnectionForced
from node.session.clients.client import ClientSession, SessionFactory
from node.session.clients.opening import Copy, Original, Transcript
from node.session.clients.shared_port import SharedPort
from node.session.context import SessionContext
from node.session.control_loop import Service
from node.session.frontend import Frontend
from node.session.interfaces import CopyBuilt, LocalEnd, Offer, Write

OFFERS_MAX: Final = 256
"""That are open at once. When more clients come together, the others stay."""
CROWD_MIN: Final = 64
CROWD_RATIO_MAX: Final = 2
"""A process takes no further client if it has so many, and on top of them so many times those of the offering one."""
HANDED_OVER_TEXT: Final = "another process serves this connection"


class OfferedSession(NamedTuple):
    """What `Frontend.connect` was told, and what has passed since. `neighbours`: the clients of its process."""

    peer: str
    is_loopback: bool
    certified_user: str | None
    local: LocalEnd
    transcript: Transcript
    neighbours: int


@dataclass(slots=True)
class _OpenOffer:
    """`size_bytes` is that of the opening when it was offered. `resume` lets the socket be read again."""

    session: ClientSession
    original: Original
    size_bytes: int
    resume: Callable[[], None]


class Handovers(Service):
    """Only a node of several processes has it."""

    def __init__(self, frontend: Frontend) -> None:
        self._frontend = frontend
        self._context: SessionContext = frontend.context
        self._originals: dict[int, tuple[ClientSession, Original]] = {}  # that have changed in this turn
        self._offers: dict[int, _OpenOffer] = {}
        self._copies: dict[int, tuple[ClientSession, Copy]] = {}  # until they arrive or are discarded
        self._unfinished: dict[int, None] = {}  # the copies that are not ready yet
        frontend.begin_opening = self._begin_opening

    def has_pending_work(self) -> bool:
        return bool(self._originals)

    def step(self) -> None:
        guard = self._context.faults.guard
        while self._originals:
            session, original = self._originals.pop(next(iter(self._originals)))
            guard(session, self._decide, session, original)
        for conn in list(self._unfinished):
            guard(self._copies[conn][0], self._build, *self._copies[conn])
        self.is_active = bool(self._originals or self._unfinished)

    def _take_output(self, session: ClientSession) -> None:
        """Before the end of the turn, so that the transcript is whole."""
        if session.opening is not None and (chunks := session.core.data_to_send()):
            session.opening.note_output(chunks)
            if not session.opening.is_shadow:
                self._context.outputs.append(Write(session.conn, chunks))

    def _discard(self, session: ClientSession) -> None:
        """End a session without a word, and without executing what waits in it."""
        assert session.opening is not None
        session.opening.is_shadow = True
        self._context.faults.guard(session, session.fail, ConnectionForced(HANDED_OVER_TEXT))
        self._frontend.disconnect(session.conn)
        session.opening = None

    # The process that has accepted the client

    def _begin_opening(self, session: ClientSession) -> None:
        def on_change() -> None:
            self._originals[session.conn] = session, original
            self.is_active = True

        original = session.opening = Original(session, session.connected_ms, on_change)

    def _decide(self, session: ClientSession, original: Original) -> None:
        if session.conn in self._offers or session.opening is not original:
            return  # `may_leave` notices any change
        if len(self._offers) >= OFFERS_MAX or not self._is_movable(session, original):
            _go_on(session, original)
            return
        self._take_output(session)
        resume = self._context.gate.pace(session)
        self._offers[session.conn] = _OpenOffer(session, original, original.size_bytes, resume)
        client = session.peer, session.is_loopback, session.certified_user, session.local
        offered = OfferedSession(*client, original.transcript, self._frontend.connection_count)
        self._context.outputs.append(Offer(session.conn, original.process, offered))

    def _is_movable(self, session: ClientSession, original: Original) -> bool:
        """The events of a connection name its process, so one that may have caused any stays.

        So does each client during an alarm: a tunnel would read more of a blocked publisher than the alarm allows.
        """
        if self._context.pressure.shortage is not None:
            return False
        is_ending = session.ended or session.has_hung_up or session.core.state in ENDING_STATES
        has_events = self._context.node.metadata.topology.has_event_bindings
        is_bound = session.has_metadata_state or has_events
        return original.is_waiting and original.is_complete and not (is_ending or is_bound)

    def may_leave(self, conn: int) -> bool:
        """Whether the session is still as it was offered."""
        offer = self._offers[conn]
        is_unchanged = offer.size_bytes == offer.original.size_bytes and not offer.session.core.has_output
        return is_unchanged and self._is_movable(offer.session, offer.original)

    def leave(self, conn: int) -> None:
        """Answer an `Offer`: the other process has the client now. Call this right after `may_leave`."""
        self._discard(self._offers.pop(conn).session)

    def stay(self, conn: int) -> None:
        """Answer an `Offer`: the client stays here, if it is still there."""
        offer = self._offers.pop(conn)
        offer.resume()
        _go_on(offer.session, offer.original)

    # The process that has its queue

    def copy(self, conn: int, port: SessionFactory, offered: OfferedSession) -> None:
        """Build a session that has no socket yet. A `CopyBuilt` tells the outcome."""
        frontend, transcript = self._frontend, offered.transcript
        new_session = port.choose(transcript.reads[0].data) if isinstance(port, SharedPort) else port
        assert new_session is not None, "the first read has the whole protocol header"
        if frontend.connection_count <= CROWD_MIN + CROWD_RATIO_MAX * offered.neighbours:
            frontend.connect(
                new_session,
                conn,
                offered.peer,
                loopback=offered.is_loopback,
                certified_user=offered.certified_user,
                local=offered.local,
            )
        if (session := frontend.session(conn)) is None:
            self._context.outputs.append(CopyBuilt(conn, is_ready=False))
            return
        session.connected_ms = transcript.connected_ms
        copy = session.opening = Copy(session, transcript)
        self._copies[conn], self._unfinished[conn] = (session, copy), None
        self.is_active = True
        self._context.faults.guard(session, self._build, session, copy)

    def _build(self, session: ClientSession, copy: Copy) -> None:
        """Each read comes only when the client would have had the answers that it had before that read."""
        reads, wanted = copy.transcript.reads, copy.transcript.output
        self._take_output(session)
        while reads and len(copy.output) >= reads[0].output_bytes and _is_faithful(session, copy):
            self._frontend.receive(session.conn, reads.popleft().data)
            self._take_output(session)
        is_faithful = _is_faithful(session, copy)
        if copy.is_waiting or not is_faithful:
            del self._unfinished[session.conn]
            is_ready = is_faithful and not reads and copy.output == wanted
            self._context.outputs.append(CopyBuilt(session.conn, is_ready=is_ready))

    def arrive(self, conn: int) -> bool:
        """The socket has come for a copy that was ready. False: its session has ended meanwhile."""
        session, copy = self._copies[conn]
        if session.ended or copy.is_spoilt:
            return False
        del self._copies[conn]
        if unsent := copy.output[len(copy.transcript.output) :]:
            self._context.outputs.append(Write(conn, [bytes(unsent)]))
        session.core.restart_timeout(self._context.node.now_ms())
        _go_on(session, copy)
        return True

    def drop(self, conn: int) -> None:
        """Discard a copy, unless it has arrived."""
        self._unfinished.pop(conn, None)
        if conn in self._copies:
            self._discard(self._copies.pop(conn)[0])


def _is_faithful(session: ClientSession, copy: Copy) -> bool:
    return not (session.ended or copy.is_spoilt) and copy.transcript.output.startswith(copy.output)


def _go_on(session: ClientSession, opening: Original | Copy) -> None:
    session.opening = None
    opening.decided.fire()
