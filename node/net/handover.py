"""Passes clients between the processes of a node. node/session/clients/handovers.py decides which, and when.

Each process has an inbox, which only the processes of its node have inherited. For each offer, a new pair of Unix
sockets is made, the link, and one end of it is put into the inbox of the other process:

    offering process                     process that has the queue
        the `_Client`, pickled    ->
                                  <-     READY
        GO, with the socket       ->

Until GO, either side ends the handover by closing the link. A client with TLS or WebSocket keeps its socket where it
is. Its GO comes without one, and the link then carries its bytes (tunnel.py).
"""

import asyncio
import contextlib
import pickle
import socket
from collections.abc import Callable, Coroutine
from time import perf_counter
from typing import Any, Final, NamedTuple, Protocol

from node.net.buffers.kernel import BASE_BYTES
from node.net.client_socket import ClientSocket, SocketFacts
from node.net.layer import Layer
from node.net.listener import Listener
from node.net.tunnel import Tunnel
from node.session.clients.client import SessionFactory
from node.session.clients.handovers import Handovers
from node.session.interfaces import CopyBuilt, Offer
from node.system.file_descriptors import budget

OFFER_S_MAX: Final = 3.0
"""A client stays if the other process is not ready for it by then."""
TUNNELS_MAX: Final = 256
"""That a process keeps. Each may hold a read and a link's buffer in both directions."""
LINK_BUFFER_BYTES: Final = 128 << 10
READY, GO = b"r", b"g"
_LENGTH_BYTES: Final = 4


class Ports(Protocol):
    """The client ports of this process, which the processes of a node know by the names of their settings."""

    def setting_of(self, new_session: SessionFactory) -> str | None: ...

    def sessions_of(self, setting: str) -> SessionFactory | None:
        """None: the port takes no clients now."""


class _Client(NamedTuple):
    """All that is offered. `session` is that of the `Offer`."""

    port: str
    socket: SocketFacts
    session: Any


