"""A selection covers the messages that were there when it began, each once, across all its pages."""

from typing import Any

import pytest

from node.broker.queues import commands
from node.management.api.resources.messages import search
from node.message.field_types import Decimal
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from tests.management.api.client import ApiDriver
from tests.management.api.resources.messages.operations import (
    MESSAGES,
    api,
    browse,
    in_pages,
    operate,
    publish,
    reject,
    texts,
)
from tests.management.api.resources.topology.moves import COUNT, QUEUE, Site, move
from tests.sim.steps import step

__all__ = ["api"]

HOUR_MS = 3_600_000
NAMES = [f"m{number}" for number in range(12)]


def publish_in_reverse(api: ApiDriver, after_ms: int) -> None:
    """The later a message comes, the sooner it is due."""
    for number, name in enumerate(NAMES):
        publish(api, name, **{"x-delay": after_ms + 1_000 * (len(NAMES) - number)})


def test_move_keeps_an_order_that_is_not_that_of_the_log(api: ApiDriver) -> None:
    publish_in_reverse(api, 0)
    api.alone.wait(400)
    assert [(each["payload"], each["state"]) for each in browse(api)] == [
        (name, "ready") for name in NAMES[::-1]
    ]
    assert in_pages(api, "move", {"to": "dead"}) == {"moved": 12}
    assert (texts(api), texts(api, "dead")) == ([], NAMES[::-1])


def times(api: ApiDriver, queue: str) -> list[tuple[str, int | None]]:
    return [(each["payload"], each.get("deliver_at_ms")) for each in browse(api, queue)]


def test_moved_messages_keep_their_time(api: ApiDriver) -> None:
    publish_in_reverse(api, 30_000)
    publish(api, "now")
    before = times(api, "jobs")
    assert in_pages(api, "move", {"to": "dead"}) == {"moved": 13}
    assert (times(api, "jobs"), times(api, "dead")) == ([], before)
    api.alone.wait(1_000)
    assert times(api, "dead") == [(name, None) for name, _ in before]


def test_delayed_messages_stay_if_they_would_overflow_their_target(api: ApiDriver) -> None:
    api("PUT", "queues/%2F/short", {"durable": True, "arguments": {"x-max-length": 5}})
    publish_in_reverse(api, HOUR_MS)
    assert in_pages(api, "move", {"to": "short"}) == {"moved": 5, "no_room": 7}


def test_delayed_message_that_is_taken_back_keeps_its_time(api: ApiDriver) -> None:
    publish(api, "a", **{"x-delay": 30_000})
    before, source = times(api, "jobs"), api.core.metadata.topology.queue("/", "jobs")
    assert source is not None and before[0][1] is not None
    index, offset, record, _ = map(int, browse(api)[0]["id"].split("-"))
    selection = [commands.MessageRange(index, offset, record, 1, before[0][1])]
    api("DELETE", "queues/%2F/dead")
    api.core.submit(
        source.group, commands.message_op(0, source.uid, commands.MessageAction.MOVE, 1, selection)
    )
    api.alone.wait(100)
    assert times(api, "jobs") == before
    api.alone.wait(1_000)
    assert times(api, "jobs") == [("a", None)]


def test_messages_whose_delay_ends_meanwhile_are_removed(api: ApiDriver) -> None:
    publish_in_reverse(api, 5_000)
    assert in_pages(api, "delete", {}, lambda: api.alone.wait(400)) == {"deleted": 12}
    assert texts(api) == []


def test_messages_that_come_back_meanwhile_are_removed(api: ApiDriver) -> None:
    publish(api, *NAMES)
    client = api.connect()
    client.send(1, m.BasicQos(prefetch_count=2))
    client.send(1, m.BasicConsume(queue="jobs", consumer_tag="c"))
    client.send(1, m.BasicCancel(consumer_tag="c"))
    api.alone.wait(3)
    assert in_pages(api, "delete", {}, lambda: client.send(1, m.BasicRecover(requeue=True))) == {
        "deleted": 12
    }


