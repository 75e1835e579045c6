"""Consumers of queues are paused over HTTP."""

import pytest

from node.protocols.amqp091.wire import methods as m
from tests.management.api.client import Asking

PAUSE = "queues/%2F/jobs/pause"


@pytest.fixture
def ask() -> Asking:
    asking = Asking()
    asking.alone.declare("jobs")
    return asking


def test_consumers_get_nothing_until_they_go_on(ask: Asking) -> None:
    """The queue tells who has paused them. A second pause changes nothing."""
    client = ask.connect()
    client.call(m.BasicConsume(queue="jobs"), m.BasicConsumeOk)
    ask.add_user("mia", "administrator", vhost="/")
    assert [ask("PUT", PAUSE).status, ask("PUT", PAUSE, user="mia").status] == [204, 204]
    client.publish("jobs", b"tea")
    assert client.take() == []
    (queue,) = ask("GET", "queues").json
    assert (queue["state"], queue["messages_ready"], queue["pause"]["by"]) == ("paused", 1, "guest")
    assert ask("DELETE", PAUSE).status == 204
    assert [item.body for item in client.take()] == [b"tea"]
    assert ask("GET", "queues/%2F/jobs").json["state"] == "running"


def test_queue_can_be_paused_before_anybody_uses_it(ask: Asking) -> None:
    """Its group hears of it with the pause."""
    assert ask("PUT", PAUSE).status == 204
    assert ask("GET", "queues/%2F/jobs").json["state"] == "paused"


def test_queue_that_cannot_be_paused_is_refused(ask: Asking) -> None:
    client = ask.connect()
    client.call(m.QueueDeclare(queue="own", exclusive=True), m.QueueDeclareOk)
    answer = ask("PUT", "queues/%2F/own/pause")
    assert (answer.status, answer.json["reason"]) == (
        400,
        "queue 'own' is exclusive: only its own connection can use it",
    )
    assert ask("PUT", "queues/%2F/none/pause").status == 404
