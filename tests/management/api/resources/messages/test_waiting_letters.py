"""Selections see, save, move and remove the dead letters that wait in a queue."""

import json
from typing import Any

import pytest

from node.broker.version import Capability
from node.management import administration
from node.message.dumped import DumpedMessage, unpack_messages
from node.message.records import read_record
from node.session.forwarding.dead_lettering import DeadLetterForwarder
from tests.management.api.client import ApiDriver
from tests.management.api.resources.messages.operations import (
    MESSAGES,
    browse,
    in_pages,
    operate,
    publish,
    reject,
    texts,
)
from tests.management.api.resources.topology.moves import COUNT, QUEUE, Site, move
from tests.sim.steps import wait

NOWHERE = {"x-dead-letter-exchange": "missing"}
LETTERS = [f"w{number}" for number in range(7)]


@pytest.fixture
def api() -> ApiDriver:
    """`jobs` has the waiting LETTERS, and a ready message. `dead` is empty."""
    api = ApiDriver()
    api("PUT", "queues/%2F/jobs", {"durable": True, "arguments": NOWHERE})
    api("PUT", "queues/%2F/dead", {"durable": True})
    publish(api, *LETTERS, "ready")
    reject(api, len(LETTERS))
    api.alone.wait(10)
    return api


def waiting_count(api: ApiDriver) -> int:
    count: int = api("GET", "queues/%2F/jobs").json.get("waiting_dead_letters", {}).get("messages", 0)
    return count


def deaths(message: dict[str, Any]) -> list[tuple[str, str, int]]:
    return [
        (each["queue"], each["reason"], each["count"]) for each in message["properties"]["headers"]["x-death"]
    ]


def dumped(api: ApiDriver) -> list[DumpedMessage]:
    head, _, data = api("GET", "queues/%2F/jobs/dump?count=100").body.partition(b"\n")
    return list(dict(zip(json.loads(head)["ids"], unpack_messages(data), strict=True)).values())


def expire(api: ApiDriver, text: str) -> None:
    body = {
        "properties": {"expiration": "0"},
        "routing_key": "jobs",
        "payload": text,
        "payload_encoding": "string",
    }
    operate(api, "delete", {"all": True})
    api("POST", "exchanges/%2F/amq.default/publish", body)
    api.alone.wait(10)


def test_browse_shows_them_last_and_says_why_they_died(api: ApiDriver) -> None:
    ready, *letters = browse(api)
    assert (ready["payload"], ready["state"]) == ("ready", "ready")
    assert [(each["payload"], each["state"]) for each in letters] == [(text, "waiting") for text in LETTERS]
    assert (deaths(letters[0]), letters[0]["routing_key"]) == ([("jobs", "rejected", 1)], "jobs")
    assert api("GET", f"{MESSAGES}/{letters[3]['id']}/payload").body == b"w3"


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("state=waiting", LETTERS),
        ("state=ready", ["ready"]),
        ("text=w5", ["w5"]),
        ("header=x-last-death-reason=rejected", LETTERS),
        ("order=log", [*LETTERS, "ready"]),
    ],
)
def test_filters_apply_to_them_on_every_page(api: ApiDriver, query: str, expected: list[str]) -> None:
    found, cursor = [], ""
    while cursor is not None:
        page = api("GET", f"{MESSAGES}?{query}&count=2&from={cursor}").json
        found, cursor = found + [each["payload"] for each in page["messages"]], page["next"]
    assert found == expected


def test_dump_has_all_that_a_purge_drops(api: ApiDriver) -> None:
    saved = [(read_record(each.record, 0)[0].body.decode(), each.is_dead_letter) for each in dumped(api)]
    assert saved == [("ready", False), *[(text, True) for text in LETTERS]]
    assert api("DELETE", "queues/%2F/jobs/contents?count=true").json == {"removed": len(saved)}


