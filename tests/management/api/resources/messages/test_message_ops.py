"""Messages are deleted, moved, redriven and rescheduled over HTTP, and nothing else happens to them."""

import logging
from typing import Any

import pytest

from node.broker.queues import commands
from node.protocols.amqp091.wire import methods as m
from tests.management.api.client import Asking

MESSAGES = "queues/%2F/jobs/messages"


@pytest.fixture
def ask() -> Asking:
    """Two queues; the dead letters of `jobs` go to `dead`."""
    asking = Asking()
    for name, arguments in (
        ("jobs", {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}),
        ("dead", {}),
    ):
        asking("PUT", f"queues/%2F/{name}", {"durable": True, "arguments": arguments})
    return asking


def publish(ask: Asking, *texts: str, queue: str = "jobs", **headers: Any) -> None:
    for text in texts:
        body = {
            "properties": {"headers": headers},
            "routing_key": queue,
            "payload": text,
            "payload_encoding": "string",
        }
        assert ask("POST", "exchanges/%2F/amq.default/publish", body).json["routed"] is True


def reject(ask: Asking, count: int) -> None:
    """Messages of `jobs` become dead letters."""
    asked = {"count": count, "ackmode": "reject_requeue_false", "encoding": "auto"}
    assert len(ask("POST", "queues/%2F/jobs/get", asked).json) == count
    ask.alone.wait(3)


def look(ask: Asking, queue: str = "jobs") -> list[dict[str, Any]]:
    messages: list[dict[str, Any]] = ask("GET", f"queues/%2F/{queue}/messages").json["messages"]
    return messages


def texts(ask: Asking, queue: str = "jobs") -> list[str]:
    return [message["payload"] for message in look(ask, queue)]


def do(ask: Asking, deed: str, body: dict[str, Any], queue: str = "jobs", user: str = "guest") -> Any:
    answer = ask("POST", f"queues/%2F/{queue}/messages/{deed}", body, user=user)
    ask.alone.wait(3)
    return answer.json if answer.status == 200 else answer.status


def test_messages_are_deleted_by_their_ids(ask: Asking) -> None:
    """One of them is gone already."""
    publish(ask, "a", "b", "c", "d")
    ids = [message["id"] for message in look(ask)]
    assert do(ask, "delete", {"ids": ids[1:2]}) == {"deleted": 1, "next": None, "unreadable": 0}
    assert do(ask, "delete", {"ids": ids[1:3]})["deleted"] == 1
    assert texts(ask) == ["a", "d"]


def test_messages_are_deleted_by_a_search_up_to_a_limit(
    ask: Asking, caplog: pytest.LogCaptureFixture
) -> None:
    """The next request goes on behind the last message, though messages before it are gone."""
    publish(ask, "a1", "b", "a2", "a3", "c", "a4")
    with caplog.at_level(logging.INFO):
        answer = do(ask, "delete", {"text": "a", "limit": 2})
    assert "user 'guest' requested a change: queue 'jobs' in vhost '/': delete 2 messages" in caplog.messages
    assert (answer["deleted"], texts(ask)) == (2, ["b", "a3", "c", "a4"])
    assert do(ask, "delete", {"text": "a", "from": answer["next"]})["deleted"] == 2
    assert texts(ask) == ["b", "c"]


def test_message_of_a_consumer_is_not_deleted(ask: Asking) -> None:
    publish(ask, "a")
    ask.connect().send(1, m.BasicConsume(queue="jobs"))
    assert do(ask, "delete", {"all": True})["deleted"] == 0
    assert do(ask, "delete", {"all": True, "state": "held"}) == 400


def test_message_is_moved_as_it_is(ask: Asking) -> None:
    publish(ask, "a", "b", customer="anna")
    assert do(ask, "move", {"text": "b", "to": "dead"})["moved"] == 1
    (message,) = look(ask, "dead")
    assert (message["payload"], message["routing_key"], message["properties"]) == (
        "b",
        "jobs",
        {"headers": {"customer": "anna"}},
    )
    assert texts(ask) == ["a"]


def test_moved_message_does_not_bring_the_death_that_a_client_has_made_up(ask: Asking) -> None:
    """In its new queue it looks like a dead letter, whose x-death is believed. This one would end the node."""
    publish(ask, "a", queue="dead", **{"x-death": "?"})
    do(ask, "move", {"all": True, "to": "jobs"}, queue="dead")
    reject(ask, 1)
    (message,) = look(ask, "dead")
    headers = message["properties"]["headers"]
    assert [death["queue"] for death in headers["x-death"]] == ["jobs"]
    assert headers["x-first-death-queue"] == "jobs"


