"""The API on a real socket, for commands and for clients that send raw bytes."""

import asyncio
import socket
import struct
import threading
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager

import pytest
from aiohttp.test_utils import TestServer

from node.config.addresses import Address
from node.management.http import server as http
from node.management.http.server import build
from node.net.sockets import listen
from tests.management.api.client import ApiDriver

PASSES = 1000
"""After this many passes of the event loop, the node has done its work and waits for the client."""


class Client:
    """An HTTP client that uses a raw socket. It runs in the same event loop as the node."""

    def __init__(self, port: int) -> None:
        self._socket = socket.create_connection(("127.0.0.1", port))
        self._socket.setblocking(False)

    async def send(self, text: str) -> None:
        await asyncio.get_running_loop().sock_sendall(self._socket, text.encode())
        await let_node_work()

    async def status(self) -> int:
        """Read the beginning of the answer."""
        head = await asyncio.get_running_loop().sock_recv(self._socket, len("HTTP/1.1 200"))
        await let_node_work()
        return int(head[-3:])

    async def leave(self, *, is_reset: bool) -> None:
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", is_reset, 0))
        self._socket.close()
        await let_node_work()


async def let_node_work() -> None:
    for _ in range(PASSES):
        await asyncio.sleep(0)


@pytest.fixture
def served(monkeypatch: pytest.MonkeyPatch) -> Iterator[ApiDriver]:
    """A node that serves in a thread, and that the commands of this one ask."""
    api = ApiDriver()
    loop = asyncio.new_event_loop()

    async def start() -> TestServer:
        server = TestServer(build(api.node.status, api.node))
        await server.start_server()
        return server

    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    server = asyncio.run_coroutine_threadsafe(start(), loop).result()
    monkeypatch.setenv("WARREN_URL", f"http://guest:right@127.0.0.1:{server.port}")
    yield api
    asyncio.run_coroutine_threadsafe(server.close(), loop).result()
    loop.call_soon_threadsafe(loop.stop)
    thread.join()
    loop.close()


@asynccontextmanager
async def http_server(api: ApiDriver) -> AsyncIterator[str]:
    (listening,) = listen(Address("127.0.0.1", 0), "http")
    server = http.AdminServer(http.build(api.node.status, api.node))
    await server.start([listening])
    try:
        yield f"http://guest:right@127.0.0.1:{listening.getsockname()[1]}"
    finally:
        await server.close()
