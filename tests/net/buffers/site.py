"""A real listener with a small budget for its sockets, and its clients."""

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator

from node.config.addresses import Address
from node.net.buffers import kernel
from node.net.buffers.budget import POOL_DIVISOR
from node.net.sockets import listen
from node.session.interfaces import Write
from tests.net.loops import until
from tests.net.recording_server import Server

POOL_BYTES = 1 << 20


class Site(Server):
    """The clients are in the order of their connections, which are numbered from 1."""

    clients: list[socket.socket]

    def held(self) -> list[kernel.SocketMemory]:
        return [kernel.held(each.socket) for each in self.listener.buffers._sockets]

    def fill(self, client: socket.socket, piece: bytes) -> int:
        sent_bytes = 0
        with contextlib.suppress(BlockingIOError):
            while True:
                sent_bytes += client.send(piece)
        return sent_bytes

    async def write_until_full(self, conn: int) -> int:
        self.frontend.is_full, written_bytes = False, 0
        while not self.frontend.is_full:
            self.listener.execute([Write(conn, [bytes(4096)])])
            written_bytes += 4096
            await asyncio.sleep(0)
        return written_bytes


@contextlib.asynccontextmanager
async def connected(count: int, pool_bytes: int = POOL_BYTES) -> AsyncIterator[Site]:
    site = Site(connections_max=count)
    site.socket.close()
    site.listener.buffers.follow_memory(pool_bytes * POOL_DIVISOR, room_bytes=pool_bytes)
    (listening,) = listen(Address("127.0.0.1", 0), "amqp")
    await site.start([listening])
    with contextlib.ExitStack() as stack:
        stack.callback(site.listener.close)
        site.clients = [stack.enter_context(socket.socket()) for _ in range(count)]
        for client in site.clients:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 64 << 10)
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            client.connect(listening.getsockname())
            client.setblocking(False)
        await until(lambda: len(site.frontend.calls) == count)
        yield site
