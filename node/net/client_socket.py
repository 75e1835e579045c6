"""The socket of one client. Its bytes go to the frontend as they come. The output of a turn goes out in one call."""

import asyncio
from functools import lru_cache
from time import perf_counter
from typing import Any, Final, NamedTuple, Protocol, cast

from node.auth.client_address import is_loopback, is_private
from node.config.addresses import Address
from node.connection.lifecycle import Chunks
from node.net.buffers.budget import BudgetedSocket
from node.net.paced_input import PacedInput, paced_input_of
from node.net.proxy_header import PROXY_SIGNATURES, UNTRUSTED_PROXY_TEXT
from node.net.remains import salvage_input
from node.net.sockets import unsent_bytes
from node.session.clients.client import Row, SessionFactory
from node.session.flow_control.unread_deliveries import SocketBacklog
from node.session.interfaces import NETWORK, NO_SOCKET, LocalEnd

READ_BYTES_MAX = 1 << 20
"""Most bytes that are read from one client in a turn. It is less than one client may be sent in a turn
(`output_bytes_max`). Otherwise a publisher without confirms would be faster than the consumers."""
READ_S_MAX = 0.05
"""Most time that the reads of one client take in a turn: 1 MiB can be 50,000 small requests. After a single read that
takes longer, the client is not read for as long again, because the request of another client needs several turns."""
WRITE_HIGH_WATER_BYTES = 64 << 10
"""If more bytes than this wait for a client to read them, the client is behind. A fast client has less in one turn."""
PING_BYTES = 2
"""Answered without a turn. Idle devices send nothing else, and a turn for each would cost as much as its IO."""
CLOSE_GRACE_S = 3.0
"""After close-ok, the client has so much time to close the socket before it sees the end of the stream. The reader of
amqp091-go takes an end that comes before its own close for a broken connection."""
LINGER_S = 5.0
"""After a close, the client has so much time to read the output and to close its side. Then the socket is aborted."""
READER_WAIT_S = 3_600.0
"""A stalled client whose backlog was evicted has so much time to go on reading, and so to learn of it."""
RATE_WINDOW_S: Final = 5.0
"""With frequent polling, the rate is the average over one to two such intervals."""
RATE_WINDOW_S_MIN: Final = 1.0


@lru_cache(maxsize=256)
def _local_end(host: str, port: int, *tls: str) -> LocalEnd:
    """The clients of a port share theirs."""
    return LocalEnd(Address(host, port), *tls)


class _TlsFacts(NamedTuple):
    """It answers for an `ssl.SSLObject` that is in another process."""

    protocol: str
    suite: str

    def version(self) -> str:
        return self.protocol

    def cipher(self) -> tuple[str]:
        return (self.suite,)


class SocketFacts(NamedTuple):
    """What a client's socket takes along to another process: the extra info of its transport, and its counters."""

    info: dict[str, Any]
    received: tuple[int, int]
    sent: tuple[int, int]


class SocketEvents(Protocol):
    """What a socket reports to its listener."""

    def opened(
        self, client: ClientSocket, peer: str, *, loopback: bool, certified_user: str | None
    ) -> None: ...
    def arrived(self, client: ClientSocket) -> None: ...
    def refuse(self, client: ClientSocket, reason: str) -> None: ...
    def received(self, conn: int, data: bytes, read_s: float) -> None: ...
    def answer_ping(self, conn: int, data: bytes) -> bytes: ...
    def unread(self, client: ClientSocket, size_bytes: int) -> None: ...
    def is_bare_handshake(self, conn: int, data: bytes) -> bool: ...
    def shed(self, client: ClientSocket, reason: str) -> None: ...
    def hang_up(self, conn: int) -> bool: ...
    def closed(self, conn: int) -> None: ...


