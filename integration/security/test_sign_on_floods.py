"""A stranger keeps 1,500 requests open through the proxy that everybody uses. The others still log in and renew."""

import asyncio
import contextlib
import itertools
from base64 import b64encode
from collections import Counter
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest
import uvloop
from aiohttp import ClientSession, web

from integration.harness import HOST, Cluster, Node, claim_ports
from tests.auth.oauth.signer import AUDIENCE, Signer

OPEN_REQUESTS = 1500
SIGNER = Signer()
FORGED_TOKEN = Signer().token()
STRANGER = "X-Forwarded-For: 192.0.2.66"


def basic(user: str, password: str) -> str:
    return f"Basic {b64encode(f'{user}:{password}'.encode()).decode()}"


def post(path: str, form: str, header: str) -> str:
    return f"POST {path} HTTP/1.1\r\nHost: localhost\r\n{header}\r\nContent-Length: {len(form)}\r\n\r\n{form}"


def whoami(authorization: str) -> str:
    return (
        f"GET /api/whoami HTTP/1.1\r\nHost: localhost\r\n{STRANGER}\r\nAuthorization: {authorization}\r\n\r\n"
    )


RENEWAL = "grant_type=refresh_token&refresh_token=made-up"
FLOODS: dict[str, Callable[[int], str]] = {
    "renewals": lambda _: post("/sso/token", RENEWAL, STRANGER),
    "made-up addresses": lambda n: post(
        "/sso/token", RENEWAL, f"X-Forwarded-For: 10.9.{n >> 8 & 255}.{n & 255}"
    ),
    "unfinished bodies": lambda _: post("/sso/token", RENEWAL, STRANGER)[:-1],
    "tokens": lambda n: whoami(f"Bearer {FORGED_TOKEN}{n}"),
    "guesses": lambda n: whoami(basic("emergency", f"guess {n}")),
    "one guess": lambda _: whoami(basic("emergency", "guess")),
}


@contextlib.asynccontextmanager
async def provider(port: int) -> AsyncIterator[None]:
    issuer = f"http://{HOST}:{port}"

    async def describe(_request: web.Request) -> web.Response:
        endpoints = {"authorization_endpoint": f"{issuer}/login", "token_endpoint": f"{issuer}/token"}
        return web.json_response({"issuer": issuer, **endpoints})

    async def issue(request: web.Request) -> web.Response:
        if (await request.post()).get("refresh_token") == "made-up":
            return web.json_response({"error": "invalid_grant"}, status=400)
        return web.json_response({"access_token": SIGNER.token("rabbitmq.tag:management", iss=issuer)})

    app = web.Application()
    app.add_routes([web.get("/.well-known/openid-configuration", describe), web.post("/token", issue)])
    runner = web.AppRunner(app)
    await runner.setup()
    try:
        await web.TCPSite(runner, HOST, port).start()
        yield
    finally:
        await runner.cleanup()


@contextlib.asynccontextmanager
async def flood(node: Node, request_of: Callable[[int], str]) -> AsyncIterator[None]:
    """The body begins when the node has ended more requests than it can have open."""
    numbers, is_full = itertools.count(), asyncio.Event()
    outcomes: Counter[bytes] = Counter()

    async def repeat() -> None:
        while True:
            answer = b""
            with contextlib.suppress(OSError):
                reader, writer = await asyncio.open_connection(HOST, node.http)
                with contextlib.closing(writer):
                    writer.write(request_of(next(numbers)).encode())
                    answer = await reader.read()
            outcomes[answer[:12]] += 1
            if outcomes.total() >= OPEN_REQUESTS:
                is_full.set()

    tasks = [asyncio.create_task(repeat()) for _ in range(OPEN_REQUESTS)]
    try:
        await is_full.wait()
        yield
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
    assert b"HTTP/1.1 200" not in outcomes


@pytest.mark.long
@pytest.mark.parametrize("kind", FLOODS)
def test_flood_keeps_nobody_out(tmp_path: Path, kind: str) -> None:
    lock, port = claim_ports(1)
    settings = {
        "oauth_resource_server_id": AUDIENCE,
        "oauth_keys_file": str(SIGNER.write(tmp_path / "keys.json")),
        "sso_issuer": f"http://{HOST}:{port}",
        "sso_client_id": "ui",
        "http_password_login": False,
        "http_password_users": ["emergency"],
        "default_user": "emergency",
        "default_password": "break the glass",
    }

    async def run(node: Node) -> None:
        person = ClientSession(
            f"http://{HOST}:{node.http}", headers={"X-Forwarded-For": "192.0.2.1"}, raise_for_status=True
        )

        async def renew() -> str:
            answer = await person.post(
                "/sso/token", data={"grant_type": "refresh_token", "refresh_token": "r"}
            )
            return f"Bearer {(await answer.json())['access_token']}"

        async def name_of(authorization: str) -> object:
            answer = await person.get("/api/whoami", headers={"Authorization": authorization})
            return (await answer.json())["name"]

        async with provider(port), person:
            await renew()
            async with flood(node, FLOODS[kind]):
                assert await name_of(basic("emergency", "break the glass")) == "emergency"
                for _ in range(2):
                    assert await name_of(await renew()) == "anna"

    with lock, Cluster(tmp_path, 1, settings) as cluster:
        uvloop.run(run(cluster.nodes[0]))
