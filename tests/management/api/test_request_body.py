"""The long bodies of all users together are bounded: they take turns, and a slow one holds up nobody."""

import asyncio
from base64 import b64encode
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from node.config.addresses import Address
from node.management.api import request_body
from node.management.http.server import AdminServer, build
from node.net.sockets import listen
from node.session.flow_control.memory_guard import Room
from tests.management.api.client import ApiDriver
from tests.management.api.sockets import Client
from tests.node.parts import memory_guard_of

BUDGET_BYTES = 400_000
BEGUN_BYTES = 40_000
USERS = ("ann", "bob", "cat")
PATH = "exchanges/%2F/amq.default/publish"
START = '{"properties":{},"routing_key":"q","payload_encoding":"string","payload":"'


@pytest.fixture
def api(monkeypatch: pytest.MonkeyPatch) -> ApiDriver:
    api, bodies = ApiDriver(), request_body.Bodies
    monkeypatch.setattr("node.management.api.server.Bodies", lambda _: bodies(lambda: BUDGET_BYTES))
    for user in USERS:
        api.add_user(user, "management", vhost="/")
    return api


@asynccontextmanager
async def serving(api: ApiDriver) -> AsyncIterator[list[Client]]:
    """A client for each user."""
    server, sockets = AdminServer(build(api.node.status, api.node)), listen(Address("127.0.0.1", 0), "HTTP")
    await server.start(sockets)
    clients = [Client(sockets[0].getsockname()[1]) for _ in USERS]
    try:
        yield clients
    finally:
        for client in clients:
            await client.leave(is_reset=True)
        await server.close()


async def begin(client: Client, user: str, size_bytes: int) -> str:
    """Send the beginning of a request, and return its rest."""
    body, login = START.ljust(size_bytes - 2, "x") + '"}', b64encode(f"{user}:right".encode()).decode()
    head = f"POST /api/{PATH} HTTP/1.1\r\nHost: here\r\nAuthorization: Basic {login}\r\n"
    await client.send(f"{head}Content-Length: {size_bytes}\r\n\r\n{body[:BEGUN_BYTES]}")
    return body[BEGUN_BYTES:]


def test_large_bodies_take_turns_and_a_small_one_passes(api: ApiDriver) -> None:
    async def scene() -> None:
        async with serving(api) as (first, second, small):
            rest = await begin(first, "ann", 350_000)
            await second.send(await begin(second, "bob", 80_000))
            answer = asyncio.ensure_future(second.status())
            await small.send(await begin(small, "cat", 45_000))
            assert (await small.status(), answer.done()) == (200, False)
            await first.send(rest)
            assert (await first.status(), await answer) == (200, 200)

    asyncio.run(scene())


def test_body_that_does_not_go_on_gives_way(api: ApiDriver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(request_body, "STALL_TIMEOUT_MS", 10)

    async def scene() -> None:
        async with serving(api) as (silent, other, _):
            await begin(silent, "ann", 350_000)
            await other.send(await begin(other, "bob", 80_000))
            assert (await silent.status(), await other.status()) == (408, 200)

    asyncio.run(scene())


@pytest.mark.parametrize(
    ("first", "status"), [("x", 200), ("é", 200), ("\N{RABBIT}", 503), (r"\ud83d\udc07", 503)]
)
def test_body_is_refused_if_its_text_does_not_fit(api: ApiDriver, first: str, status: int) -> None:
    memory_guard_of(api.core).set_headroom(Room(1_000_000, 0), [])
    body = f'{START}{first}{"x" * 200_000}"}}'.encode()
    assert api("POST", PATH, body, user="ann").status == status
