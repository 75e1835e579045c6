"""Only the time that a client keeps the node waiting is limited. The tests make the sweeps, so none is timed."""

import asyncio
import socket
from base64 import b64encode
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager, closing, suppress

import pytest
import uvloop
from aiohttp import web

from node.auth.http_login import IS_LOGGED_IN_KEY
from node.auth.oauth.tokens import TOKEN_CHARS_MAX
from node.broker.metadata.records import NAME_SIZE_MAX
from node.cli import waiting
from node.cli.api_client import ApiClient
from node.cli.http_client import Unavailable
from node.management.api import errors, request_body
from node.management.http import server as http
from node.system import file_descriptors
from tests.management.status_source import FakeStatusSource


class Scene:
    """`/api/work` reads its body once `may_end` is set, and answers with `size_bytes` digits."""

    def __init__(self, stack: ExitStack) -> None:
        self.begun, self.may_end, self.size_bytes, self.probes = asyncio.Event(), asyncio.Event(), 1, 0
        app = http.build_metrics_app(FakeStatusSource())
        app[http.CONNECTION_LIMIT_KEY] = lambda shares: shares.http
        app.router.add_route("*", "/api/work", self._work)
        app.router.add_get("/health/live", self._live)
        self.server, self.listening = http.AdminServer(app), socket.create_server(("127.0.0.1", 0))
        self.port, self._stack = self.listening.getsockname()[1], stack

    async def _work(self, request: web.Request) -> web.Response:
        if "Authorization" in request.headers:
            request[IS_LOGGED_IN_KEY] = True
        self.begun.set()
        await self.may_end.wait()
        try:
            await request_body._read(request, 1 << 30, request_body.Bodies(lambda: 0), None)
        except errors.ApiError as error:
            return web.Response(status=error.status)
        return web.Response(body=b"1" * self.size_bytes)

    async def _live(self, _request: web.Request) -> web.Response:
        self.probes += 1
        if self.probes == 3:
            self.may_end.set()
        return web.Response()

    async def connect(self, sent: bytes = b"") -> asyncio.StreamReader:
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port)
        self._stack.enter_context(closing(writer)).write(sent)
        return reader

    async def ask(
        self, length: int = 0, body: bytes = b"", header: bytes = b"Accept: */*"
    ) -> asyncio.StreamReader:
        self.begun.clear()
        head = b"POST /api/work HTTP/1.1\r\nHost: localhost\r\n%s\r\nContent-Length: %d\r\n\r\n" % (
            header,
            length,
        )
        reader = await self.connect(head + body)
        await self.begun.wait()
        return reader

    async def let_pass(self, seconds: int) -> None:
        for _ in range(seconds):
            self.server._sweep()
            for _ in range(5):
                await asyncio.sleep(0)


@asynccontextmanager
async def served() -> AsyncIterator[Scene]:
    with ExitStack() as stack:
        scene = Scene(stack)
        await scene.server.start([scene.listening])
        async with asyncio.timeout(60):
            yield scene
    await scene.server.close()


@pytest.mark.parametrize("body_bytes", [0, 5, 4 << 20])
def test_request_that_is_worked_on_gets_its_answer(body_bytes: int) -> None:
    async def run() -> None:
        async with served() as scene:
            reader = await scene.ask(body_bytes, bytes(body_bytes))
            await scene.let_pass(100)
            scene.may_end.set()
            assert b"200" in await reader.readline()

    uvloop.run(run())


def test_unfinished_body_gets_a_status() -> None:
    async def run() -> None:
        async with served() as scene:
            scene.may_end.set()
            reader = await scene.ask(9, b"{")
            await scene.let_pass(31)
            assert b"408" in await reader.readline()

    uvloop.run(run())


def test_answer_goes_on_only_while_it_is_read() -> None:
    async def run() -> None:
        async with served() as scene:
            scene.size_bytes = 96 << 20
            scene.may_end.set()
            reader = await scene.ask()
            for _ in range(3):
                await reader.readexactly(16 << 20)
                await scene.let_pass(20)
            assert scene.server._connections
            await scene.let_pass(100)
            assert not scene.server._connections

    uvloop.run(run())


def test_silent_connections_do_not_evict_a_request(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(file_descriptors, "HTTP_CONNECTIONS_MAX", 4)

    async def run() -> None:
        async with served() as scene:
            reader = await scene.ask()
            silent = [await scene.connect() for _ in range(8)]
            assert await silent[0].read() == b""
            scene.may_end.set()
            assert b"200" in await reader.readline()

    uvloop.run(run())


@pytest.mark.parametrize("header", [b"Authorization: Bearer right", b"X-Forwarded-For: 192.0.2.7"])
def test_requests_of_a_stranger_evict_only_its_own(monkeypatch: pytest.MonkeyPatch, header: bytes) -> None:
    monkeypatch.setattr(file_descriptors, "HTTP_CONNECTIONS_MAX", 4)

    async def run() -> None:
        async with served() as scene:
            reader = await scene.ask(header=header)
            flood = [await scene.ask() for _ in range(8)]
            assert await flood[0].read() == b""
            scene.may_end.set()
            assert b"200" in await reader.readline()

    uvloop.run(run())


def test_longest_token_fits_into_a_header_but_a_head_is_bounded() -> None:
    login = b64encode(("\N{RABBIT}" * NAME_SIZE_MAX + ":" + "t" * TOKEN_CHARS_MAX).encode())

    async def run() -> None:
        async with served() as scene:
            scene.may_end.set()
            head = b"GET /api/work HTTP/1.1\r\nHost: localhost\r\n"
            reader = await scene.connect(head + b"Authorization: Basic %s\r\n\r\n" % login)
            assert b"200" in await reader.readline()
            endless = await scene.connect(head + b"Cookie: %s\r\n" % login * 10)
            with suppress(ConnectionResetError):
                assert await asyncio.wait_for(endless.read(), http.CLIENT_WAIT_S_MAX / 2) == b""

    uvloop.run(run())


def test_command_waits_while_the_node_lives(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    is_alive = waiting._is_alive
    monkeypatch.setattr(waiting, "_is_alive", lambda target, _: is_alive(target, 60))
    monkeypatch.setattr(waiting, "LOG_INTERVAL_S", 0)

    async def run() -> None:
        async with served() as scene:
            assert (
                await asyncio.to_thread(ApiClient(f"127.0.0.1:{scene.port}", timeout_s=0.02).get, "work") == 1
            )

    uvloop.run(run())
    assert "waiting for the answer of" in capsys.readouterr().err


def test_command_gives_up_on_a_frozen_node() -> None:
    with socket.create_server(("127.0.0.1", 0)) as frozen, pytest.raises(Unavailable, match="check whether"):
        ApiClient(f"127.0.0.1:{frozen.getsockname()[1]}", timeout_s=0.02).post("work", body={})
