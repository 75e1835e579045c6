"""Messages are deleted, moved, redriven and rescheduled over HTTP, and nothing else happens to them."""

import logging
from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Any

import pytest

from node.broker.queues import commands
from node.broker.queues.death_headers import route_before_death
from node.management.api.resources.messages import arrivals, selection
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from tests.management.api.client import ApiDriver
from tests.management.api.resources.messages.operations import (
    MESSAGES,
    api,
    browse,
    operate,
    publish,
    reject,
    texts,
)

__all__ = ["api"]


def test_id_of_a_lost_message_selects_none_that_took_its_place_in_the_log(api: ApiDriver) -> None:
    publish(api, "a", "b", "c")
    first, second, third = [each["id"] for each in browse(api)]
    place, _, ts = first.rpartition("-")
    of_lost, of_release_1_0 = f"{place}-{int(ts) - 1}", second.rpartition("-")[0]
    assert operate(api, "delete", {"ids": [of_lost, of_release_1_0, third]})["deleted"] == 2
    assert texts(api) == ["a"]


def test_messages_are_deleted_by_their_ids(api: ApiDriver) -> None:
    """One of them is gone already."""
    publish(api, "a", "b", "c", "d")
    ids = [message["id"] for message in browse(api)]
    assert operate(api, "delete", {"ids": ids[1:2]}) == {"deleted": 1, "next": None, "unreadable": 0}
    assert operate(api, "delete", {"ids": ids[1:3]})["deleted"] == 1
    assert texts(api) == ["a", "d"]


def test_messages_are_deleted_by_a_search_up_to_a_limit(
    api: ApiDriver, caplog: pytest.LogCaptureFixture
) -> None:
    """The next request goes on behind the last message, though messages before it are gone."""
    publish(api, "a1", "b", "a2", "a3", "c", "a4")
    with caplog.at_level(logging.INFO):
        answer = operate(api, "delete", {"text": "a", "limit": 2})
    assert "user 'guest' requested a change: queue 'jobs' in vhost '/': delete 2 messages" in caplog.text
    assert (answer["deleted"], texts(api)) == (2, ["b", "a3", "c", "a4"])
    assert operate(api, "delete", {"text": "a", "from": answer["next"]})["deleted"] == 2
    assert texts(api) == ["b", "c"]


def test_unacked_message_is_not_deleted(api: ApiDriver) -> None:
    publish(api, "a")
    api.connect().send(1, m.BasicConsume(queue="jobs"))
    assert operate(api, "delete", {"all": True})["deleted"] == 0
    assert operate(api, "delete", {"all": True, "state": "held"}) == 400


def test_message_is_moved_as_it_is(api: ApiDriver) -> None:
    publish(api, "a", "b", customer="anna")
    assert operate(api, "move", {"text": "b", "to": "dead"})["moved"] == 1
    (message,) = browse(api, "dead")
    assert (message["payload"], message["routing_key"], message["properties"]) == (
        "b",
        "jobs",
        {"headers": {"customer": "anna"}},
    )
    assert texts(api) == ["a"]


def test_move_does_not_vouch_for_a_forged_x_death(api: ApiDriver) -> None:
    """A death continues the x-death of a dead letter. This one would crash the node."""
    publish(api, "a", queue="dead", **{"x-death": "?"})
    operate(api, "move", {"all": True, "to": "jobs"}, queue="dead")
    reject(api, 1)
    (message,) = browse(api, "dead")
    headers = message["properties"]["headers"]
    assert [death["queue"] for death in headers["x-death"]] == ["jobs"]
    assert headers["x-first-death-queue"] == "jobs"


def test_redrive_returns_a_dead_letter_to_its_origin(api: ApiDriver) -> None:
    """With the key that it had. What did not die elsewhere stays."""
    api("POST", "bindings/%2F/e/amq.topic/q/jobs", {"routing_key": "job.*"})
    body = {"properties": {}, "routing_key": "job.new", "payload": "a", "payload_encoding": "string"}
    api("POST", "exchanges/%2F/amq.topic/publish", body)
    reject(api, 1)
    publish(api, "b", queue="dead")
    answer = operate(api, "redrive", {"all": True}, queue="dead")
    assert (answer["redriven"], answer["left"], texts(api, "dead")) == (1, 1, ["b"])
    (message,) = browse(api)
    assert (message["exchange"], message["routing_key"]) == ("amq.topic", "job.new")


def death_in(queue: object, **changes: Any) -> dict[str, Any]:
    return {"x-death": [{"queue": queue, "exchange": "", "routing-keys": ["old.key"], **changes}]}


