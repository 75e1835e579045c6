"""A bug in a request of the HTTP API fails that request, and operators see it."""

import pytest

from node.management.alarms import clients
from node.session.pending_requests import Task
from tests.management.api.simulated import apis_of
from tests.management.watched import Watched
from tests.node.parts import context_of, requests_of

pytestmark = pytest.mark.plants_faults


@pytest.fixture
def watched(monkeypatch):
    watched = Watched(1)
    # The simulator fails at each fault.
    monkeypatch.setattr(type(watched.cluster), "_carry_out", lambda *_: None)
    return watched


def break_at_its_reply(monkeypatch):
    def broken(task, _value):
        task.step(None, KeyError("a user's secret"))

    monkeypatch.setattr(Task, "answered", broken)


def test_request_gets_500_and_the_next_one_works(watched, monkeypatch):
    api = apis_of(watched.cluster)[1]
    assert api("GET", "vhosts").status == 200
    with monkeypatch.context() as patch:
        break_at_its_reply(patch)
        answer = api("GET", "vhosts")
    assert (answer.status, answer.json) == (500, {"error": "internal_error", "reason": "unexpected KeyError"})
    assert api("GET", "vhosts").status == 200
    assert context_of(api.core).faults.counts == {"connection": 0, "link": 0, "request": 1, "node": 0}


def test_alarm_names_the_place_and_ends_by_itself(watched, monkeypatch):
    monkeypatch.setattr(clients, "FAULT_ALARM_MS", 2_000)

    def broken(task):
        yield from task.sleep(100)
        raise KeyError("a user's secret")

    requests_of(watched.cluster.cores[1]).run(broken)
    with watched.advice_of("internal_error") as text:
        assert "(KeyError in " in text and ".broken, line " in text
        assert "secret" not in text
