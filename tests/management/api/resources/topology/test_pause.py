"""Consumers of queues are paused over HTTP."""

import pytest

from node.protocols.amqp091.wire import methods as m
from tests.management.api.client import ApiDriver

PAUSE = "queues/%2F/jobs/pause"


@pytest.fixture
def api() -> ApiDriver:
    api_client = ApiDriver()
    api_client.alone.declare("jobs")
    return api_client


def test_paused_queue_delivers_nothing_until_resumed(api: ApiDriver) -> None:
    """The queue reports who paused it. A second pause changes nothing."""
    client = api.connect()
    client.call(m.BasicConsume(queue="jobs"), m.BasicConsumeOk)
    api.add_user("mia", "administrator", vhost="/")
    assert [api("PUT", PAUSE).status, api("PUT", PAUSE, user="mia").status] == [204, 204]
    client.publish("jobs", b"tea")
    assert client.take() == []
    (queue,) = api("GET", "queues").json
    assert (queue["state"], queue["messages_ready"], queue["pause"]["by"]) == ("paused", 1, "guest")
    assert api("DELETE", PAUSE).status == 204
    assert [item.body for item in client.take()] == [b"tea"]
    assert api("GET", "queues/%2F/jobs").json["state"] == "running"


def test_queue_can_be_paused_before_anybody_uses_it(api: ApiDriver) -> None:
    """The pause creates the queue in its shard."""
    assert api("PUT", PAUSE).status == 204
    assert api("GET", "queues/%2F/jobs").json["state"] == "paused"


def test_queue_that_cannot_be_paused_is_refused(api: ApiDriver) -> None:
    client = api.connect()
    client.call(m.QueueDeclare(queue="own", exclusive=True), m.QueueDeclareOk)
    answer = api("PUT", "queues/%2F/own/pause")
    assert (answer.status, answer.json["reason"]) == (
        400,
        "queue 'own' is exclusive: only its own connection can use it",
    )
    assert api("PUT", "queues/%2F/none/pause").status == 404