def test_held_messages_are_counted_once(api: ApiDriver) -> None:
    publish(api, *NAMES)
    client = api.connect()
    for _ in range(5):
        client.send(1, m.BasicGet(queue="jobs"))
        api.alone.wait(40)
    assert api("POST", f"dry-run/{MESSAGES}/delete", {"all": True}).json == {
        "deleted": 7,
        "unacked": 5,
        "unreadable": 0,
        "next": None,
    }
    assert in_pages(api, "delete", {}) == {"deleted": 7, "unacked": 5}
    assert in_pages(api, "delete", {"state": "ready"}) == {}


def test_later_arrivals_stay(api: ApiDriver) -> None:
    publish(api, *NAMES)
    assert in_pages(api, "delete", {}, lambda: publish(api, "late")) == {"deleted": 12}
    assert set(texts(api)) == {"late"}


def test_until_of_a_browse_bounds_a_later_deletion(api: ApiDriver) -> None:
    publish(api, "counted")
    until = api("GET", MESSAGES).json["until"]
    publish(api, "late")
    assert in_pages(api, "delete", {"until": until}) == {"deleted": 1}
    assert texts(api) == ["late"]


def test_redrive_ends_although_its_letters_die_again(api: ApiDriver) -> None:
    publish(api, "stranger", queue="dead")
    publish(api, *NAMES)
    reject(api, 12)
    assert in_pages(api, "redrive", {}, lambda: reject(api, len(texts(api))), "dead") == {
        "redriven": 12,
        "left": 1,
    }


