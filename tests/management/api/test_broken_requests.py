"""A client disconnects too early, or sends invalid HTTP. The node must free the request, and must log no traceback.

`node.errors.drop_traceback` says how an error can keep a request in memory.
"""

import json
from base64 import b64encode
from collections.abc import Awaitable, Callable

import pytest

from node.config.addresses import Address
from node.management.http.server import AdminServer, build
from node.net.sockets import listen
from tests.leftovers import nothing_left_of
from tests.management.api.client import ApiDriver
from tests.management.api.sockets import Client
from tests.net.loops import run

LOGIN = f"Authorization: Basic {b64encode(b'guest:right').decode()}\r\n"
PUBLISH = "POST /api/exchanges/%2F/amq.default/publish HTTP/1.1\r\nHost: here\r\n"
BODIES = [bytes(100_000)] * 100
"""Together, these messages are more than the sockets can hold."""


async def reads_no_messages(client: Client) -> None:
    wanted = json.dumps({"count": len(BODIES), "ackmode": "ack_requeue_true", "encoding": "base64"})
    head = f"POST /api/queues/%2F/jobs/get HTTP/1.1\r\nHost: here\r\n{LOGIN}"
    await client.send(f"{head}Content-Length: {len(wanted)}\r\n\r\n{wanted}")
    assert await client.status() == 200


async def sends_half_a_body(client: Client) -> None:
    await client.send(f"{PUBLISH}{LOGIN}Content-Length: 2000\r\n\r\n{'x' * 1000}")


async def sends_a_wrong_chunk(client: Client) -> None:
    await client.send(f"{PUBLISH}{LOGIN}Transfer-Encoding: chunked\r\n\r\n2\r\nxx\r\n")
    await client.send("no number\r\n")


async def sends_a_wrong_header(client: Client) -> None:
    await client.send("GET / HTTP/1.1\r\nName : value\r\n\r\n")
    assert await client.status() == 400


async def sends_a_wrong_url(client: Client) -> None:
    await client.send("GET http://here:99999/ HTTP/1.1\r\nHost: here\r\n\r\n")
    assert await client.status() == 400


async def speaks_amqp(client: Client) -> None:
    await client.send("AMQP\0\0\t\1")
    assert await client.status() == 400


async def sends_garbage_after_a_request(client: Client) -> None:
    await reads_no_messages(client)
    await client.send("garbage\r\n\r\n")


@pytest.mark.each_choice
@pytest.mark.parametrize("is_reset", [False, True], ids=["closes", "resets"])
@pytest.mark.parametrize(
    "behave",
    [
        reads_no_messages,
        sends_half_a_body,
        sends_a_wrong_chunk,
        sends_a_wrong_header,
        sends_a_wrong_url,
        speaks_amqp,
        sends_garbage_after_a_request,
    ],
)
def test_broken_request_leaks_nothing(
    behave: Callable[[Client], Awaitable[None]], is_reset: bool, caplog: pytest.LogCaptureFixture
) -> None:
    api = ApiDriver()
    api.alone.declare("jobs")
    api.connect().publish("jobs", *BODIES)
    assert api("GET", "queues/%2F/jobs").json["messages"] == len(BODIES)

    async def visit(port: int) -> None:
        client = Client(port)
        try:
            await behave(client)
        finally:
            await client.leave(is_reset=is_reset)

    async def measure() -> None:
        (listening,) = listen(Address("127.0.0.1", 0), "http")
        server = AdminServer(build(api.node.status, api.node))
        await server.start([listening])
        try:
            with nothing_left_of("aiohttp.web_request", "aiohttp.web_protocol"):
                await visit(listening.getsockname()[1])
        finally:
            await server.close()

    run(measure())
    assert not [record for record in caplog.records if record.exc_info]
