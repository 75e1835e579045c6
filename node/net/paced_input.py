"""The lowest protocol on a client's socket. It keeps what the node has no time for in this pass (cluster/pacer.py).

It lies below TLS and WebSocket, so their work waits too. It is no transport: the protocols above write to the socket.
"""

import asyncio
import logging
import socket
from collections.abc import Callable
from dataclasses import dataclass, field
from time import perf_counter
from typing import Final, Protocol, cast

from cluster.pacer import Pacer
from cluster.rate_limited_log import RateLimitedLog
from node.net.admission import LoginAdmission
from node.net.buffers.budget import BudgetedSocket, SocketBudget
from node.net.sliced_input import SLICE_BYTES, SlicedInput, Slicing
from node.net.socketless import LOST_SOCKET
from node.net.sockets import unread_bytes

logger = logging.getLogger(__name__)

BUFFERED_BYTES_MAX: Final = 64 << 10
"""Of one client. One that sends more is served at once, because only then can back-pressure stop it."""
ALL_BUFFERED_BYTES_MAX: Final = 32 << 20
"""The same for all clients together: 20,000 hellos of TLS with post-quantum keys."""
ABANDONED_AFTER_S: Final = 1.0
"""A client that closes behind a bare handshake, after it has waited so long to be admitted, has given up."""
ABANDONED_LOGIN_TEXT: Final = (
    "clients have hung up while their logins waited for this busy node, and had sent nothing else: "
    "let them wait longer, or add nodes"
)


class Handshaker(Protocol):
    """A layer, or the socket of a session."""

    def is_bare_handshake(self, data: bytes, /) -> bool:
        """Whether these first bytes of a client hold nothing behind the first step of its handshake."""


@dataclass(slots=True)
class Pacing:
    """What the sockets of a node share."""

    pacer: Pacer
    admission: LoginAdmission
    buffers: SocketBudget
    slicing: Slicing
    kept_bytes: int = 0
    given_up: RateLimitedLog = field(default_factory=lambda: RateLimitedLog(logger, "abandoned logins", 60))


