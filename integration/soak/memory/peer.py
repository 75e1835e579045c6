"""One connection of a crowd, in any protocol. It can stop reading, and it sends only as fast as its socket takes."""

import asyncio
import socket
from collections.abc import Callable
from typing import Any, NamedTuple

from integration.harness import HOST, Node
from integration.soak.memory.stage import PATIENCE_S, Stage
from integration.soak.sites import port
from tests.contract.driver import Done, Driver, Login, Message, Refused

SEND_BUFFER_BYTES = 64 << 10
"""All clients share one kernel with the nodes, so they must not use up its memory for sockets."""
EMPTY_FRAME = bytes((0, 0, 0, 8, 2, 0, 0, 0))
HEARTBEAT_S = 15
"""Only in AMQP 1.0 can a client not decline heartbeats."""


class Route(NamedTuple):
    node: Node
    protocol: str
    is_tls: bool


class Peer(asyncio.Protocol):
    """Attributes:
    done: how many requests the node has accepted, beginning with the login.
    is_refused: the node has refused a request. That ends the connection.
    """

    def __init__(self, stage: Stage, route: Route, driver: Driver) -> None:
        self._stage, self._route, self.driver = stage, route, driver
        self._transport: Any = None
        self._changed = asyncio.Event()
        self.on_message: Callable[[Message], None] = lambda _: None
        self.is_writable, self.is_closed, self.is_refused = True, False, False
        self.done = 0

    async def log_in(self, name: str) -> None:
        """This and each other wait raise OSError if the connection ends."""
        node, protocol, is_tls = self._route
        tls = {"ssl": self._stage.site.trust, "ssl_handshake_timeout": PATIENCE_S} if is_tls else {}
        self.driver.connect(Login("guest", "guest", "/", name))
        async with asyncio.timeout(PATIENCE_S):
            at = port(node, protocol, is_tls=is_tls)
            await asyncio.get_running_loop().create_connection(lambda: self, HOST, at, **tls)
            await self.until(lambda: self.done)
        self._stage.counts[protocol].update({"connections": 1, "with TLS": int(is_tls)})
        if protocol == "amqp10":
            asyncio.get_running_loop().call_later(HEARTBEAT_S, self._send_heartbeat)

    def _send_heartbeat(self) -> None:
        if not self.is_closed:
            self._transport.write(EMPTY_FRAME)
            asyncio.get_running_loop().call_later(HEARTBEAT_S, self._send_heartbeat)

    async def subscribe(self, topic: str) -> None:
        before = self.done
        self.driver.subscribe(topic)
        self.flush()
        async with asyncio.timeout(PATIENCE_S):
            await self.until(lambda: self.done > before)

    async def until(self, condition: Callable[[], object]) -> None:
        while not self.is_closed and not condition():
            self._changed.clear()
            await self._changed.wait()
        if self.is_closed:
            raise ConnectionError("the connection has ended")

    def flush(self) -> None:
        if not (self.is_closed or self._transport.is_closing()) and (data := self.driver.data_to_send()):
            self._transport.write(data)

    def stall(self) -> None:
        self._transport.pause_reading()

    def resume(self) -> None:
        if not self.is_closed:
            self._transport.resume_reading()

    def close(self) -> None:
        if self._transport is not None and not self.is_closed:
            self._transport.abort()
        self.is_closed = True
        self._changed.set()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport
        transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER_BYTES)
        self.flush()

    def data_received(self, data: bytes) -> None:
        has_messages = False
        for event in self.driver.receive(data):
            if isinstance(event, Done):
                self.done += 1
            elif isinstance(event, Message):
                has_messages = True
                self._stage.counts[self._route.protocol]["received"] += 1
                self.on_message(event)
            elif isinstance(event, Refused):
                self.is_refused = True
                self._stage.closes[f"{self._route.protocol}: {event.code}"] += 1
                self.close()
                return
        if has_messages and not self.driver.acks_automatically:
            self.driver.ack()
        self.flush()
        self._changed.set()

    def pause_writing(self) -> None:
        self.is_writable = False

    def resume_writing(self) -> None:
        self.is_writable = True
        self._changed.set()

    def connection_lost(self, exc: Exception | None) -> None:
        if exc is not None and not isinstance(exc, OSError):
            self._stage.blame(f"a client of {self._route.protocol} cannot read what it was sent: {exc!r}")
        elif not self.is_closed:
            self._stage.closes[f"{self._route.protocol}: the socket has ended"] += 1
        self.is_closed = True
        self._changed.set()
