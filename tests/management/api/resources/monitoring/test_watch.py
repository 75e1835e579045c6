"""One stream tells the answers to several questions, as long as they change."""

import json
from typing import Any
from urllib.parse import quote

import pytest

from node.management.api.responses import server_sent_events
from node.session.ports import BAD_CREDENTIALS
from node.session.token_scopes import Identity
from tests.management.api.client import Asking


@pytest.fixture
def ask(monkeypatch: pytest.MonkeyPatch) -> Asking:
    monkeypatch.setattr(server_sent_events, "EVERY_S", 0)
    monkeypatch.setattr(server_sent_events, "SHARE_MAX", 1)
    monkeypatch.setattr(server_sent_events, "STREAM_S", 0.2)
    asking = Asking()
    asking.alone.declare("jobs")
    asking.add_user("mia", "management", vhost="/")
    return asking


def hear(ask: Asking, *questions: str, user: str = "guest") -> list[Any]:
    """The data of the events until the stream ends; None: a round is over."""
    answer = ask("GET", f"watch?ask={quote(json.dumps(questions))}", user=user)
    assert (answer.status, answer.headers["Content-Type"]) == (200, "text/event-stream")
    lines = answer.body.decode().splitlines()
    return [json.loads(line[6:] or "null") for line in lines if line.startswith("data:")]


def test_answer_is_told_once_unless_it_changes(ask: Asking) -> None:
    """Each round ends with an event, so that a reader knows how old the answers are."""
    events = hear(ask, "whoami", "queues/%2F?page=1&columns=name")
    first, second, *rounds = events
    assert first == [0, 200, {"name": "guest", "tags": ["administrator"]}]
    assert second[:2] == [1, 200]
    assert [item["name"] for item in second[2]["items"]] == ["jobs"]
    assert len(rounds) > 1 and set(rounds) == {None}


def test_refusals_are_told_like_answers(ask: Asking) -> None:
    """The rights of the caller count for each question, and nothing endless or long can be asked."""
    told = hear(ask, "nodes", "queues/%2F/none", "nothing", 'watch?ask=["whoami"]', "definitions", user="mia")
    assert [(number, status) for number, status, _ in told[:5]] == [
        (0, 401),
        (1, 404),
        (2, 404),
        (3, 400),
        (4, 401),
    ]
    assert told[0][2]["reason"] == "Not monitor user"


def test_deprecated_path_streams_the_same_events(ask: Asking) -> None:
    old, new = [
        ask("GET", f'{path}?ask=["whoami"]').body.split(b"event: round")[0] for path in ("news", "watch")
    ]
    assert b'"guest"' in new and old == new
    assert ask("GET", "openapi.json").json["paths"]["/news"]["get"]["deprecated"]


def test_csv_cannot_be_watched(ask: Asking) -> None:
    """The lines of a CSV would end the event, and a name could begin another one."""
    (number, status, _), *_ = hear(ask, "queues?format=csv")
    assert (number, status) == (0, 400)


def test_stream_ends_when_the_login_is_no_longer_valid(ask: Asking, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its reader asks for a new one, and is refused."""
    monkeypatch.setattr(server_sent_events, "STREAM_S", 60)
    answers = iter([Identity("guest"), Identity("guest"), BAD_CREDENTIALS])

    async def identify(_user: str, _password: str, _address: str) -> Identity | str:
        return next(answers)

    monkeypatch.setattr(ask.node.status, "identify", identify)
    assert hear(ask, "whoami") == [[0, 200, {"name": "guest", "tags": ["administrator"]}], None]


@pytest.mark.parametrize("asked", ["", "x", "{}", "[1]", json.dumps(21 * ["whoami"])])
def test_senseless_questions_are_refused(ask: Asking, asked: str) -> None:
    assert ask("GET", f"watch?ask={quote(asked)}").status == 400