@pytest.mark.parametrize("delay_ms", [0, HOUR_MS // 2, 2 * HOUR_MS])
def test_reschedule_meets_each_message_once(api: ApiDriver, delay_ms: int) -> None:
    publish_in_reverse(api, HOUR_MS)
    assert in_pages(api, "reschedule", {"delay_ms": delay_ms}) == {"rescheduled": 12}
    assert len({each.get("deliver_at_ms") for each in browse(api)}) == 1
    assert texts(api) == (NAMES if delay_ms else NAMES[::-1])


def test_ready_messages_are_rescheduled_once(api: ApiDriver) -> None:
    publish(api, *NAMES)
    assert in_pages(api, "reschedule", {"delay_ms": 0, "state": "ready"}) == {"rescheduled": 12}


def test_search_that_ends_by_its_budget_skips_nothing(
    api: ApiDriver, monkeypatch: pytest.MonkeyPatch
) -> None:
    publish_in_reverse(api, 0)
    api.alone.wait(400)
    with monkeypatch.context() as patch:
        patch.setattr(search, "SEARCHED_MAX", 2)
        assert in_pages(api, "move", {"to": "dead", "text": "m1"}) == {"moved": 3}
    assert texts(api, "dead") == ["m11", "m10", "m1"]
    assert not any(each["redelivered"] for each in browse(api))


def test_selection_outlasts_moves_of_its_queue() -> None:
    site, body, deleted = Site(nodes=4), {"all": True, "limit": 15}, 0
    for node in (1, 4, 2):
        answer = site.apis[node]("POST", f"{QUEUE}/messages/delete", body).json
        deleted, body["from"] = deleted + answer["deleted"], answer["next"]
        site.client.amqp.publish(1, "", "q", b"late")
        step(site.cluster, site.client, 50)
        move(site)
    assert (deleted, body["from"]) == (COUNT, None)
    assert [each["payload"] for each in site.api("GET", f"{QUEUE}/messages").json["messages"]] == ["late"] * 3


def test_browse_goes_on_when_its_next_message_is_removed(api: ApiDriver) -> None:
    publish_in_reverse(api, 0)
    api.alone.wait(400)
    cursor = api("GET", f"{MESSAGES}?count=4").json["next"]
    operate(api, "delete", {"ids": [each["id"] for each in browse(api)[4:6]]})
    assert [each["payload"] for each in api("GET", f"{MESSAGES}?from={cursor}").json["messages"]] == NAMES[
        5::-1
    ]


@pytest.mark.parametrize("action", ["delete", "move", "redrive", "reschedule"])
def test_dry_run_changes_nothing(api: ApiDriver, action: str) -> None:
    publish(api, *NAMES)
    reject(api, 12)
    body = {"move": {"to": "jobs"}, "reschedule": {"delay_ms": 9, "state": "ready"}}.get(action, {})
    answer = api("POST", f"dry-run/queues/%2F/dead/messages/{action}", {"all": True, **body}).json
    api.alone.wait(3)
    assert (next(iter(answer.values())), texts(api, "dead"), texts(api)) == (12, NAMES, [])


def test_dry_run_gives_the_room_to_the_same_messages_as_the_move(api: ApiDriver) -> None:
    """In the log, the delayed messages come first. A move takes them last, when the target has no room for them."""
    api("PUT", "queues/%2F/small", {"durable": True, "arguments": {"x-max-length": 6}})
    publish(api, "a", "b", "c", **{"x-delay": HOUR_MS})
    assert in_pages(api, "move", {"to": "small"}) == {"moved": 3}
    publish(api, "d", "e", **{"x-delay": HOUR_MS})
    publish(api, *NAMES[:5])
    preview = api("POST", f"dry-run/{MESSAGES}/move", {"all": True, "to": "small"}).json
    assert (preview["moved"], preview["no_room"]) == (5, 2)
    assert in_pages(api, "move", {"to": "small", "limit": 10}) == {"moved": 5, "no_room": 2}


def test_all_header_filters_must_match(api: ApiDriver) -> None:
    for customer in ("ann", "bob"):
        for region in ("eu", "us"):
            publish(api, f"{customer} {region}", customer=customer, region=region)
    found = api("GET", f"{MESSAGES}?header=customer%3Dann&header=region%3Dus").json["messages"]
    assert [each["payload"] for each in found] == ["ann us"]
    assert api("GET", f"{MESSAGES}?text=ann&text=bob").status == 400
    assert operate(api, "delete", {"header": ["customer=ann", "region=eu"]})["deleted"] == 1
    assert texts(api) == ["ann us", "bob eu", "bob us"]


@pytest.mark.parametrize(
    "empty",
    [
        *[{name: ""} for name in ("text", "header", "known_as", "message_id", "state", "until", "ids")],
        *[{name: None} for name in ("text", "routing_key", "exchange", "age_s_max")],
        *[{"header": value} for value in ([], ["=ann"], ["customer", ""])],
        {"headers": "customer=ann"},
    ],
    ids=str,
)
def test_empty_or_misspelt_filter_is_refused(api: ApiDriver, empty: dict[str, Any]) -> None:
    publish(api, "a", customer="bob")
    assert operate(api, "delete", {"all": True, **empty}) == 400
    assert texts(api) == ["a"]


def test_no_ids_select_nothing(api: ApiDriver) -> None:
    publish(api, "a")
    assert operate(api, "delete", {"all": True, "ids": []})["deleted"] == 0


@pytest.mark.parametrize(
    ("value", "typed"),
    [(b"ann", "ann"), (Decimal(2, 110), "1.1"), (Decimal(2, 110), "1.10"), (True, "true"), ([b"a"], '["a"]')],
)
def test_header_is_found_as_it_is_shown(api: ApiDriver, value: Any, typed: str) -> None:
    api.connect().publish("jobs", b"a", properties=BasicProperties(headers={"h": value}))
    api.alone.wait(1)
    assert operate(api, "delete", {"header": f"h={typed}0x"})["deleted"] == 0
    assert operate(api, "delete", {"header": f"h={typed}"})["deleted"] == 1


def test_message_id_does_not_select_the_reply_to_it(api: ApiDriver) -> None:
    client = api.connect()
    client.publish("jobs", b"request", properties=BasicProperties(message_id="42"))
    client.publish("jobs", b"reply", properties=BasicProperties(correlation_id="42"))
    api.alone.wait(1)
    assert operate(api, "delete", {"message_id": "42"})["deleted"] == 1
    assert texts(api) == ["reply"]
