"""The commands that delete and import links, against a node whose links are never ticked."""

import asyncio
import json
import shlex
from collections.abc import Callable
from pathlib import Path

import pytest

from node.cli.main import main
from tests.links.managed import LOCAL, value_of
from tests.management.api.client import ApiDriver
from tests.management.api.sockets import http_server

pytestmark = pytest.mark.usefixtures("one_parser")

Warren = Callable[[str], tuple[int, str]]
TAP = {"src_queue": None, "src_exchange": "amq.topic"}


@pytest.fixture
def api() -> ApiDriver:
    return ApiDriver()


@pytest.fixture
def warren(api: ApiDriver, capsys: pytest.CaptureFixture[str]) -> Warren:
    async def serve(line: str) -> tuple[int, str]:
        async with http_server(api) as url:
            code = await asyncio.to_thread(main, [*shlex.split(line), "--url", url])
        return code, "".join(capsys.readouterr())

    return lambda line: asyncio.run(serve(line))


@pytest.mark.parametrize(
    ("component", "value"),
    [("shovel", value_of(**TAP)), ("mqtt-bridge", {"uri": "mqtt://far", "topics": [{"filter": "#"}]})],
)
def test_a_link_with_a_backlog_is_deleted_only_by_force(
    api: ApiDriver, warren: Warren, component: str, value: object
) -> None:
    api("PUT", f"parameters/{component}/%2F/s", {"value": value})
    ((buffer,),) = [row["buffers"] for row in api("GET", "links").json]
    api("PUT", f"queues/%2F/{buffer['queue']}", {"durable": True})
    for headers in ({}, {"x-delay": 60_000}):
        message = {"routing_key": buffer["queue"], "payload": "", "payload_encoding": "string"}
        api("POST", "exchanges/%2F/amq.default/publish", message | {"properties": {"headers": headers}})
    code, text = warren("links delete s")
    assert (code, "2 waiting messages" in text, len(api("GET", "links").json)) == (1, True, 1)
    code, text = warren("links delete s --force")
    assert (code, "deleted, with 2 waiting messages" in text, api("GET", "links").json) == (0, True, [])


@pytest.mark.parametrize("value", [LOCAL, value_of(**TAP), value_of(src_uri="amqp://far")])
def test_a_link_that_takes_no_message_along_needs_no_force(
    api: ApiDriver, warren: Warren, value: object
) -> None:
    api("PUT", "parameters/shovel/%2F/s", {"value": value})
    assert "has no former source" in warren("links delete s --former-sources")[1]
    assert warren("links delete s") == (0, "shovel s deleted\n")


def test_a_buffer_that_cannot_be_counted_is_not_taken_for_empty(api: ApiDriver, warren: Warren) -> None:
    api("PUT", "parameters/shovel/%2F/s", {"value": value_of(**TAP, src_uri="amqp://u:hush@far")})
    code, text = warren("links delete s")
    assert (code, "an unknown number of messages at amqp://far:" in text) == (1, True)


def test_an_import_can_leave_out_users_and_pause_links(
    api: ApiDriver, warren: Warren, tmp_path: Path
) -> None:
    file = tmp_path / "definitions.json"
    definitions = {
        "users": [{"name": "anna", "password": "secret", "tags": ""}],
        "permissions": [{"user": "anna", "vhost": "/", "configure": "", "write": "", "read": ""}],
        "parameters": [{"vhost": "/", "component": "shovel", "name": "s", "value": LOCAL}],
    }
    file.write_text(json.dumps(definitions))
    assert warren(f"definitions import {file} --no-users --pause-links") == (0, "imported: 1 parameters\n")
    assert (api("GET", "users/anna").status, api("GET", "links").json[0]["state"]) == (404, "paused")
