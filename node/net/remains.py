"""What a client has sent before its socket broke.

A client that has closed answers the node's next write with a reset. The event loop then closes the socket, although the
kernel may still hold bytes that the node has not read, as it does under back-pressure.
"""

import asyncio
import logging
import os
from typing import Any, Final

from node.net.socketless import NullTransport

logger = logging.getLogger(__name__)

READ_BYTES: Final = 64 << 10
"""In one pass of the event loop. The first read ignores a pause, so most sockets end at once."""
SALVAGE_S_MAX: Final = 10.0
"""The rest obeys back-pressure for so long. Until then the session keeps its deliveries and exclusive queues."""


def salvage_input(
    broken: asyncio.BaseTransport | None, protocol: asyncio.Protocol, *, is_paused: bool
) -> BrokenSocketReader | None:
    """Call this in `connection_lost`, while the socket is still open. None: nothing is left to read."""
    socket = broken.get_extra_info("socket") if broken is not None else None
    if broken is None or socket is None or not (first := _read(socket.fileno())):
        return None
    try:
        descriptor = os.dup(socket.fileno()) if len(first) == READ_BYTES else -1
    except OSError:
        descriptor = -1
    ends = {name: broken.get_extra_info(name) for name in ("peername", "sockname")}
    return BrokenSocketReader(protocol, first, descriptor, ends, is_paused=is_paused)


class BrokenSocketReader(NullTransport):
    """Stands in for the broken transport until its bytes are read, and then calls `connection_lost` again.

    Nothing more can arrive, so it never waits for the socket. What is written to it goes nowhere.
    """

    def __init__(
        self,
        protocol: asyncio.Protocol,
        first: bytes,
        descriptor: int,
        ends: dict[str, Any],
        *,
        is_paused: bool,
    ) -> None:
        super().__init__(protocol, ends)
        loop = asyncio.get_running_loop()
        self._descriptor = descriptor
        self._is_paused = is_paused
        self._next_step_handle: asyncio.Handle | None = loop.call_soon(self._feed_protocol, first)
        self._deadline_timer = loop.call_later(SALVAGE_S_MAX, self._give_up)

    def _feed_protocol(self, data: bytes) -> None:
        self._next_step_handle = None
        self._protocol.data_received(data)
        if self._descriptor < 0 or len(data) < READ_BYTES:
            self.abort()
        elif not self._is_closed:
            self._protocol.resume_writing()  # otherwise the replies would hold the client back
            self._on_ready()

    def _on_ready(self) -> None:
        if self._next_step_handle is None and not (self._is_paused or self._is_closed):
            self._next_step_handle = asyncio.get_running_loop().call_soon(self._read_next)

    def _read_next(self) -> None:
        self._next_step_handle = None
        if data := _read(self._descriptor):
            self._feed_protocol(data)
        else:
            self.abort()

    def _give_up(self) -> None:
        logger.warning(
            "the client at %s has gone while it was blocked, and what the node has not read of it in %d s is lost",
            (self.get_extra_info("peername") or ("an unknown address",))[0],
            SALVAGE_S_MAX,
        )
        self.abort()

    def _on_abort(self) -> None:
        self._deadline_timer.cancel()
        if self._next_step_handle is not None:
            self._next_step_handle.cancel()
        if self._descriptor >= 0:
            os.close(self._descriptor)


def _read(descriptor: int) -> bytes:
    try:
        return os.read(descriptor, READ_BYTES)
    except OSError:
        return b""