class PacedInput(asyncio.Protocol):
    """Attributes:
    conn: the number of its session; 0: it has none yet.
    accepted: its socket, unless a proxy header came first. That of uvloop makes a new one for each call.
    accepted_from: a socket that is reset already no longer tells its peer.
    buffers: those of its socket, once it is open.
    sliced: what reads the socket in its place during an alarm.
    """

    __slots__ = (
        "_awaits_first_bytes",
        "_buffered",
        "_has_eof",
        "_pacing",
        "_socket",
        "_upper_protocol",
        "_waiting_since_s",
        "accepted",
        "accepted_from",
        "buffers",
        "conn",
        "sliced",
    )  # fmt: skip

    def __init__(
        self, factory: Callable[[], asyncio.Protocol], pacing: Pacing, *, is_admitted: bool = False
    ) -> None:
        self._upper_protocol = factory()
        self._pacing = pacing
        self._socket: asyncio.Transport = LOST_SOCKET
        self._buffered = b""
        self._has_eof = False  # behind `_buffered`
        self._awaits_first_bytes = not is_admitted  # nothing has come yet
        self._waiting_since_s = 0.0  # while it waits to be admitted
        self.accepted: socket.socket | None = None
        self.accepted_from = ("", 0)
        self.conn = 0
        self.sliced: SlicedInput | None = None
        self.buffers: BudgetedSocket

    @property
    def has_unread(self) -> bool:
        """Whether the client has sent something that the node has not got round to."""
        return self.has_buffered or self._has_bytes_in_kernel

    @property
    def has_buffered(self) -> bool:
        """Whether it has read something that it has not passed on."""
        return bool(self._buffered or self._has_eof)

    @property
    def _has_bytes_in_kernel(self) -> bool:
        own = self._socket.get_extra_info("socket")
        return own is not None and unread_bytes(own.fileno()) > 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        began_s = perf_counter()
        self._socket = cast("asyncio.Transport", transport)  # uvloop's do not derive from asyncio's
        own = self.accepted or transport.get_extra_info("socket")
        self.buffers = self._pacing.buffers.add(own, self._shed)
        self._upper_protocol.connection_made(transport)
        self._pacing.pacer.left_s -= perf_counter() - began_s
        self.accepted_from = ("", 0)

    def _shed(self, _reason: str) -> None:
        """During a handshake, a client cannot be told anything."""
        self._socket.abort()

    def begin_slices(self) -> None:
        if not (self._is_sliced or self._socket.is_closing()):
            self.sliced = SlicedInput(self._socket, self, self._pacing.slicing, self.conn)

    def discard_input(self) -> None:
        """Free the memory of a client that is being closed. It may send on, and must still be able to read why."""
        self.begin_slices()
        if self.sliced is not None:
            self.sliced.discard_all()
            self.buffers.receiving.shut()

    @property
    def _is_sliced(self) -> bool:
        return self.sliced is not None and self.sliced.slice_bytes > 0

    def data_received(self, data: bytes) -> None:
        pacer, receiving = self._pacing.pacer, self.buffers.receiving
        receiving.until_check_bytes -= len(data)
        if receiving.until_check_bytes < 0:
            receiving.check(len(data))
        if self._awaits_first_bytes:
            self._seek_admission()
        if self._buffered or self._waiting_since_s:
            self._buffer_input(data)
        elif pacer.left_s > 0:
            began_s = perf_counter()
            self._upper_protocol.data_received(data)
            pacer.left_s -= perf_counter() - began_s
        else:
            pacer.defer(self.flush)
            self._buffer_input(data)

    def _seek_admission(self) -> None:
        self._awaits_first_bytes = False
        admission = self._pacing.admission
        if not admission.try_admit(self):
            self._waiting_since_s = perf_counter()
            admission.wait(self, (self._socket.get_extra_info("peername") or ("",))[0])

    def _buffer_input(self, data: bytes) -> None:
        self._buffered += data
        self._pacing.kept_bytes += len(data)
        if len(self._buffered) > self._buffered_bytes_max or self._pacing.kept_bytes > ALL_BUFFERED_BYTES_MAX:
            self.flush()

    @property
    def _buffered_bytes_max(self) -> int:
        """What is kept will be published even during an alarm. So a node whose sockets may not grow keeps less."""
        if self._waiting_since_s:
            return BUFFERED_BYTES_MAX
        if self._is_sliced:
            return SLICE_BYTES - 1
        return min(BUFFERED_BYTES_MAX, self.buffers.receiving.size_bytes // 2)

    def _take_buffered(self) -> bytes:
        data, self._buffered, self._waiting_since_s = self._buffered, b"", 0.0
        self._pacing.kept_bytes -= len(data)
        return data

    def flush(self) -> None:
        """Pass on what is kept, as the event loop would have."""
        if self._socket.is_closing():
            return
        has_eof, self._has_eof = self._has_eof, False
        try:
            if data := self._take_buffered():
                self._upper_protocol.data_received(data)
            if has_eof and not self._upper_protocol.eof_received():
                self._socket.close()
        except Exception:
            self._socket.abort()
            raise

    def eof_received(self) -> bool:
        if self._is_login_abandoned:
            self._discard()
            self._pacing.admission.remove(self)
        self._has_eof = True
        if self._waiting_since_s:  # a device that connects anew for each message must not overtake itself
            self._waiting_since_s = 0.0
            self._pacing.admission.remove(self)
            self._pacing.pacer.defer(self.flush)
        elif not self._buffered:
            self._pacing.pacer.run(self.flush)
        return True

    @property
    def _is_login_abandoned(self) -> bool:
        """A client that has sent more than its handshake may have wanted no answer, and its messages count."""
        return (
            self._waiting_since_s > 0
            and perf_counter() - self._waiting_since_s >= ABANDONED_AFTER_S
            and cast("Handshaker", self._upper_protocol).is_bare_handshake(self._buffered)
            and not self._has_bytes_in_kernel
        )

    def _discard(self) -> None:
        self._take_buffered()
        self._pacing.given_up.warn(ABANDONED_LOGIN_TEXT, key=ABANDONED_LOGIN_TEXT)

    def connection_lost(self, exc: Exception | None) -> None:
        """This cannot wait: only now can the rest of a broken socket be read (remains.py)."""
        if self._is_login_abandoned:
            exc = None
            self._discard()
        self._socket, self.sliced = LOST_SOCKET, None
        self.buffers.release()
        self._pacing.admission.remove(self)
        try:
            if (data := self._take_buffered()) and exc is not None:
                self._upper_protocol.data_received(data)
        finally:
            self._upper_protocol.connection_lost(exc)

    def pause_writing(self) -> None:
        self._upper_protocol.pause_writing()

    def resume_writing(self) -> None:
        self._upper_protocol.resume_writing()


def paced_input_of(transport: asyncio.BaseTransport | None) -> PacedInput | None:
    """That below a socket or a layer. None: there is no socket, or it is not one of a client port."""
    lowest = transport.get_protocol() if transport is not None else None
    if isinstance(lowest, SlicedInput):
        lowest = lowest.upper
    return lowest if isinstance(lowest, PacedInput) else None