def test_dead_letter_goes_back_to_where_it_came_from(ask: Asking) -> None:
    """With the key that it had. What did not die elsewhere stays."""
    ask("POST", "bindings/%2F/e/amq.topic/q/jobs", {"routing_key": "job.*"})
    body = {"properties": {}, "routing_key": "job.new", "payload": "a", "payload_encoding": "string"}
    ask("POST", "exchanges/%2F/amq.topic/publish", body)
    reject(ask, 1)
    publish(ask, "b", queue="dead")
    answer = do(ask, "redrive", {"all": True}, queue="dead")
    assert (answer["redriven"], answer["left"], texts(ask, "dead")) == (1, 1, ["b"])
    (message,) = look(ask)
    assert (message["exchange"], message["routing_key"]) == ("amq.topic", "job.new")


def test_moved_message_comes_back_if_its_target_is_gone(ask: Asking) -> None:
    """The target refuses it at first, and then is deleted."""
    ask(
        "PUT",
        "queues/%2F/full",
        {"durable": True, "arguments": {"x-max-length": 0, "x-overflow": "reject-publish"}},
    )
    publish(ask, "a")
    assert do(ask, "move", {"all": True, "to": "full"})["moved"] == 1
    assert (texts(ask), texts(ask, "full")) == ([], [])
    ask("DELETE", "queues/%2F/full")
    ask.alone.wait(30)
    assert texts(ask) == ["a"]


def test_moved_message_waits_while_its_target_is_half_deleted(ask: Asking) -> None:
    """The group of the target has deleted it, but who wanted that has died. Then the queue is made again."""
    publish(ask, "a")
    publish(ask, "b", queue="dead")
    record = ask.core.metadata.topology.queue("/", "dead")
    assert record is not None
    ask.core.submit(record.group, commands.delete_queue(0, record.uid, if_unused=False, if_empty=False))
    assert do(ask, "move", {"all": True, "to": "dead"})["moved"] == 1
    ask.alone.wait(60)
    assert texts(ask, "dead") == ["a"]


def test_delayed_message_is_rescheduled_and_cancelled(ask: Asking) -> None:
    publish(ask, "a", "b", **{"x-delay": 60_000})
    assert do(ask, "reschedule", {"text": "a", "delay_ms": 100})["rescheduled"] == 1
    ask.alone.wait(3)
    assert [(each["payload"], each["state"]) for each in look(ask)] == [("a", "ready"), ("b", "delayed")]
    assert do(ask, "delete", {"all": True, "state": "delayed"})["deleted"] == 1
    assert texts(ask) == ["a"]


def test_who_moves_messages_may_read_here_and_write_there(ask: Asking) -> None:
    publish(ask, "a")
    for name, write, read in (("ada", "jobs", "jobs"), ("bob", "dead", "dead")):
        ask.add_user(name, "management")
        permissions = {"configure": "", "write": write, "read": read}
        assert ask("PUT", f"permissions/%2F/{name}", permissions).status == 201
        assert do(ask, "move", {"all": True, "to": "dead"}, user=name) == 401
    assert do(ask, "delete", {"all": True}, user="bob") == 401
    reject(ask, 1)
    assert do(ask, "redrive", {"all": True}, queue="dead", user="bob") == 401
    assert texts(ask, "dead") == ["a"]


@pytest.mark.parametrize(
    ("write", "read", "status"), [("", "jobs", 401), ("jobs", "", 401), ("jobs", "jobs", 200)]
)
def test_reschedule_needs_read_and_write(ask: Asking, write: str, read: str, status: int) -> None:
    publish(ask, "a")
    ask.add_user("ada", "management")
    assert ask("PUT", "permissions/%2F/ada", {"configure": ".*", "write": write, "read": read}).status == 201
    body = {"all": True, "state": "ready", "delay_ms": 60_000}
    assert ask("POST", "queues/%2F/jobs/messages/reschedule", body, user="ada").status == status
    assert len(ask("GET", "queues/%2F/jobs/messages?state=delayed").json["messages"]) == (status == 200)


@pytest.mark.parametrize(
    ("deed", "body"),
    [
        ("delete", {}),
        ("delete", {"ids": ["1"]}),
        ("delete", {"ids": 5}),
        ("move", {"all": True, "to": "jobs"}),
        ("reschedule", {"all": True}),
        ("reschedule", {"all": True, "deliver_at_ms": 1 << 62}),
    ],
)
def test_senseless_request_changes_nothing(ask: Asking, deed: str, body: dict[str, Any]) -> None:
    publish(ask, "a")
    assert do(ask, deed, body) == 400
    assert texts(ask) == ["a"]
