"""The state of TLS or WebSocket cannot go to another process. So when its client is handed over (handover.py), such a
layer stays where it is, and the plain bytes pass through a Unix socket, the link.
"""

import asyncio
from collections.abc import Callable
from typing import cast

from node.net.client_socket import LINGER_S, WRITE_HIGH_WATER_BYTES
from node.net.remains import SALVAGE_S_MAX
from node.net.socketless import LOST_SOCKET
from node.net.sockets import has_peer_closed


class Tunnel:
    """Joins a `client` to a `link`. The session at the far end decides when the connection ends.

    Args:
        on_end: both of its sockets are closed.
    """

    def __init__(self, on_end: Callable[[Tunnel], None]) -> None:
        self.client, self.link = _End(self._on_client_end), _End(self._on_link_end, self._on_unwanted_output)
        self.client.other, self.link.other = self.link, self.client
        self._on_end = on_end
        self._linger_timer: asyncio.TimerHandle | None = None

    def _on_client_end(self) -> None:
        """All that the client has sent still reaches its session."""
        if self.client.transport is LOST_SOCKET:
            self.client.end_output_of_other()
            self.client.resume_writing()
            if self.link.has_eof:
                self.link.transport.close()
        self._check_end()

    def _on_unwanted_output(self) -> None:
        """A socket would answer with a reset. Without that, a blocked session would never learn of the client's end."""
        self._abort_after(SALVAGE_S_MAX)

    def _abort_after(self, seconds: float) -> None:
        if self._linger_timer is None:
            self._linger_timer = asyncio.get_running_loop().call_later(seconds, self.abort)

    def _on_link_end(self) -> None:
        """The client has some time to read the last output."""
        self._abort_after(LINGER_S)
        if self.client.transport is LOST_SOCKET:
            self.link.transport.close()
        if self.link.transport is LOST_SOCKET:
            self.link.end_output_of_other()
            self.link.resume_writing()
        self._check_end()

    def _check_end(self) -> None:
        if self.client.transport is LOST_SOCKET and self.link.transport is LOST_SOCKET:
            if self._linger_timer is not None:
                self._linger_timer.cancel()
            self._on_end(self)

    def poll(self) -> None:
        """While the client does not read, the link is not read either, and only this notices its end."""
        own = self.link.transport.get_extra_info("socket") if self.client.is_behind else None
        if own is not None and has_peer_closed(own.fileno()):
            self._on_link_end()

    def abort(self) -> None:
        self.client.transport.abort()
        self.link.transport.abort()


class _End(asyncio.Protocol):
    """It writes what it reads to the `other` end, and is not read while that one `is_behind`.

    Args:
        on_end: its input has ended, or its socket is closed.
        on_dropped: it has read something that the other end can no longer take.
    """

    __slots__ = ("_on_dropped", "_on_end", "has_eof", "is_behind", "other", "transport")

    other: _End

    def __init__(self, on_end: Callable[[], None], on_dropped: Callable[[], None] = lambda: None) -> None:
        self.transport: asyncio.Transport = LOST_SOCKET
        self._on_end = on_end
        self._on_dropped = on_dropped
        self.is_behind = self.has_eof = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)  # uvloop's do not derive from asyncio's
        self.transport.set_write_buffer_limits(high=WRITE_HIGH_WATER_BYTES)

    def data_received(self, data: bytes) -> None:
        if (other := self.other.transport).is_closing():
            self._on_dropped()
        else:
            other.write(data)

    def eof_received(self) -> bool:
        self.has_eof = True
        self.end_output_of_other()
        self._on_end()
        return True

    def end_output_of_other(self) -> None:
        if not self.other.transport.is_closing():
            self.other.transport.write_eof()

    def pause_writing(self) -> None:
        self.is_behind = True
        if not self.other.transport.is_closing():
            self.other.transport.pause_reading()

    def resume_writing(self) -> None:
        self.is_behind = False
        if not self.other.transport.is_closing():
            self.other.transport.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - why does not matter
        self.transport = LOST_SOCKET
        self._on_end()
