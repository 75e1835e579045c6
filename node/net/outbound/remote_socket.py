"""The connection of a link to another broker, over TCP or TLS."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, cast

from cluster.pacer import Pacer
from node.links.interfaces import Receiver
from node.net.buffers.budget import BudgetedSocket, SocketBudget
from node.net.client_socket import LINGER_S, READ_BYTES_MAX
from node.net.outbound.reasons import DialError, reason_of
from node.net.outbound.receiver import GuardedReceiver

CLOSE_GRACE_S: Final = 1.0
"""After `close`, the broker has so long for the last acks before the stream ends, which it may take for a crash."""


class RemoteSocket(asyncio.Protocol):
    """A `Socket`. `connect` gives it a transport, or raises DialError. It is in `sockets` until it has ended."""

    def __init__(
        self,
        connect: Callable[[asyncio.Protocol], Awaitable[None]],
        receiver: Receiver,
        sockets: set[RemoteSocket],
        pacer: Pacer,
        budget: SocketBudget,
    ) -> None:
        self._budget = budget
        self._buffers: BudgetedSocket | None = None  # while it is open
        self._pacer = pacer
        self._unread = b""  # it waits for the pacer, and meanwhile the socket is not read
        self._loop = asyncio.get_running_loop()
        self._receiver = GuardedReceiver(receiver, self.abort)
        self._sockets = sockets
        self._transport: asyncio.Transport | None = None
        self._unsent: list[bytes | memoryview] = []  # until it is open
        self._is_reading = True
        self._has_received_data = False
        self._read_bytes = 0  # since others last had their turn
        self._close_timer: asyncio.TimerHandle | None = None
        self._connect_task = self._loop.create_task(self._open(connect))
        sockets.add(self)

    # The link's side

    def write(self, data: bytes | memoryview) -> None:
        if not self._receiver.is_attached:
            return
        if self._transport is None:
            self._unsent.append(data)
        elif not self._transport.is_closing():
            if (buffers := self._buffers) is not None:
                buffers.sending.until_check_bytes -= len(data)
                if buffers.sending.until_check_bytes < 0:
                    buffers.sending.check(len(data))
            self._transport.write(data)

    def set_reading(self, *, is_reading: bool) -> None:
        if self._receiver.is_attached:
            self._is_reading = is_reading
            if is_reading:
                self._loop.call_soon(self._pause_or_resume_reading)  # with TLS, resuming may deliver at once
            else:
                self._pause_or_resume_reading()

    def close(self) -> None:
        """What still comes is read and dropped: closing with unread bytes is a reset, which discards the last acks."""
        if self._receiver.is_attached:
            self.set_reading(is_reading=True)
            self._receiver.detach()
            self._close_timer = self._loop.call_later(CLOSE_GRACE_S, self._half_close)

    def abort(self) -> None:
        self._connect_task.cancel()
        self._sockets.discard(self)
        if self._close_timer is not None:
            self._close_timer.cancel()
        if self._transport is not None:
            if self._buffers is not None:
                self._buffers.discard_unsent()
            self._transport.abort()

    def _shed(self, reason: str) -> None:
        self.abort()
        self._end(reason)

    async def _open(self, connect: Callable[[asyncio.Protocol], Awaitable[None]]) -> None:
        try:
            await connect(self)
        except DialError as error:
            self._end(str(error))
        except Exception as error:  # noqa: BLE001 - the root of a task
            self._receiver.failed(error)

    def _pause_or_resume_reading(self) -> None:
        if self._transport is not None and not self._transport.is_closing():
            may_read = self._is_reading and not self._unread
            (self._transport.resume_reading if may_read else self._transport.pause_reading)()

    def _half_close(self) -> None:
        self._close_timer = self._loop.call_later(LINGER_S, self.abort)
        if self._transport is None:
            self.abort()
        elif not self._transport.is_closing():
            (self._transport.write_eof if self._transport.can_write_eof() else self._transport.close)()

    def _end(self, reason: str) -> None:
        self._transport = None
        self.abort()
        self._receiver.lost(reason)

    # The event loop's side

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._buffers = self._budget.add(transport.get_extra_info("socket"), self._shed)
        self._transport.write(b"".join(self._unsent))
        self._unsent = []

    def data_received(self, data: bytes) -> None:
        if (buffers := self._buffers) is not None:
            buffers.receiving.until_check_bytes -= len(data)
            if buffers.receiving.until_check_bytes < 0:
                buffers.receiving.check(len(data))
        if not self._has_received_data:
            self._has_received_data = True
            # Not earlier: uvloop would ignore it, or hold back the end of the handshake.
            if not self._is_reading:
                self._pause_or_resume_reading()
        self._read_bytes += len(data)
        if self._read_bytes >= READ_BYTES_MAX and self._transport and not self._transport.is_closing():
            self._read_bytes = 0
            self._transport.pause_reading()  # otherwise uvloop would read up to 32 times in a row
            self._loop.call_soon(self._pause_or_resume_reading)
        is_waiting, self._unread = bool(self._unread), self._unread + data
        if not is_waiting:
            self._pacer.run(self._deliver_input)
        if self._unread:
            self._pause_or_resume_reading()

    def _deliver_input(self) -> None:
        data, self._unread = self._unread, b""
        if data:
            if self._pacer.waiting:  # so it may have been deferred
                self._loop.call_soon(self._pause_or_resume_reading)
            self._receiver.received(data)

    def connection_lost(self, exc: Exception | None) -> None:
        if self._buffers is not None:
            self._buffers.release()
            self._buffers = None
        if self._transport is None:
            return  # it was shed, or its handshake has failed, which `connect` reports
        has_tls = self._transport.get_extra_info("sslcontext") is not None
        need = "a client certificate (certfile, keyfile)" if has_tls else "TLS"
        advice = (
            ""
            if self._has_received_data
            else f", without an answer: check the port, and whether it needs {need}"
        )
        self._deliver_input()
        self._end(reason_of(exc) + advice)