class ClientSocket(asyncio.Protocol):
    __slots__ = (
        "_buffers",
        "_bytes_since_pause",
        "_close_timer",
        "_has_eof",
        "_info",
        "_is_ending",
        "_is_slow_reader",
        "_large_write_ranges",
        "_listener",
        "_pause_timer",
        "_read_work_s",
        "_received",
        "_sent",
        "_transport",
        "conn",
        "is_full",
        "is_paused",
        "kind",
        "local",
        "new_session",
        "peer",
    )

    def __init__(self, listener: SocketEvents, conn: int, new_session: SessionFactory) -> None:
        self.new_session = new_session
        self._listener = listener
        self._transport: asyncio.Transport | None = None
        self._buffers: BudgetedSocket | None = None  # None: the client is this node
        self._info: dict[str, Any] | None = None  # of its first transport, if another process has accepted it
        self._is_ending = False  # True: the node sends no more, and drops what still comes
        self._has_eof = False  # True: the client has closed its side
        self._is_slow_reader = False  # True: more than `WRITE_HIGH_WATER_BYTES` wait for the client to read
        # While it is behind: their places in all that was sent.
        self._large_write_ranges: tuple[range, ...] = ()
        self._bytes_since_pause = 0
        self._read_work_s = 0.0
        self._pause_timer: asyncio.TimerHandle | None = None  # see `pause_for`
        start = (asyncio.get_running_loop().time(), 0)
        self._received, self._sent = ByteCounter(start), ByteCounter(start)
        self._close_timer: asyncio.TimerHandle | None = None  # runs until the client closes its side, too
        self.conn = conn
        self.peer = ""  # address and port of the client
        self.local, self.kind = NO_SOCKET, NETWORK
        self.is_paused = False
        self.is_full = False  # True: its send buffer is full and cannot grow, so deliveries wait in the log

    @property
    def name(self) -> str:
        """Of the connection, as the API shows it; "": the client is this node."""
        return "" if self.local is NO_SOCKET else f"{self.peer} -> {self.local.address}"

    @property
    def paced_input(self) -> PacedInput | None:
        return paced_input_of(self._transport)

    @property
    def is_relayed(self) -> bool:
        """Whether a private address in `peer` would not show that the client is in a private network of this node."""
        if self._transport is None:
            return True
        proxy = self._extra("proxy_host")
        return bool(self._extra("is_relayed")) or (proxy is not None and not is_private(proxy))

    def _extra(self, name: str, default: Any = None) -> Any:
        if self._info is not None:
            return self._info.get(name) or default
        assert self._transport is not None
        return self._transport.get_extra_info(name, default)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # A cast and no isinstance, because the transports of uvloop do not derive from those of asyncio.
        self._transport = transport = cast("asyncio.Transport", transport)
        transport.set_write_buffer_limits(high=WRITE_HIGH_WATER_BYTES)
        if (paced := self.paced_input) is not None:
            paced.conn = self.conn
            self._buffers = paced.buffers
            self._buffers.end = self._shed
        peer = self._extra("peername") or (paced.accepted_from if paced else ("", 0))
        self.peer = str(Address(*peer[:2]))
        self.kind = transport.get_extra_info("client_kind", NETWORK)
        own = self._extra("sockname")
        if own and peer[1]:
            tls = self._extra("ssl_object")
            name = self._extra("server_name", "")
            self.local = _local_end(*own[:2], *((tls.version(), tls.cipher()[0], name) if tls else ()))
        if self._info is not None:
            self._listener.arrived(self)
            return
        self._listener.opened(
            self,
            self.peer,
            # What a proxy on another machine calls loopback is not this machine.
            loopback=is_loopback(str(peer[0]))
            and is_loopback(transport.get_extra_info("proxy_host", str(peer[0])))
            and not transport.get_extra_info("is_remote"),
            certified_user=transport.get_extra_info("certified_user"),
        )

    def data_received(self, data: bytes) -> None:
        if self._is_ending:
            return
        received = self._received
        if not received.count and data.startswith(PROXY_SIGNATURES):
            self._listener.refuse(self, UNTRUSTED_PROXY_TEXT)
            return
        size_bytes = len(data)
        received.total += size_bytes
        received.count += 1
        if size_bytes == PING_BYTES and (answer := self._listener.answer_ping(self.conn, data)):
            self.write([answer])
            return
        began_s = perf_counter()
        self._listener.received(self.conn, data, began_s)
        spent_s = perf_counter() - began_s
        self._bytes_since_pause += size_bytes
        self._read_work_s += spent_s
        if self._bytes_since_pause >= READ_BYTES_MAX or self._read_work_s >= READ_S_MAX:
            self.pause_for(spent_s if spent_s >= READ_S_MAX else 0.0)

    def socket_stats(self) -> Row | None:
        """The socket's stats under RabbitMQ's field names; None: it is closed, or the client is this node."""
        if self._transport is None:
            return None
        ends = [self._extra(end) for end in ("sockname", "peername")]
        if not all(ends):
            return None
        tls = self._extra("ssl_object")
        (host, port), (peer_host, peer_port) = [end[:2] for end in ends]
        now_s = asyncio.get_running_loop().time()
        return {
            "name": self.name,
            "host": host,
            "port": port,
            "peer_host": peer_host,
            "peer_port": peer_port,
            "recv_oct": self._received.total,
            "recv_oct_details": {"rate": round(self._received.rate(now_s), 1)},
            "recv_cnt": self._received.count,
            "send_oct": self._sent.total,
            "send_oct_details": {"rate": round(self._sent.rate(now_s), 1)},
            "send_cnt": self._sent.count,
            "send_pend": self.unread_bytes,
            "ssl": tls is not None,
            "ssl_protocol": tls.version() if tls else None,
            "ssl_cipher": tls.cipher()[0] if tls else None,
        }

    @property
    def transport(self) -> asyncio.Transport | None:
        return self._transport

    @property
    def is_detachable(self) -> bool:
        """Whether it could go to another process now, because none of its bytes are in this one."""
        transport, paced = self._transport, self.paced_input
        if transport is None or transport.is_closing() or transport.get_extra_info("has_messages"):
            return False
        is_drained = (
            paced is not None and paced.sliced is None and not (paced.has_buffered or self.unread_bytes)
        )
        return is_drained and self.is_paused and not (self._has_eof or self._is_ending)

    def facts(self) -> SocketFacts:
        info = {
            name: self._extra(name)
            for name in ("peername", "sockname", "proxy_host", "is_relayed", "server_name")
        }
        if self.local.tls_version:
            info["ssl_object"] = _TlsFacts(self.local.tls_version, self.local.tls_cipher)
        received, sent = self._received, self._sent
        return SocketFacts(info, (received.total, received.count), (sent.total, sent.count))

    def assume(self, facts: SocketFacts) -> None:
        """Before it is opened: it is the socket that another process has had so far."""
        self._info = facts.info
        self._received.total, self._received.count = facts.received
        self._sent.total, self._sent.count = facts.sent

    def detach(self) -> asyncio.Transport:
        """Give up the transport, and leave it as it is."""
        transport, self._transport, self._buffers, self._is_ending = self._transport, None, None, True
        assert transport is not None
        return transport

    def pause_for(self, pause_s: float) -> None:
        """Stop reading for a time, or until the next turn. Otherwise uvloop would read up to 32 times in a row."""
        self._bytes_since_pause, self._read_work_s = 0, 0.0
        if self._transport is not None and not self.is_paused and not self._transport.is_closing():
            self._transport.pause_reading()
            if self._pause_timer is not None:
                self._pause_timer.cancel()
            self._pause_timer = asyncio.get_running_loop().call_later(pause_s, self._end_pause)

    def _end_pause(self) -> None:
        self._pause_timer = None
        if self._transport is not None and not self.is_paused and not self._transport.is_closing():
            self._transport.resume_reading()

    def pause_writing(self) -> None:
        self._is_slow_reader = True
        self._listener.unread(self, self.unread_bytes)

    def resume_writing(self) -> None:
        self._is_slow_reader, self._large_write_ranges = False, ()
        self._listener.unread(self, 0)

    def _on_room(self) -> None:
        self.is_full = False
        self._listener.unread(self, self.unread_bytes if self._is_slow_reader else 0)

    def _shed(self, reason: str) -> None:
        if (paced := self.paced_input) is not None:
            paced.discard_input()
        self._listener.shed(self, reason)

    @property
    def is_stalled(self) -> bool:
        """Whether output waits in the kernel, so that nothing more would reach the client soon."""
        return self._buffers is not None and self._buffers.held.sending > self._buffers.held.received

    @property
    def unread_bytes(self) -> int:
        """Bytes that wait in this process until the client reads. The kernel takes them as fast as the client reads."""
        return self._transport.get_write_buffer_size() if self._transport is not None else 0

    @property
    def pinned_bytes(self) -> int:
        """Bytes that the kernel has taken and that are still in memory: a transport frees a write only as a whole."""
        taken_bytes = self._sent.total - self.unread_bytes
        return sum([taken_bytes - write.start for write in self._large_write_ranges if taken_bytes in write])

    def backlog(self) -> SocketBacklog:
        """The kernel keeps megabytes for a client that reads slowly, so this asks it too."""
        own = self._transport.get_extra_info("socket") if self._transport is not None else None
        return SocketBacklog(self._sent.total, self.unread_bytes + (unsent_bytes(own.fileno()) if own else 0))

    def is_bare_handshake(self, data: bytes) -> bool:
        return self._listener.is_bare_handshake(self.conn, data)

    def eof_received(self) -> bool:
        """The socket stays open while the session has bytes to handle: the client may still read the answers."""
        self._has_eof = True
        return not self._is_ending and self._listener.hang_up(self.conn)

    def connection_lost(self, exc: Exception | None) -> None:
        """A session that has bytes to handle outlasts its socket, until `close` or `abort`."""
        self._buffers, self.is_full = None, False
        is_broken = exc is not None and not self._is_ending
        if is_broken and (remains := salvage_input(self._transport, self, is_paused=self.is_paused)):
            self._transport = remains
            return
        for timer in (self._close_timer, self._pause_timer):
            if timer is not None:
                timer.cancel()
        self._close_timer = self._pause_timer = self._transport = None
        if self._is_ending or not self._listener.hang_up(self.conn):
            self._listener.closed(self.conn)
        elif self._is_slow_reader:
            self.resume_writing()

    def write(self, chunks: Chunks) -> None:
        """Send chunks in order, with one system call where that is possible."""
        if self._transport is not None and not self._is_ending and not self._transport.is_closing():
            size_bytes = len(chunks[0]) if len(chunks) == 1 else sum(map(len, chunks))
            self._sent.total += size_bytes
            self._sent.count += 1
            has_room = True
            if (buffers := self._buffers) is not None:
                buffers.sending.until_check_bytes -= size_bytes
                has_room = buffers.sending.until_check_bytes >= 0 or buffers.sending.check(size_bytes)
            self._transport.writelines(chunks)
            if not has_room and buffers is not None and buffers.await_room(self._on_room):
                self.is_full = True
                if not self._is_slow_reader:
                    self._listener.unread(self, 0)
            if self._is_slow_reader:
                if size_bytes > WRITE_HIGH_WATER_BYTES:
                    self._note_large_write(size_bytes)
                self._listener.unread(self, self.unread_bytes)

    def _note_large_write(self, size_bytes: int) -> None:
        end = self._sent.total
        taken_bytes = end - self.unread_bytes
        unfinished = [write for write in self._large_write_ranges if write.stop > taken_bytes]
        self._large_write_ranges = (*unfinished, range(end - size_bytes, end))

    def pause_reading(self) -> None:
        if self.is_paused or self._is_ending or self._transport is None:
            return
        self.is_paused = True
        self._transport.pause_reading()

    def resume_reading(self) -> None:
        if self._transport is not None and self.is_paused:
            self.is_paused = False
            self._transport.resume_reading()

    def close(self, *, client_first: bool = False, awaits_reader: bool = False) -> None:
        """Close this side when all output is sent, and the socket when the client has closed its side, too.

        Until then, frames of the client are read and dropped. If a socket is closed while it has unread bytes, TCP
        resets the connection, and the client may never see the close-ok.

        Args:
            client_first: this side stays open for `CLOSE_GRACE_S`, unless the client closes.
            awaits_reader: it stays open while the client has no room for the output, up to `READER_WAIT_S`.
        """
        if self._transport is None or self._transport.is_closing():
            self._end_without_socket()
            return
        self.resume_reading()
        self._is_ending = True
        if awaits_reader:
            self._await_reader(READER_WAIT_S)
        elif client_first and not self._has_eof:
            self._close_timer = asyncio.get_running_loop().call_later(CLOSE_GRACE_S, self._half_close)
        else:
            self._half_close()

    def _await_reader(self, left_s: float) -> None:
        if left_s > 0 and not self._has_eof and self.backlog().waiting_bytes:
            self._close_timer = asyncio.get_running_loop().call_later(
                LINGER_S, self._await_reader, left_s - LINGER_S
            )
        else:
            self._half_close()

    def _half_close(self) -> None:
        assert self._transport is not None, "the timer ends with the socket"
        self._close_timer = asyncio.get_running_loop().call_later(LINGER_S, self.abort)
        if self._has_eof:
            self._transport.close()
        elif not self._transport.is_closing():
            self._transport.write_eof()

    def abort(self) -> None:
        self._end_without_socket()
        if self._buffers is not None:
            self._buffers.discard_unsent()
        if self._transport is not None:
            self._transport.abort()

    def _end_without_socket(self) -> None:
        self._is_ending = True
        if self._transport is None:
            self._listener.closed(self.conn)


class ByteCounter:
    """One direction of a socket: `total` bytes in `count` reads or writes, and their rate."""

    __slots__ = ("_newer_sample", "_older_sample", "count", "total")

    def __init__(self, start: tuple[float, int]) -> None:
        """`start` is the time in seconds, and 0. Both directions share it, to save memory."""
        self.total = self.count = 0
        self._older_sample = self._newer_sample = start

    def rate(self, now_s: float) -> float:
        """Bytes a second since an earlier call; at the first call, since the socket was opened."""
        if now_s - self._newer_sample[0] >= RATE_WINDOW_S:
            self._older_sample, self._newer_sample = self._newer_sample, (now_s, self.total)
        since_s, before = self._older_sample
        return (self.total - before) / max(now_s - since_s, RATE_WINDOW_S_MIN)
