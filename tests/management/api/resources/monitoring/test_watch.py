"""`/api/watch` streams the responses for several paths whenever they change."""

import asyncio
import json
import math
from typing import Any
from unittest.mock import AsyncMock
from urllib.parse import quote

import pytest
from aiohttp.test_utils import make_mocked_request

from node.management.api import server
from node.management.api.responses import server_sent_events
from node.session.access.token_scopes import Identity
from node.session.interfaces import BAD_CREDENTIALS
from tests.management.api.client import ApiDriver


@pytest.fixture
def api(monkeypatch: pytest.MonkeyPatch) -> ApiDriver:
    """Each round checks the login, and only that moves the clock: a stream has three rounds on any machine."""
    api_client = ApiDriver()
    monkeypatch.setattr(asyncio.BaseEventLoop, "time", lambda _: len(api_client.node.status.asked) / 1000)
    monkeypatch.setattr(server_sent_events, "POLL_INTERVAL_S", 0)
    monkeypatch.setattr(server_sent_events, "CPU_SHARE_MAX", math.inf)
    monkeypatch.setattr(server_sent_events, "STREAM_LIFETIME_S", 0.0025)
    api_client.alone.declare("jobs")
    api_client.add_user("mia", "management", vhost="/")
    return api_client


def watch(api: ApiDriver, *paths: str, user: str = "guest") -> list[Any]:
    """The data of the events until the stream ends; None: a round is over."""
    answer = api("GET", f"watch?ask={quote(json.dumps(paths))}", user=user)
    assert (answer.status, answer.headers["Content-Type"]) == (200, "text/event-stream")
    lines = answer.body.decode().splitlines()
    return [json.loads(line[6:] or "null") for line in lines if line.startswith("data:")]


def test_response_is_sent_once_unless_it_changes(api: ApiDriver) -> None:
    """Each round ends with an event, so that a reader knows how old the answers are."""
    events = watch(api, "whoami", "queues/%2F?page=1&columns=name")
    first, second, *rounds = events
    assert first == [0, 200, {"name": "guest", "tags": ["administrator"]}]
    assert second[:2] == [1, 200]
    assert [item["name"] for item in second[2]["items"]] == ["jobs"]
    assert rounds == [None] * 3


@pytest.mark.parametrize(("healths", "rounds"), [("aaaaaaaaaaaa", 1), ("aaaabbbbbbbb", 2)])
def test_expensive_polls_wait_unless_the_cluster_changes(
    api: ApiDriver, monkeypatch: pytest.MonkeyPatch, healths: str, rounds: int
) -> None:
    """Each look at the health moves the clock, and the stream ends with the last one."""
    left = list(healths)
    monkeypatch.setattr(server.Api, "_health", lambda _: left.pop(0))
    monkeypatch.setattr(asyncio.BaseEventLoop, "time", lambda _: (len(healths) - len(left)) / 1000)
    monkeypatch.setattr(server_sent_events, "CPU_SHARE_MAX", 1e-12)
    monkeypatch.setattr(server_sent_events, "STREAM_LIFETIME_S", 0.0115)
    assert watch(api, "whoami").count(None) == rounds


def test_errors_are_sent_as_events(api: ApiDriver) -> None:
    """Each path is authorized separately, and streams and large responses cannot be watched."""
    events = watch(
        api, "nodes", "queues/%2F/none", "nothing", 'watch?ask=["whoami"]', "definitions", user="mia"
    )
    assert [(number, status) for number, status, _ in events[:5]] == [
        (0, 401),
        (1, 404),
        (2, 404),
        (3, 400),
        (4, 401),
    ]
    assert events[0][2]["reason"] == "Not monitor user"


def test_client_that_left_before_the_stream_began_is_no_error() -> None:
    """The page drops its stream at each click. An exception would be a traceback in the log."""
    writer, poll = AsyncMock(), AsyncMock()
    writer.enable_chunking = writer.send_headers = lambda: None
    writer.write_headers.side_effect = ConnectionResetError
    request = make_mocked_request("GET", "/api/watch", writer=writer)
    asyncio.run(server_sent_events.stream_events(request, poll, tuple))
    assert writer.write_headers.called and not poll.called


def test_csv_cannot_be_watched(api: ApiDriver) -> None:
    """The lines of a CSV would end the event, and a name could begin another one."""
    (number, status, _), *_ = watch(api, "queues?format=csv")
    assert (number, status) == (0, 400)


def test_stream_ends_when_the_login_is_no_longer_valid(
    api: ApiDriver, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The client then reconnects, and is rejected."""
    answers = iter([Identity("guest"), Identity("guest"), BAD_CREDENTIALS])

    async def identify(_user: str, _password: str, _address: str) -> Identity | str:
        return next(answers)

    monkeypatch.setattr(api.node.status, "identify", identify)
    assert watch(api, "whoami") == [[0, 200, {"name": "guest", "tags": ["administrator"]}], None]


@pytest.mark.parametrize("paths", ["", "x", "{}", "[1]", json.dumps(21 * ["whoami"])])
def test_invalid_path_list_is_rejected(api: ApiDriver, paths: str) -> None:
    assert api("GET", f"watch?ask={quote(paths)}").status == 400
