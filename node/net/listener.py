"""The listener accepts the sockets of clients, numbers them, and executes the frontend's outputs on them."""

import asyncio
import logging
import socket
from collections.abc import Callable, Sequence
from functools import partial
from time import perf_counter
from typing import Protocol, assert_never
from weakref import WeakValueDictionary

from cluster.membership.metadata_lease import CLOCK_AGE_MS_MAX
from cluster.membership.overload import Overload
from cluster.pacer import Pacer
from cluster.rate_limited_log import RateLimitedLog
from node.auth.client_address import RelayedAddress
from node.auth.failed_logins import PERIOD_S, FailedLoginLog, RejectionLog
from node.auth.remote.server import Principal
from node.config.addresses import Network
from node.net.acceptor import Acceptor
from node.net.admission import LoginAdmission
from node.net.buffers.budget import SocketBudget
from node.net.client_socket import READ_BYTES_MAX, ClientSocket
from node.net.layer import ProtocolFactory
from node.net.paced_input import PacedInput, Pacing
from node.net.proxy_protocol import TrustedProxies
from node.net.sliced_input import SLICE_BYTES_MAX, Slicing
from node.session.access.remote_grant import Answers
from node.session.clients.client import Row, SessionFactory
from node.session.flow_control.unread_deliveries import SocketBacklog
from node.session.frontend import Frontend
from node.session.interfaces import (
    Abort,
    CheckAccess,
    CheckLogin,
    ClientsClosed,
    Close,
    CopyBuilt,
    CopyOutrun,
    EventsDropped,
    Fault,
    LoginRefused,
    Offer,
    Output,
    OversizedDelivery,
    PauseReading,
    QueueMoved,
    RequestRefused,
    ResumeReading,
    StepBacklog,
    Write,
)

logger = logging.getLogger(__name__)

TURN_READ_S_MAX = 0.25
"""Once it has read clients for so long, a node turns to its peers and its timers. To pause all takes a while, too."""
OVERFULL_PAUSE_S = 0.05
"""A node over its bound reads `READ_BYTES_MAX` of all clients together in this time."""
OVERDRAFT_PER_PAUSE_BYTES = 4 << 20
"""For each so much beyond the bound, a user beyond its share pauses once more: its reads may grow thirtyfold."""
OVERFULL_PAUSES_MAX = 10
"""A longer pause could make a client miss its heartbeats."""
GUESTS_SHARE_MAX = 0.75
"""Of `connections_max`. A process with more clients takes none from the other processes."""
CLIENTS_CLOSED_TEXT = (
    "%d clients are closed, and told: %s. Check the network, and whether this "
    "machine is short of processor time"
)
PORT_CLOSED_TEXT = "the plugin of this port was disabled"
FAULT_TEXT = "internal error (%s): %s, and the node goes on. Please report it with this traceback"
FAULT_OUTCOMES = {
    "connection": "a client's connection ends",
    "link": "a link starts again",
    "request": "a request fails",
    "node": "a task of the node ends",
}
FAULT_LOG_PERIOD_S = 3600.0
"""A bug is logged once in this time, however often clients meet it."""
QUEUE_MOVED_TEXT = "queue %r in vhost %r has moved from shard %d to shard %d"
CUTOVER_TIMEOUT_TEXT = (
    "queue %r in vhost %r did not switch from shard %d to shard %d in time, and its clients go on"
)
MOVE_GIVEN_UP_TEXT = "queue %r in vhost %r stays in shard %d: its move to shard %d is given up, because %s"
OVERSIZED_DELIVERY_TEXT = (
    "the client %s is sent the message at offset %d of stream %r, although it exceeds the client's frame size of %d "
    "bytes: if the client fails, raise its frame size"
)

_SocketOutput = (
    Close
    | Abort
    | PauseReading
    | ResumeReading
    | StepBacklog
    | LoginRefused
    | RequestRefused
    | OversizedDelivery
)


class HandoverHooks(Protocol):
    """See handover.py."""

    def execute(self, output: Offer | CopyBuilt, client: ClientSocket | None) -> None: ...
    @property
    def has_tunnels(self) -> bool: ...

    def arrive(self, conn: int) -> bool: ...
    def poll(self) -> None: ...
    def close(self) -> None: ...