class HandoverPort:
    """Args:
    inbox: where the offers for this process arrive.
    inbox_of: that of another process. None: it is not ready for clients.
    """

    def __init__(
        self,
        handovers: Handovers,
        listener: Listener,
        ports: Ports,
        *,
        inbox: socket.socket,
        inbox_of: Callable[[int], socket.socket | None],
    ) -> None:
        self._handovers = handovers
        self._listener = listener
        self._ports = ports
        self._inbox = inbox
        self._inbox_of = inbox_of
        self._tasks: set[asyncio.Task[None]] = set()
        self._links_of_copies: dict[int, socket.socket] = {}
        self._tunnels: set[Tunnel] = set()

    def start(self) -> None:
        self._listener.handover_port = self
        asyncio.get_running_loop().add_reader(self._inbox, self._on_inbox)

    def close(self) -> None:
        asyncio.get_running_loop().remove_reader(self._inbox)
        for task in self._tasks:
            task.cancel()
        for tunnel in list(self._tunnels):
            tunnel.abort()

    @property
    def has_tunnels(self) -> bool:
        return bool(self._tunnels)

    def poll(self) -> None:
        for tunnel in list(self._tunnels):
            tunnel.poll()

    def execute(self, output: Offer | CopyBuilt, client: ClientSocket | None) -> None:
        if isinstance(output, Offer):
            self._spawn(self._offer(output, client))
        elif (link := self._links_of_copies.get(output.conn)) is not None:
            with contextlib.suppress(OSError):  # the other process has given up
                link.send(READY) if output.is_ready else link.shutdown(socket.SHUT_RDWR)

    def arrive(self, conn: int) -> bool:
        return self._handovers.arrive(conn)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    # The offering process

    async def _offer(self, offer: Offer, client: ClientSocket | None) -> None:
        has_left = False
        try:
            if client is not None and self._can_go(client):
                with contextlib.suppress(OSError):  # also a timeout
                    has_left = await self._hand_over(offer, client)
        finally:
            if not has_left:
                self._handovers.stay(offer.conn)
            self._listener.schedule_turn()

    def _can_go(self, client: ClientSocket) -> bool:
        has_room = not isinstance(client.transport, Layer) or len(self._tunnels) < TUNNELS_MAX
        return has_room and client.is_detachable and self._handovers.may_leave(client.conn)

    async def _hand_over(self, offer: Offer, client: ClientSocket) -> bool:
        inbox, port = self._inbox_of(offer.process), self._ports.setting_of(client.new_session)
        if inbox is None or port is None:
            return False
        loop, offered = asyncio.get_running_loop(), pickle.dumps(_Client(port, client.facts(), offer.session))
        link, far_end = _make_link()
        with contextlib.ExitStack() as stack:
            stack.enter_context(link)
            with far_end:
                if max(link.fileno(), far_end.fileno()) >= budget().reserve_from:
                    return False
                socket.send_fds(inbox, [GO], [far_end.fileno()])
            async with asyncio.timeout(OFFER_S_MAX):
                await loop.sock_sendall(link, len(offered).to_bytes(_LENGTH_BYTES) + offered)
                if await loop.sock_recv(link, 1) != READY:
                    return False
            if not isinstance(client.transport, Layer):
                return self._pass_socket(client, link)
            stack.pop_all()
            return await self._open_tunnel(client, link)

    def _pass_socket(self, client: ClientSocket, link: socket.socket) -> bool:
        if not self._can_go(client):
            return False
        assert client.transport is not None
        socket.send_fds(link, [GO], [client.transport.get_extra_info("socket").fileno()])
        self._let_go(client).abort()
        return True

    async def _open_tunnel(self, client: ClientSocket, link: socket.socket) -> bool:
        tunnel = Tunnel(self._tunnels.discard)
        transport, _ = await asyncio.get_running_loop().connect_accepted_socket(lambda: tunnel.link, link)
        if transport.is_closing() or not self._can_go(client):
            transport.abort()
            return False
        self._tunnels.add(tunnel)
        transport.write(GO)
        if (paced := client.paced_input) is not None:
            paced.buffers.end = lambda _reason: tunnel.abort()
        layer = self._let_go(client)
        layer.set_protocol(tunnel.client)
        tunnel.client.connection_made(layer)
        layer.resume_reading()
        return True

    def _let_go(self, client: ClientSocket) -> asyncio.Transport:
        self._handovers.leave(client.conn)
        self._listener.closed(client.conn)
        return client.detach()

    # The process that has the queue

    def _on_inbox(self) -> None:
        with contextlib.suppress(BlockingIOError):
            while True:
                for descriptor in socket.recv_fds(self._inbox, 1, 1, socket.MSG_CMSG_CLOEXEC)[1]:
                    self._spawn(self._take(socket.socket(fileno=descriptor)))

    async def _take(self, link: socket.socket) -> None:
        with contextlib.ExitStack() as stack, contextlib.suppress(OSError):
            stack.enter_context(link).setblocking(False)
            size_bytes = int.from_bytes(await _receive(link, _LENGTH_BYTES))
            offered: _Client = pickle.loads(await _receive(link, size_bytes))  # noqa: S301 - from this very node
            if link.fileno() >= budget().reserve_from or (client := self._begin_copy(offered)) is None:
                return
            stack.callback(self._drop_copy, client.conn)
            self._links_of_copies[client.conn] = link
            await _until_readable(link)
            word, descriptors, flags, _ = socket.recv_fds(link, 1, 1, socket.MSG_CMSG_CLOEXEC)
            if word == GO and not flags & socket.MSG_CTRUNC:
                own = socket.socket(fileno=descriptors[0] if descriptors else link.detach())
                await self._listener.adopt(client, own)

    def _begin_copy(self, offered: _Client) -> ClientSocket | None:
        port = self._ports.sessions_of(offered.port)
        if port is None or not self._listener.has_room_for_guest:
            return None
        client = self._listener.accept(port)
        client.assume(offered.socket)
        self._listener.check_lease(perf_counter())
        self._handovers.copy(client.conn, port, offered.session)
        self._listener.schedule_turn()
        return client

    def _drop_copy(self, conn: int) -> None:
        del self._links_of_copies[conn]
        self._handovers.drop(conn)
        self._listener.schedule_turn()


def _make_link() -> tuple[socket.socket, socket.socket]:
    """The receive buffer of a Unix socket holds nothing, but its size counts in the budget of buffers."""
    ends = socket.socketpair(socket.AF_UNIX, socket.SOCK_STREAM)
    for end in ends:
        end.setblocking(False)
        end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, LINK_BUFFER_BYTES // 2)  # the kernel doubles it
        end.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BASE_BYTES // 2)
    return ends


async def _receive(link: socket.socket, size_bytes: int) -> bytes:
    received = b""
    while len(received) < size_bytes:
        if not (data := await asyncio.get_running_loop().sock_recv(link, size_bytes - len(received))):
            raise ConnectionResetError
        received += data
    return received


async def _until_readable(link: socket.socket) -> None:
    loop, readable = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(link.fileno(), readable.set)
    try:
        await readable.wait()
    finally:
        loop.remove_reader(link.fileno())