def test_dry_run_of_a_purge_counts_the_letters_of_more_causes_than_are_shown(
    api: ApiDriver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.management.waiting_letters.CAUSES_MAX", 0)
    assert api("DELETE", "dry-run/queues/%2F/jobs/contents").json["removed"] == len(LETTERS) + 1


def test_only_the_selected_ones_are_removed_and_the_others_still_arrive(api: ApiDriver) -> None:
    assert in_pages(api, "delete", {"ids": [each["id"] for each in browse(api)[2::2]]}) == {"deleted": 3}
    api("PUT", "exchanges/%2F/missing", {"type": "fanout", "durable": True})
    api("POST", "bindings/%2F/e/missing/q/dead", {})
    api.alone.wait(200)
    assert (texts(api), texts(api, "dead")) == (["ready"], LETTERS[::2])


@pytest.mark.parametrize(("state", "left"), [("ready", LETTERS), ("waiting", ["ready"])])
def test_state_keeps_them_apart_from_the_other_messages(api: ApiDriver, state: str, left: list[str]) -> None:
    assert in_pages(api, "delete", {"state": state}) == {"deleted": len(LETTERS) + 1 - len(left)}
    assert texts(api) == left


def test_moved_ones_arrive_as_they_were_shown_and_can_be_redriven(api: ApiDriver) -> None:
    shown = [(each["payload"], each["properties"]) for each in browse(api)]
    assert api("POST", f"dry-run/{MESSAGES}/move", {"all": True, "to": "dead"}).json["moved"] == len(shown)
    assert in_pages(api, "move", {"to": "dead"}) == {"moved": len(shown)}
    assert (texts(api), waiting_count(api)) == ([], 0)
    assert [(each["payload"], each["properties"]) for each in browse(api, "dead")] == shown
    assert in_pages(api, "redrive", {}, queue="dead") == {"redriven": len(LETTERS), "left": 1}
    assert texts(api) == LETTERS


def test_expired_one_does_not_expire_again_after_a_dump_or_a_move(api: ApiDriver) -> None:
    expire(api, "late")
    assert [read_record(each.record, 0)[0].properties.expiration for each in dumped(api)] == [None]
    assert in_pages(api, "move", {"to": "dead"}) == {"moved": 1}
    api.alone.wait(100)
    assert list(map(deaths, browse(api, "dead"))) == [[("jobs", "expired", 1)]]


def test_redrive_brings_them_back_into_their_queue_and_their_deaths_count_on(api: ApiDriver) -> None:
    assert in_pages(api, "redrive", {"state": "waiting"}) == {"redriven": len(LETTERS)}
    assert [(each["payload"], each["state"]) for each in browse(api)] == [
        (text, "ready") for text in ("ready", *LETTERS)
    ]
    reject(api, len(LETTERS) + 1)
    assert deaths(browse(api)[-1]) == [("jobs", "rejected", 2)]


def test_those_without_room_in_their_target_go_on_waiting(api: ApiDriver) -> None:
    api("PUT", "queues/%2F/short", {"durable": True, "arguments": {"x-max-length": 4}})
    assert in_pages(api, "move", {"to": "short", "state": "waiting"}) == {"moved": 4, "no_room": 3}
    assert (texts(api, "short"), texts(api), waiting_count(api)) == (LETTERS[:4], ["ready", *LETTERS[4:]], 3)


def test_message_that_dies_between_two_pages_is_still_covered(api: ApiDriver) -> None:
    publish(api, "a", "b", "c")
    first = operate(api, "delete", {"all": True, "limit": 2})
    reject(api, 2)
    assert in_pages(api, "delete", {"from": first["next"]}) == {"deleted": len(LETTERS) + 2}
    assert texts(api) == []


def test_those_that_are_being_forwarded_are_saved_but_left(
    api: ApiDriver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(DeadLetterForwarder, "forward", lambda *_: None)
    api("PATCH", "queues/%2F/jobs", {"arguments": {"x-dead-letter-exchange": "other"}})
    api.alone.wait(10)
    shown = [(each["state"], deaths(each)) for each in browse(api)[1:]]
    assert shown == [("leaving", [("jobs", "rejected", 1)])] * len(LETTERS)
    assert len(dumped(api)) == len(LETTERS) + 1
    assert in_pages(api, "delete", {}) == {"deleted": 1, "leaving": len(LETTERS)}


def test_reschedule_says_that_it_leaves_them(api: ApiDriver) -> None:
    ids = [each["id"] for each in browse(api)]
    assert in_pages(api, "reschedule", {"ids": ids, "delay_ms": 0}) == {
        "rescheduled": 1,
        "waiting": len(LETTERS),
    }
    assert operate(api, "reschedule", {"all": True, "state": "waiting", "delay_ms": 0}) == 400


def test_during_an_upgrade_a_request_is_refused_rather_than_leave_them_out(
    api: ApiDriver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Capability, "SELECTED_LETTERS", api.view.metadata.version + 1)
    monkeypatch.setattr(administration, "VERSION_WAIT_S_MAX", 0)
    refused = [api("GET", path) for path in (MESSAGES, f"{MESSAGES}?state=waiting", "queues/%2F/jobs/dump")]
    refused.append(api("POST", f"{MESSAGES}/delete", {"all": True}))
    assert all(each.status == 400 and "waiting dead letters" in each.json["reason"] for each in refused)
    assert in_pages(api, "move", {"to": "dead", "state": "ready"}) == {"moved": 1}
    assert (texts(api, "dead"), waiting_count(api)) == (["ready"], len(LETTERS))


def test_selection_outlasts_moves_of_its_queue_on_nodes_with_and_without_a_replica() -> None:
    site = Site({**NOWHERE, "x-max-length": 0}, nodes=4)
    wait(site.cluster, 500)
    pages = [api("GET", f"{QUEUE}/messages?state=waiting").json["messages"] for api in site.apis.values()]
    assert [list(map(deaths, page)) for page in pages] == [[[("q", "maxlen", 1)]] * COUNT] * 4
    body, deleted = {"all": True, "limit": 15}, 0
    for node in (1, 4, 2):
        answer = site.apis[node]("POST", f"{QUEUE}/messages/delete", body).json
        deleted, body["from"] = deleted + answer["deleted"], answer["next"]
        move(site)
    assert (deleted, body["from"]) == (COUNT, None)
    assert site.api("GET", f"{QUEUE}/messages").json["messages"] == []