def test_redrive_follows_only_a_brokers_x_death_also_after_a_move(api: ApiDriver) -> None:
    api("PUT", "queues/%2F/saved", {"durable": True})
    publish(api, "a")
    reject(api, 1)
    publish(api, "forged", queue="dead", **death_in("jobs"))
    assert operate(api, "move", {"all": True, "to": "saved"}, queue="dead")["moved"] == 2
    assert operate(api, "move", {"all": True, "to": "dead"}, queue="saved")["moved"] == 2
    api.add_user("reader", "management")
    assert (
        api("PUT", "permissions/%2F/reader", {"configure": "", "write": "dead", "read": ".*"}).status == 201
    )
    assert operate(api, "redrive", {"all": True}, queue="dead", user="reader") == 401
    assert operate(api, "redrive", {"all": True}, queue="dead")["redriven"] == 1
    assert [(each["payload"], each["routing_key"]) for each in browse(api)] == [("a", "jobs")]
    assert texts(api, "dead") == ["forged"]


@pytest.mark.parametrize(
    "headers",
    [
        {"x-death": "?"},
        {"x-death": [1]},
        {"x-death": [{}]},
        death_in(["jobs"]),
        death_in("jobs", exchange=5),
        death_in("jobs", **{"routing-keys": []}),
        death_in("jobs", **{"routing-keys": [3]}),
    ],
)
def test_malformed_x_death_names_no_queue(headers: dict[str, Any]) -> None:
    assert route_before_death(BasicProperties(headers=death_in("jobs")), "dead") == ("jobs", "", "old.key")
    assert route_before_death(BasicProperties(headers=headers), "dead") is None


def page_through(
    api: ApiDriver, path: str, body: dict[str, Any], between: Callable[[], object]
) -> Counter[str]:
    totals, cursor = Counter[str](), {}
    while True:
        answer = api("POST", path, body | cursor).json
        cursor = {"from": answer.pop("next")}
        totals.update(answer)
        if cursor["from"] is None:
            return +totals
        between()


@pytest.mark.parametrize("limit", ["x-max-length", "x-max-length-bytes"])
def test_move_and_its_dry_run_count_what_does_not_fit(
    api: ApiDriver, monkeypatch: pytest.MonkeyPatch, limit: str
) -> None:
    monkeypatch.setattr(selection, "SELECTED_MAX", 2)
    api("PUT", "queues/%2F/small", {"durable": True, "arguments": {limit: 4}})
    publish(api, "1", queue="small")
    publish(api, *"abcdefg")
    for path in (f"dry-run/{MESSAGES}/move", f"{MESSAGES}/move"):
        assert page_through(api, path, {"all": True, "to": "small"}, int) == {"moved": 3, "no_room": 4}
    assert (texts(api, "small"), texts(api)) == ([*"1abc"], [*"defg"])
    books = api("GET", "queues/%2F/jobs").json["books"]
    assert (books["left"], books["dead_lettered"]) == ({"moved": 3}, {})


