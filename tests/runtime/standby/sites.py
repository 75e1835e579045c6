"""A primary behind real HTTP whose answers can be spoilt, and blank nodes that run up to their first cluster."""

import asyncio
import contextlib
import functools
from base64 import b64encode
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from pathlib import Path
from typing import Any

import aiohttp
from aiohttp import web
from aiohttp.test_utils import TestServer

from cluster.replication.checkpoint import GroupState, restore
from node.broker.metadata.machine import MetadataMachine
from node.config.addresses import Address
from node.config.settings import load
from node.management.http.server import build
from node.net.sockets import listen
from node.net.tls.contexts import TlsContexts
from node.runtime.bootstrap import Bootstrap
from node.runtime.processes.siblings import Siblings
from node.runtime.standby.blank_node import Standby
from node.runtime.standby.primary_client import PrimaryClient
from node.runtime.startup import Resources
from node.storage.data_directory import claim
from node.system.log_buffer import LogBuffer
from node.system.logs import Levels
from tests.management.api.client import ApiDriver
from tests.net.loops import HANG_S

PASSWORD = "hush-hush"
Fault = Callable[[], Awaitable[web.StreamResponse | None]]
"""Answers in place of the primary, unless it returns None."""


def in_loop(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    @functools.wraps(test)
    def run(*args: Any, **kwargs: Any) -> None:
        asyncio.run(asyncio.wait_for(test(*args, **kwargs), HANG_S))

    return run


async def until(condition: Callable[[], object]) -> None:
    """`in_loop` ends a hang."""
    while not condition():
        await asyncio.sleep(0.01)


async def unavailable() -> web.Response:
    return web.json_response({"error": "unanswered", "reason": "no majority"}, status=503)


class Primary:
    """It takes any password. `faults` are by the first word below /api/standby; "*" stands for all."""

    def __init__(self) -> None:
        self.api = ApiDriver()
        self.faults: dict[str, Fault] = {}
        self.requests: list[str] = []
        self.url = ""
        self.api.add_user("follower", "standby")
        self.api.use_real_status()

    @property
    def retirement(self) -> Any:
        return self.api.core.metadata.standbys.retirement

    async def publish(self, queue: str, body: str, kind: str = "classic") -> None:
        await self.api.request(
            "PUT", f"queues/%2F/{queue}", {"durable": True, "arguments": {"x-queue-type": kind}}
        )
        message = {"routing_key": queue, "payload": body, "payload_encoding": "string", "properties": {}}
        answer = await self.api.request("POST", "exchanges/%2F/amq.default/publish", message)
        assert answer.json["routed"], answer.json

    @contextlib.asynccontextmanager
    async def serving(self) -> AsyncIterator[Primary]:
        @web.middleware
        async def spoil(request: web.Request, handler: Any) -> Any:
            word = [*request.path.split("/"), ""][3]
            self.requests.append(word)
            fault = self.faults.get(word) or self.faults.get("*")
            answer = await fault() if fault is not None else None
            return await handler(request) if answer is None else answer

        app = build(self.api.node.status, self.api.node)
        app.middlewares.append(spoil)
        async with TestServer(app, handler_cancellation=True) as server:
            self.url = f"http://follower:{PASSWORD}@127.0.0.1:{server.port}"
            yield self


@contextlib.asynccontextmanager
async def breaking_link(url: str, size_bytes: int) -> AsyncIterator[str]:
    """A proxy that ends each connection after so many bytes of the answer. Yields its URL."""
    head, _, port = url.rpartition(":")

    async def pump(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        left_bytes = size_bytes
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            while data := await reader.read(left_bytes):
                writer.write(data)
                left_bytes -= len(data)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        from_primary, to_primary = await asyncio.open_connection("127.0.0.1", int(port))
        await asyncio.gather(pump(reader, to_primary), pump(from_primary, writer))

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        yield f"{head}:{server.sockets[0].getsockname()[1]}"


class Blank:
    """`joined` ends when the node has founded or joined a cluster."""

    def __init__(self, data: Path, url: str, **settings: str) -> None:
        self.config = load(
            None, {"data": str(data), "standby_of": url, "standby_interval_ms": "100", **settings}
        )

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[Blank]:
        config, stop = self.config, asyncio.Event()
        (http,) = listen(Address("127.0.0.1", 0), "http")
        self.url = f"http://127.0.0.1:{http.getsockname()[1]}"
        with http, contextlib.closing(claim(config)) as directory:
            tls = TlsContexts(config)
            resources = Resources(
                directory, {}, [http], [], [], [], tls, None, None, None, Levels("info"), LogBuffer()
            )
            self.bootstrap = Bootstrap(config, directory, tls)
            standby = Standby(config, resources, Siblings(None), PrimaryClient(config))
            self.status = standby.status
            self.joined = asyncio.create_task(self.bootstrap.join(self.status, [http], [], stop, standby))
            try:
                await until(lambda: self.status.holder or self.joined.done())
                yield self
            finally:
                stop.set()
                await self.joined
                self.bootstrap.environment.close()

    @property
    def following(self) -> dict[str, Any]:
        following: dict[str, Any] = (self.status.status().standby or {})["following"]
        return following

    def alarm(self, name: str) -> str | None:
        return next((each.text for each in self.status.status().alarms if each.name == name), None)

    async def has_copy(self) -> None:
        await until(lambda: self.following["instant_ms"] is not None)

    async def ask(
        self, method: str, path: str, body: Any = None, login: str = "guest:guest"
    ) -> tuple[int, Any]:
        headers = {"Authorization": f"Basic {b64encode(login.encode()).decode()}"} if login else {}
        async with aiohttp.request(method, self.url + path, json=body, headers=headers) as answer:
            is_json = answer.content_type == "application/json"
            return answer.status, await (answer.json() if is_json else answer.text())

    async def promote(self, *, force: bool = False) -> tuple[int, Any]:
        return await self.ask("POST", "/api/standby/promotion", {"force": force})

    async def founded(self) -> MetadataMachine:
        assert await self.joined
        machine = MetadataMachine(1)
        restore(self.bootstrap.store.rows(0), 0, GroupState(machine))
        return machine

    def holds(self, body: str) -> bool:
        store = self.bootstrap.store
        stored = [(group, index) for group in store.groups() for index in store.stored_below(group, 1 << 40)]
        return any(body.encode() in store.entry(*each).data for each in stored)


@contextlib.asynccontextmanager
async def two_sites(data: Path, **settings: str) -> AsyncIterator[tuple[Primary, Blank]]:
    """The standby has a whole copy."""
    async with Primary().serving() as primary, Blank(data, primary.url, **settings).running() as standby:
        await standby.has_copy()
        yield primary, standby
