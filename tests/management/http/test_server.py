"""The HTTP of a node, over a real socket: who may see what, and in which shape."""

import asyncio
import contextlib
import json
import socket
import urllib.request
from base64 import b64encode
from collections.abc import Awaitable, Callable
from pathlib import Path

import aiohttp
import pytest
from aiohttp.web import Application

from node.auth import http_login as login
from node.auth.http_login import parse_login
from node.cli.http_client import RequestError
from node.cli.status import fetch, render
from node.config.addresses import Address
from node.management.http import access
from node.management.http import server as http
from node.management.http.server import AdminServer, build, build_metrics
from node.net.sockets import listen
from node.system import file_descriptors
from tests.leftovers import nothing_left_of
from tests.management.status_source import MadeUp


async def serve(
    source: MadeUp, use: Callable[[str], Awaitable[None]], make: Callable[[MadeUp], Application] = build
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    server = AdminServer(make(source))
    await server.start(listen(Address("127.0.0.1", port), "http"))
    try:
        await use(f"http://127.0.0.1:{port}")
    finally:
        await server.close()


def get(
    source: MadeUp,
    path: str,
    login: tuple[str, str] | None = None,
    host: str = "",
    make: Callable[[MadeUp], Application] = build,
) -> tuple[int, str]:
    answers: list[tuple[int, str]] = []

    async def ask(url: str) -> None:
        headers = {"Host": host} if host else {}
        if login:
            headers["Authorization"] = f"Basic {b64encode(':'.join(login).encode()).decode()}"
        async with aiohttp.ClientSession() as session, session.get(f"{url}{path}", headers=headers) as answer:
            answers.append((answer.status, await answer.text()))

    asyncio.run(serve(source, ask, make))
    return answers[0]


@pytest.fixture
def from_afar(monkeypatch: pytest.MonkeyPatch) -> None:
    """All requests count as coming from another machine."""
    monkeypatch.setattr(access, "is_loopback", lambda _remote: False)


def test_live_is_always_so() -> None:
    assert get(MadeUp(reason="store is slow"), "/health/live") == (200, "live\n")


def test_change_is_refused_for_now_while_the_node_waits_for_its_place() -> None:
    """503, not 404: the queue may well be there."""
    status, text = get(MadeUp(reason="waits for n2"), "/api/queues/%2F/jobs")
    assert (status, json.loads(text)["reason"]) == (503, "this node waits for n2")


def test_ready_says_why_not() -> None:
    assert get(MadeUp(), "/health/ready") == (200, "ready\n")
    assert get(MadeUp(reason="store is opening"), "/health/ready") == (503, "store is opening\n")


@pytest.mark.usefixtures("from_afar")
def test_stoppable_says_why_not_without_a_login() -> None:
    assert get(MadeUp(), "/health/stoppable") == (200, "stoppable\n")
    assert get(MadeUp(unstoppable="n2 is down"), "/health/stoppable") == (503, "n2 is down\n")


def test_wrong_request_leaves_nothing_when_it_is_answered() -> None:
    """Whoever asks for what is not there, again and again, must not fill the memory."""

    async def ask(url: str) -> None:
        port = int(url.rpartition(":")[2])
        for path in ("nowhere", "status"):
            with socket.create_connection(("127.0.0.1", port)) as client:
                client.sendall(f"POST /{path} HTTP/1.1\r\nHost: here\r\nConnection: close\r\n\r\n".encode())
                client.setblocking(False)
                while not await asyncio.get_running_loop().sock_recv(client, 65536):
                    pass
        await asyncio.sleep(0)

    async def measure(url: str) -> None:
        await ask(url)
        with nothing_left_of("aiohttp.web_request", "aiohttp.web_protocol"):
            await ask(url)

    asyncio.run(serve(MadeUp(), measure))


@pytest.mark.usefixtures("from_afar")
def test_status_asks_for_a_password_from_afar() -> None:
    source = MadeUp()
    assert get(source, "/status")[0] == 401
    assert get(source, "/status", ("ann", "wrong"))[0] == 401
    assert get(source, "/status", ("ann", "right"))[0] == 200
    assert source.asked == ["ann", "ann"]


@pytest.mark.usefixtures("from_afar")
@pytest.mark.parametrize("path", ["/health/live", "/health/ready", "/metrics", "/metrics/queues"])
def test_health_and_metrics_ask_for_nothing(path: str) -> None:
    assert get(MadeUp(), path)[0] == 200


@pytest.mark.parametrize("path", ["/status", "/metrics", "/metrics/queues", "/other"])
def test_site_that_leads_its_name_here_reads_nothing(path: str) -> None:
    """A browser on this machine takes the node for a part of that site. Users may still ask by such a name."""
    assert get(MadeUp(), path, host="evil.example:15672")[0] == 401
    assert get(MadeUp(), path, ("ann", "right"), "evil.example:15672")[0] != 401
    assert get(MadeUp(), path, host="localhost:15672")[0] != 401


def test_port_for_metrics_tells_a_site_nothing() -> None:
    assert get(MadeUp(), "/metrics", host="evil.example", make=build_metrics)[0] == 403
    assert get(MadeUp(), "/metrics", make=build_metrics)[0] == 200


@pytest.mark.parametrize(
    ("name", "status"),
    [("box.example.org", 200), ("BOX.example.org.", 200), ("seen.example", 403), ("old.example.org", 403)],
)
def test_prometheus_may_ask_by_the_name_of_the_machine(
    name: str, status: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Debian leads it to 127.0.1.1. Other names in that file may be those of sites that somebody keeps out."""
    hosts = tmp_path / "hosts"
    hosts.write_text(
        f"127.0.0.1 seen.example\n127.0.1.1\tbox.example.org {socket.gethostname()} # old.example.org\n"
    )
    monkeypatch.setattr(login, "HOSTS", hosts)
    assert get(MadeUp(), "/metrics", host=f"{name}:15692", make=build_metrics)[0] == status
    assert get(MadeUp(), "/metrics", host=f"{name}:15672")[0] == (200 if status == 200 else 401)
    # A proxy on the machine of the node may have passed it on.
    assert get(MadeUp(), "/status", host=f"{name}:15672")[0] == 401


def test_probe_may_ask_by_any_name() -> None:
    assert get(MadeUp(), "/health/live", host="n1.example")[0] == 200


@pytest.mark.usefixtures("from_afar")
def test_unknown_path_tells_a_stranger_nothing() -> None:
    assert get(MadeUp(), "/other")[0] == 401


@pytest.mark.parametrize("query", ["queues=x", "start=-1", "queues=10001"])
def test_status_refuses_bad_numbers(query: str) -> None:
    assert get(MadeUp(), f"/status?{query}")[0] == 400


def test_metrics_name_totals_and_not_queues() -> None:
    text = get(MadeUp(), "/metrics")[1]
    assert 'warren_messages_published_total{vhost="/"} 12.0' in text
    assert 'warren_replica_lag_entries{member="n2",shard="0"} 4.0' in text
    assert 'warren_shard_has_leader{shard="1"} 0.0' in text
    assert "jobs" not in text


def test_status_is_shown_as_tables() -> None:
    async def ask(url: str) -> None:
        status = await asyncio.to_thread(fetch, url, "/status?queues=1", timeout_s=5.0)
        lines = render(status).splitlines()
        assert lines[0] == "cluster warren, seen by n1 (ready), version 1.0"
        assert lines[2] == "nodes that may still fail while all queues go on: 0"
        assert "n2      2   h2:7672  DOWN   0.5" in lines
        assert "1      NONE    n1        3     5       4        0     2       200" in lines
        assert "... and 1 more queues (--json shows the first 1)" in lines
        assert lines[-1] == "  disk: little space left"

    asyncio.run(serve(MadeUp(), ask))


def test_fetch_names_what_went_wrong() -> None:
    async def ask(url: str) -> None:
        with pytest.raises(RequestError, match="404"):
            await asyncio.to_thread(fetch, url, "/nothing", timeout_s=5.0)
        with pytest.raises(RequestError, match="no node answers"):
            await asyncio.to_thread(fetch, url, "/health/live", timeout_s=5.0)

    asyncio.run(serve(MadeUp(), ask))


@pytest.mark.parametrize(
    ("header", "login"),
    [
        ("Basic YTpiOmM=", ("a", "b:c")),
        ("basic YTo=", ("a", "")),
        ("Basic YQ==", None),
        ("Basic ?", None),
        ("Basic /w==", None),
        ("Bearer a.b.c", ("", "a.b.c")),
        ("Bearer ", None),
        ("Digest YTpi", None),
        ("", None),
    ],
)
def test_login_in_a_header_is_read(header: str, login: tuple[str, str] | None) -> None:
    assert parse_login(header) == login


HALF = b"GET /health/live HTTP/1.1\r\nHost: n1\r\n"


def test_half_a_request_is_cut_off_in_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """Whoever sends no more holds a connection for a bounded time, with half a head or half a body."""
    monkeypatch.setattr(http, "CONNECTION_S_MAX", 0.05)
    monkeypatch.setattr(http, "SWEEP_S", 0.01)

    async def ask(url: str) -> None:
        port = int(url.rpartition(":")[2])
        for sent in (b"", HALF, b"POST /status HTTP/1.1\r\nHost: n1\r\nContent-Length: 9\r\n\r\n{"):
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write(sent)
            async with asyncio.timeout(30):
                with contextlib.suppress(ConnectionResetError):
                    await reader.read()
            writer.close()

    asyncio.run(serve(MadeUp(), ask))


def test_half_requests_do_not_keep_out_a_probe(monkeypatch: pytest.MonkeyPatch) -> None:
    """There is a bound, and beyond it the oldest connection goes."""
    monkeypatch.setattr(file_descriptors, "HTTP_CONNECTIONS_MAX", 3)

    async def ask(url: str) -> None:
        port = int(url.rpartition(":")[2])
        opened = []
        for _ in range(5):
            opened.append(await asyncio.open_connection("127.0.0.1", port))
            opened[-1][1].write(HALF)
        assert await asyncio.to_thread(fetch_text, url) == "live\n"
        async with asyncio.timeout(30):
            for reader, _ in opened[:3]:
                with contextlib.suppress(ConnectionResetError):
                    await reader.read()
        for _, writer in opened:
            writer.close()

    asyncio.run(serve(MadeUp(), ask))


def fetch_text(url: str) -> str:
    with urllib.request.urlopen(f"{url}/health/live", timeout=5) as answer:
        assert answer.headers["Connection"] == "close"
        return str(answer.read().decode())