def test_later_page_does_not_overtake_what_stays(api: ApiDriver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(selection, "SELECTED_MAX", 2)
    api("PUT", "queues/%2F/small", {"durable": True, "arguments": {"x-max-length": 1}})
    publish(api, *"abcde")
    make_room = partial(api, "DELETE", "queues/%2F/small/contents")
    assert page_through(api, f"{MESSAGES}/move", {"all": True, "to": "small"}, make_room) == {
        "moved": 1,
        "no_room": 4,
    }
    assert texts(api) == [*"bcde"]


def test_full_origin_holds_up_no_other_in_a_redrive(api: ApiDriver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(selection, "SELECTED_MAX", 2)
    arguments = {"x-max-length": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
    api("PUT", "queues/%2F/small", {"durable": True, "arguments": arguments})
    for text, origin in zip("abcdef", ["small", "small", "jobs"] * 2, strict=True):
        publish(api, text, queue=origin)
        reject(api, 1, queue=origin)
    totals = page_through(api, "queues/%2F/dead/messages/redrive", {"all": True}, int)
    assert totals == {"redriven": 3, "no_room": 3}
    assert (texts(api, "small"), texts(api), texts(api, "dead")) == (["a"], [*"cf"], [*"bde"])


def test_misspelt_target_is_named(api: ApiDriver) -> None:
    answer = api("POST", f"{MESSAGES}/move", {"all": True, "to": "daed"})
    assert (answer.status, answer.json["reason"]) == (404, "there is no queue 'daed' to move them to")


def test_moved_message_waits_while_its_target_is_half_deleted(
    api: ApiDriver, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The group of the target has deleted it, but who wanted that has died. Then the queue is made again."""
    monkeypatch.setattr(arrivals, "STALL_S_MAX", 0)
    publish(api, "a")
    publish(api, "b", queue="dead")
    record = api.core.metadata.topology.queue("/", "dead")
    assert record is not None
    api.core.submit(record.group, commands.delete_queue(0, record.uid, if_unused=False, if_empty=False))
    answer = operate(api, "move", {"all": True, "to": "dead"})
    assert (answer["moved"], answer["pending"]) == (0, 1)
    api.alone.wait(60)
    assert texts(api, "dead") == ["a"]


def test_delayed_message_is_rescheduled_and_cancelled(api: ApiDriver) -> None:
    publish(api, "a", "b", **{"x-delay": 60_000})
    assert operate(api, "reschedule", {"text": "a", "delay_ms": 100})["rescheduled"] == 1
    api.alone.wait(3)
    assert [(each["payload"], each["state"]) for each in browse(api)] == [("a", "ready"), ("b", "delayed")]
    assert operate(api, "delete", {"all": True, "state": "delayed"})["deleted"] == 1
    assert texts(api) == ["a"]


@pytest.mark.parametrize("delay_ms", [0, 5_000])
@pytest.mark.parametrize("limit", ["x-max-length", "x-max-length-bytes"])
def test_reschedule_pushes_nothing_out_of_its_queue(
    api: ApiDriver, monkeypatch: pytest.MonkeyPatch, limit: str, delay_ms: int
) -> None:
    monkeypatch.setattr(selection, "SELECTED_MAX", 2)
    arguments = {limit: 4, "x-message-deduplication": True}
    api("PUT", "queues/%2F/small", {"durable": True, "arguments": arguments})
    publish(api, "1", queue="small")
    for text in "abcdefg":
        publish(api, text, queue="small", **{"x-delay": 600_000, "x-deduplication-header": text})
    path, body = "queues/%2F/small/messages/reschedule", {"all": True, "delay_ms": delay_ms}
    for prefix in ("dry-run/", ""):
        assert page_through(api, prefix + path, body, int) == {"rescheduled": 3, "no_room": 4}
    api.alone.wait(120)
    assert texts(api, "small") == [*"1abcdefg"]
    assert page_through(api, path, {"all": True, "delay_ms": 900_000}, int) == {"rescheduled": 4}


def test_move_needs_read_on_source_and_write_on_target(api: ApiDriver) -> None:
    publish(api, "a")
    for name, write, read in (("ada", "jobs", "jobs"), ("bob", "dead", "dead")):
        api.add_user(name, "management")
        permissions = {"configure": "", "write": write, "read": read}
        assert api("PUT", f"permissions/%2F/{name}", permissions).status == 201
        assert operate(api, "move", {"all": True, "to": "dead"}, user=name) == 401
    assert operate(api, "delete", {"all": True}, user="bob") == 401
    reject(api, 1)
    assert operate(api, "redrive", {"all": True}, queue="dead", user="bob") == 401
    assert texts(api, "dead") == ["a"]


@pytest.mark.parametrize(
    ("write", "read", "status"), [("", "jobs", 401), ("jobs", "", 401), ("jobs", "jobs", 200)]
)
def test_reschedule_needs_read_and_write(api: ApiDriver, write: str, read: str, status: int) -> None:
    publish(api, "a")
    api.add_user("ada", "management")
    assert api("PUT", "permissions/%2F/ada", {"configure": ".*", "write": write, "read": read}).status == 201
    body = {"all": True, "state": "ready", "delay_ms": 60_000}
    assert api("POST", "queues/%2F/jobs/messages/reschedule", body, user="ada").status == status
    assert len(api("GET", "queues/%2F/jobs/messages?state=delayed").json["messages"]) == (status == 200)


@pytest.mark.parametrize(
    ("action", "body"),
    [
        ("delete", {}),
        ("delete", {"ids": ["1"]}),
        ("delete", {"ids": 5}),
        ("move", {"all": True, "to": "jobs"}),
        ("reschedule", {"all": True}),
        ("reschedule", {"all": True, "deliver_at_ms": 1 << 62}),
    ],
)
def test_invalid_request_changes_nothing(api: ApiDriver, action: str, body: dict[str, Any]) -> None:
    publish(api, "a")
    assert operate(api, action, body) == 400
    assert texts(api) == ["a"]


def test_ids_in_one_string_have_the_limit_of_a_list(api: ApiDriver) -> None:
    """Else one request with millions of commas would stall the node."""
    answer = api("POST", f"{MESSAGES}/delete", {"ids": "," * 20_000})
    assert (answer.status, answer.json["reason"]) == (400, "ids must be a list of at most 20000 values")
