"""A real listener whose frontend only records its inputs."""

import socket
from collections.abc import Callable
from typing import Any, cast

from node.config.addresses import parse_networks
from node.connection.lifecycle import LOGGING_IN, State
from node.net.listener import Listener
from node.protocols.amqp091.session.session import AmqpSession
from node.session.flow_control.unread_deliveries import SocketBacklog
from node.session.frontend import Frontend
from node.session.interfaces import CheckLogin
from tests.net.loops import until


class Recorder:
    """The frontend's inputs, recorded. The real one answers AMQP only; sockets know nothing of that."""

    def __init__(self) -> None:
        self.calls: list[tuple[object, ...]] = []
        self.received = bytearray()
        self.unread_bytes: list[int] = []
        self.pinned_bytes = 0
        self.states: dict[int, State] = {}
        self.modest: set[int] = set()
        self.overdraft_bytes = 0
        self.message_bytes = 0  # of the first message
        self.is_cut_off = self.is_full = self.holds_publishers = False

    def is_within_share(self, conn: int) -> bool:
        return conn in self.modest

    def watch_sockets(
        self,
        backlog_of: Callable[[int], SocketBacklog],
        has_unread: Callable[[int], bool],
        on_alarm: Callable[..., None],
    ) -> None:
        self.backlog_of, self.has_unread, self.on_alarm = backlog_of, has_unread, on_alarm

    def is_connected(self, _conn: int) -> bool:
        return True

    def is_held(self, _conn: int) -> bool:
        return self.holds_publishers and b"publish" in self.received

    def awaited_bytes(self, _conn: int) -> int:
        return max(self.message_bytes - len(self.received), 0)

    def admit(self, conn: int) -> None:
        self.calls.append(("admit", conn))

    def state_of(self, conn: int) -> State:
        return self.states.get(conn, LOGGING_IN)

    def connect(self, _speaks: object, conn: int, peer: str, *, loopback: bool, **_socket: object) -> None:
        self.calls.append(("connect", conn, peer.rpartition(":")[0], loopback))

    def receive(self, conn: int, data: bytes) -> None:
        self.received += data

    def answer_ping(self, _conn: int, data: bytes) -> bytes:
        return b"pong" if data == b"pi" else b""

    def unread(self, conn: int, size_bytes: int, pinned_bytes: int, *, is_full: bool) -> None:
        self.is_full = is_full
        self.unread_bytes.append(size_bytes)
        self.pinned_bytes = pinned_bytes

    def is_bare_handshake(self, _conn: int, data: bytes) -> bool:
        return len(data) == 1

    def close(self, conn: int, text: str) -> None:
        self.calls.append(("close", conn, text))

    def hang_up(self, _conn: int) -> bool:
        return False

    def disconnect(self, conn: int) -> None:
        self.calls.append(("disconnect", conn))


class Server:
    """A listener on a free port."""

    def __init__(self, connections_max: int = 10, proxies: str = "") -> None:
        self.frontend = Recorder()
        self.logins: list[CheckLogin] = []
        self.wakes = 0
        self.socket = socket.socket()
        self.socket.bind(("127.0.0.1", 0))
        self.port: int = self.socket.getsockname()[1]
        frontend = cast("Frontend", self.frontend)
        self.listener = Listener(
            frontend,
            self._wake,
            self.logins.append,
            connections_max,
            parse_networks(proxies),
        )

    async def start(self, listening: list[socket.socket], wrap: Any = None) -> None:
        await self.listener.start(listening, AmqpSession, wrap)

    def _wake(self) -> None:
        self.wakes += 1

    async def until(self, condition: Callable[[], bool]) -> None:
        await until(condition)