class Listener:
    """All client sockets of a node."""

    def __init__(
        self,
        frontend: Frontend,
        notice: Callable[[], None],
        check_login: Callable[[CheckLogin], None],
        connections_max: int,
        proxies: Sequence[Network] = (),
        *,
        check_lease: Callable[[], None] = lambda: None,
        pacer: Pacer | None = None,
        overload: Overload | None = None,
        buffers: SocketBudget | None = None,
    ) -> None:
        """No client is accepted before `start`.

        Args:
            notice: schedules a turn if there is pending work.
            check_login: starts the check of a password.
            connections_max: further connections are refused.
            proxies: connections from these networks begin with a header of the PROXY protocol.
            check_lease: ends a sleep of the node, and lets the metadata lease lapse if the clock says so.
        """
        self._check_lease = check_lease
        self._lease_check_due_s = 0.0
        self._frontend = frontend
        self.schedule_turn = notice
        self._check_login = check_login
        self._connections_max = connections_max
        self._sockets: dict[int, ClientSocket] = {}
        self.handover_port: HandoverHooks | None = None
        self._failed_logins = FailedLoginLog()
        self._slow_readers: dict[int, ClientSocket] = {}  # clients that are behind with reading
        self._closed_ports: WeakValueDictionary[int, SessionFactory] = WeakValueDictionary()  # by `id`
        self._last_conn_id = 0
        self._read_bytes = 0  # since the last look at the node's bounds
        self._reads_began_s: float | None = None  # the first such look in this turn of the event loop
        self._refused_client_log = RejectionLog("clients")
        self._refused_request_log = RejectionLog("requests")
        self._oversized_log = RateLimitedLog(logger, "oversized deliveries", PERIOD_S)
        self._fault_log = RateLimitedLog(logger, "internal errors", FAULT_LOG_PERIOD_S, level=logging.ERROR)
        self.pacer = pacer = pacer or Pacer()
        self.buffers = buffers or SocketBudget()
        admission = LoginAdmission(pacer, overload or Overload(), frontend)
        self._pacing = Pacing(pacer, admission, self.buffers, Slicing(self._awaited_bytes))
        self._acceptor = Acceptor(self._refused_client_log, pacer, lambda: frontend.is_cut_off)
        self._proxies = TrustedProxies(proxies, self._refused_client_log)
        frontend.watch_sockets(self._client_backlog, self._has_pending_input, self._follow_alarm)

    async def start(
        self,
        listening: list[socket.socket],
        new_session: SessionFactory,
        wrap: Callable[[ProtocolFactory], ProtocolFactory] | None = None,
    ) -> None:
        """Accept clients on sockets that are bound already. `wrap` adds the port's layers: TLS, WebSocket."""
        accept: ProtocolFactory = partial(self.accept, new_session)
        if wrap is not None:
            accept = wrap(accept)
        for each in listening:
            self._acceptor.start(each, self._proxies.before(partial(PacedInput, accept, self._pacing)))

    def stop_accepting(self) -> None:
        """Refuse new clients. Connected ones stay."""
        self._acceptor.close()
        self._proxies.unfinished.close()

    def close_port(self, listening: Sequence[socket.socket], new_session: SessionFactory) -> None:
        """Undo one `start` for good, and close its clients. Those in a handshake are refused when that ends."""
        self._acceptor.close(listening)
        self._closed_ports[id(new_session)] = new_session
        self.check_lease(perf_counter())
        for conn in [conn for conn, client in self._sockets.items() if client.new_session is new_session]:
            self._frontend.close(conn, PORT_CLOSED_TEXT)
        self.schedule_turn()

    def alarm(self) -> str | None:
        return self._acceptor.alarm()

    def close(self) -> None:
        """Abort every connection."""
        self.stop_accepting()
        if self.handover_port is not None:
            self.handover_port.close()
        for client in list(self._sockets.values()):
            client.abort()

    def accept(self, new_session: SessionFactory) -> ClientSocket:
        self._last_conn_id += 1
        return ClientSocket(self, self._last_conn_id, new_session)

    @property
    def has_clients(self) -> bool:
        """Also those whose sockets it keeps for other processes."""
        has_tunnels = self.handover_port is not None and self.handover_port.has_tunnels
        return has_tunnels or self._frontend.connection_count > 0

    @property
    def has_room_for_guest(self) -> bool:
        """For a client of another process. Some room is kept for those that the kernel brings."""
        return len(self._sockets) < GUESTS_SHARE_MAX * self._connections_max

    async def adopt(self, guest: ClientSocket, own: socket.socket) -> None:
        """Open the socket of a client that another process has handed over."""
        paced = PacedInput(lambda: guest, self._pacing, is_admitted=True)
        paced.accepted = own
        try:
            own.setblocking(False)
            await asyncio.get_running_loop().connect_accepted_socket(lambda: paced, own)
        except OSError:
            own.close()  # the client has gone already

    def arrived(self, client: ClientSocket) -> None:
        """Register a client whose session is there already."""
        assert self.handover_port is not None
        self.check_lease(perf_counter())
        if id(client.new_session) in self._closed_ports or not self.handover_port.arrive(client.conn):
            client.abort()
            return
        self._sockets[client.conn] = client
        self.received(client.conn, b"", perf_counter())

    def opened(self, client: ClientSocket, peer: str, *, loopback: bool, certified_user: str | None) -> None:
        """Register a new client, or refuse it. `certified_user` is the user that its certificate names."""
        if len(self._sockets) >= self._connections_max:
            self.refuse(client, f"this node has {self._connections_max} connections: raise connections_max")
            return
        if id(client.new_session) in self._closed_ports:
            self.refuse(client, PORT_CLOSED_TEXT)
            return
        self._sockets[client.conn] = client
        self.check_lease(perf_counter())
        self._frontend.connect(
            client.new_session,
            client.conn,
            peer,
            loopback=loopback,
            certified_user=certified_user,
            local=client.local,
            kind=client.kind,
        )

    def refuse(self, client: ClientSocket, reason: str) -> None:
        """Abort a connection before its handshake, and log why."""
        self._refused_client_log.log(f"a client from {client.peer}", reason)
        client.abort()

    def note_lease_checked(self, at_s: float) -> None:
        """The lease was compared with the clock, which was read after this `time.perf_counter`."""
        self._lease_check_due_s = at_s + CLOCK_AGE_MS_MAX / 1000

    def check_lease(self, read_s: float) -> None:
        """Compare the lease with the clock, unless that was done just before this `time.perf_counter`."""
        if read_s > self._lease_check_due_s:
            self.note_lease_checked(read_s)
            self._check_lease()

    def received(self, conn: int, data: bytes, read_s: float = 0.0) -> None:
        """`read_s`: a `time.perf_counter` after the read. After a pause, sockets are served before the next tick."""
        if read_s > self._lease_check_due_s:
            self.check_lease(read_s)
        self._frontend.receive(conn, data)
        # While over 1,024 sockets are readable, libuv goes round them up to 48 times before the next turn.
        if self._frontend.is_held(conn) and (client := self._sockets.get(conn)) is not None:
            client.pause_reading()
        self._read_bytes += len(data)
        if self._read_bytes >= READ_BYTES_MAX:
            self._read_bytes = 0
            self._check_bounds(conn, read_s)
        self.schedule_turn()

    def _check_bounds(self, last_read: int, read_s: float) -> None:
        """Back-pressure stops a publisher only after a read, and a node cannot afford one of each of thousands."""
        if self._reads_began_s is None:
            self._reads_began_s = read_s
            asyncio.get_running_loop().call_soon(self._end_reads)
        if (overdraft_bytes := self._frontend.overdraft_bytes) > 0:
            pauses = min(1 + overdraft_bytes // OVERDRAFT_PER_PAUSE_BYTES, OVERFULL_PAUSES_MAX)
            self._pause_all(last_read, OVERFULL_PAUSE_S, beyond_share_s=OVERFULL_PAUSE_S * pauses)
        elif read_s - self._reads_began_s > TURN_READ_S_MAX:
            self._pause_all(last_read, 0.0, beyond_share_s=0.0)

    def _end_reads(self) -> None:
        self._reads_began_s = None

    def _pause_all(self, last_read: int, pause_s: float, *, beyond_share_s: float) -> None:
        """The sockets resume in the order of their pauses, so those after `last_read` are read first."""
        for client in sorted(self._sockets.values(), key=lambda client: client.conn <= last_read):
            client.pause_for(pause_s if self._frontend.is_within_share(client.conn) else beyond_share_s)

    def _follow_alarm(self, *, is_on: bool) -> None:
        """Clients that connect during the alarm need no slices, because they share an allowance (backpressure.py)."""
        self._pacing.slicing.is_on = is_on
        if is_on:
            for client in self._sockets.values():
                if (paced := client.paced_input) is not None:
                    self.pacer.run(paced.begin_slices)

    def _awaited_bytes(self, conn: int) -> int:
        """What is missing of the client's message."""
        return self._frontend.awaited_bytes(conn) if self._frontend.is_connected(conn) else SLICE_BYTES_MAX

    def answer_ping(self, conn: int, data: bytes) -> bytes:
        self.check_lease(perf_counter())  # a ping counts by the node's clock
        return self._frontend.answer_ping(conn, data)

    def unread(self, client: ClientSocket, size_bytes: int) -> None:
        """Report the size of a client's write buffer. 0: the client is not behind.

        A client that is behind gets no deliveries: in its write buffer they would escape the rules of their queue.
        """
        if size_bytes:
            self._slow_readers[client.conn] = client
        else:
            self._slow_readers.pop(client.conn, None)
        pinned_bytes = client.pinned_bytes if size_bytes else 0
        self._frontend.unread(client.conn, size_bytes, pinned_bytes, is_full=client.is_full or size_bytes > 0)
        self.schedule_turn()

    def shed(self, client: ClientSocket, reason: str) -> None:
        """End a client for the memory of its socket. The reason would not reach one that does not read."""
        if client.is_stalled:
            client.abort()
        else:
            self.check_lease(perf_counter())
            self._frontend.close(client.conn, reason)
            self.schedule_turn()

    def _client_backlog(self, conn: int) -> SocketBacklog:
        client = self._sockets.get(conn)
        return client.backlog() if client is not None else SocketBacklog()

    def _has_pending_input(self, conn: int) -> bool:
        client = self._sockets.get(conn)
        return client is not None and (paced := client.paced_input) is not None and paced.has_unread

    def name_of(self, conn: int) -> str:
        """The name of a connection, as in `socket_stats`; "" if it is closed."""
        client = self._sockets.get(conn)
        return client.name if client is not None else ""

    def socket_stats(self, conn: int) -> Row | None:
        client = self._sockets.get(conn)
        return client.socket_stats() if client is not None else None

    def poll(self) -> None:
        """Report the write buffers of slow readers to the frontend. Call this periodically."""
        for client in list(self._slow_readers.values()):
            self.unread(client, client.unread_bytes)
        if self.handover_port is not None:
            self.handover_port.poll()

    def is_bare_handshake(self, conn: int, data: bytes) -> bool:
        return self._frontend.is_bare_handshake(conn, data)

    def hang_up(self, conn: int) -> bool:
        """See `Frontend.hang_up`. A client that stays keeps its place among the connections."""
        return self._frontend.hang_up(conn)

    def closed(self, conn: int) -> None:
        self._slow_readers.pop(conn, None)
        if self._sockets.pop(conn, None) is not None:
            self._frontend.disconnect(conn)
            self.schedule_turn()

    def execute(self, outputs: list[Output]) -> None:
        for output in outputs:
            if isinstance(output, Write):
                if (client := self._sockets.get(output.conn)) is not None:
                    client.write(output.chunks)
                continue
            if isinstance(output, CheckLogin | CheckAccess):
                self._start_auth_check(output)
            elif isinstance(output, EventsDropped | ClientsClosed | QueueMoved | CopyOutrun):
                _log(output)
            elif isinstance(output, Fault):
                self._fault_log.warn(
                    FAULT_TEXT % (output.place, FAULT_OUTCOMES[output.owner_kind]), output.place, output.error
                )
            elif isinstance(output, Offer | CopyBuilt):
                assert self.handover_port is not None
                self.handover_port.execute(output, self._sockets.get(output.conn))
            elif (client := self._sockets.get(output.conn)) is None:
                self._log_late_refusal(output)
            else:
                self._execute_on(client, output)

    def _execute_on(self, client: ClientSocket, output: _SocketOutput) -> None:
        match output:
            case Close():
                client.close(client_first=output.client_first, awaits_reader=output.awaits_reader)
            case Abort(_, reason):
                logger.warning("the client %s is cut off: %s", client.peer, reason)
                client.abort()
            case PauseReading():
                client.pause_reading()
            case ResumeReading() | StepBacklog():
                self._resume(client, is_step=isinstance(output, StepBacklog))
            case LoginRefused() | RequestRefused():
                self._log_refusal(client, output)
            case OversizedDelivery(_, stream, offset, frame_max):
                self._oversized_log.warn(OVERSIZED_DELIVERY_TEXT % (client.peer, offset, stream, frame_max))
            case _:
                assert_never(output)

    def _resume(self, client: ClientSocket, *, is_step: bool) -> None:
        """Thousands resume together when a lease returns or an alarm ends."""
        if not is_step:
            client.resume_reading()
        if client.paced_input is None:
            self._handle_buffered(client, is_step=is_step)
        else:
            self._pacing.pacer.run(partial(self._handle_buffered, client, is_step=is_step))

    def _handle_buffered(self, client: ClientSocket, *, is_step: bool) -> None:
        if is_step or not client.is_paused or client.paced_input is None:
            self.received(client.conn, b"", perf_counter())

    def _start_auth_check(self, request: CheckLogin | CheckAccess) -> None:
        if isinstance(request, CheckLogin):
            client = self._sockets.get(request.conn)
            if client is None or client.is_relayed:
                request = request._replace(address=RelayedAddress(request.address))
            self._check_login(request)
        else:
            assert isinstance(request.principal, Principal)
            request.principal.answer(request, self._on_access_checked)

    def _on_access_checked(self, request_id: int, answers: Answers, valid_ms: int) -> None:
        self._frontend.access_result(request_id, answers, valid_ms)
        self.schedule_turn()

    def _log_late_refusal(self, output: Output) -> None:
        """What a client has sent takes effect after it has left, and only the log can tell that it did not."""
        if isinstance(output, RequestRefused):
            subject = "a request of a client that has left" if output.conn else "a will"
            self._refused_request_log.log(subject, output.reason)

    def _log_refusal(self, client: ClientSocket, output: LoginRefused | RequestRefused) -> None:
        if isinstance(output, LoginRefused):
            self._failed_logins.note(output.user, client.peer, output.reason)
        else:
            self._refused_request_log.log(f"a request from {client.peer}", output.reason)


def _log(output: EventsDropped | ClientsClosed | QueueMoved | CopyOutrun) -> None:
    match output:
        case EventsDropped():
            logger.warning(
                "%d events of %s are dropped: they come too fast, their queues are full or did not store them in time, "
                "or a node is low on disk or memory",
                output.events,
                output.exchange,
            )
        case CopyOutrun():
            logger.warning(
                "publishers outrun the copy of %s: they are slowed to about %d bytes/s so that it ends. "
                "A higher copy_bytes_per_s_max or a faster network avoids this",
                output.subject,
                output.bytes_per_s,
            )
        case ClientsClosed():
            logger.warning(CLIENTS_CLOSED_TEXT, output.clients, output.reason)
        case QueueMoved(vhost, queue, source, target, given_up_because=cause) if cause:
            logger.warning(MOVE_GIVEN_UP_TEXT, queue, vhost, source, target, cause)
        case QueueMoved():
            text = QUEUE_MOVED_TEXT if output.is_done else CUTOVER_TIMEOUT_TEXT
            logger.info(text, output.queue, output.vhost, output.source, output.target)
