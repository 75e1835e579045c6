"""The commands that select messages go through all pages, and say truly what they have done and left."""

import json
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from node.cli.api_client import ApiClient
from node.cli.main import main
from tests.cli.http_peer import Peer, peer  # noqa: F401 - a fixture

# ruff: noqa: F811 - the fixture `peer` is imported

Capture = pytest.CaptureFixture[str]


def answer(peer: type[Peer], *pages: dict[str, Any]) -> None:
    peer.responses = [(200, json.dumps({"unreadable": 0, "next": None} | page)) for page in pages]


def test_messages_that_are_left_are_a_failure(peer: type[Peer], capsys: Capture) -> None:
    answer(peer, {"deleted": 5, "next": "1~1"}, {"deleted": 1, "unacked": 2, "unreadable": 1})
    assert main(["remove", "orders", "--all"]) == 1
    out, err = capsys.readouterr()
    assert out == "6 messages removed from orders\n"
    assert "3 selected messages left in orders: 2 held by consumers" in err


def test_dump_fails_at_a_node_that_would_leave_out_waiting_dead_letters(
    peer: type[Peer], capsys: Capture, tmp_path: Path
) -> None:
    answer(peer, {"type": "classic", "waiting_dead_letters": {"messages": 2}})
    peer.responses.append((400, '{"reason": "no such state"}'))
    assert main(["dump", "orders", str(tmp_path / "saved")]) == 1
    assert "would lack the waiting dead letters" in capsys.readouterr().err
    assert "state=waiting" in peer.requests[1] and not list(tmp_path.iterdir())


def test_nothing_is_left_when_the_count_is_reached(peer: type[Peer]) -> None:
    answer(peer, {"deleted": 2, "unacked": 2, "next": "1~1"}, {"deleted": 1, "next": "2~1"})
    assert main(["remove", "orders", "--all", "--count", "3"]) == 0
    assert [json.loads(each.split(" ", 2)[2])["limit"] for each in peer.requests] == [3, 1]


def test_dry_run_has_a_path_that_no_node_takes_for_the_change(peer: type[Peer], capsys: Capture) -> None:
    answer(peer, {"deleted": 2})
    assert main(["remove", "orders", "--header", "a=1", "--header", "b", "--dry-run"]) == 0
    body = '{"header": ["a=1", "b"], "limit": 10000}'
    assert peer.requests == [f"POST /api/dry-run/queues/%2F/orders/messages/delete {body}"]
    assert capsys.readouterr().out == "2 messages would be removed from orders\n"


def test_interrupted_command_says_what_it_has_done(peer: type[Peer], capsys: Capture) -> None:
    answer(peer, {"moved": 5, "next": "1~1"})
    peer.responses.append((503, '{"reason": "no leader"}'))
    assert main(["move", "orders", "--to", "other", "--all"]) == 1
    assert capsys.readouterr().out == "at least 5 messages moved from orders to other\n"


def test_interruption_of_the_first_page_is_reported(monkeypatch: pytest.MonkeyPatch, capsys: Capture) -> None:
    monkeypatch.setattr(ApiClient, "post", Mock(side_effect=KeyboardInterrupt))
    assert main(["remove", "orders", "--all"]) == 130
    output = capsys.readouterr()
    assert output.out == "at least 0 messages removed from orders\n"
    assert "may still finish a page" in output.err


def test_reschedule_goes_through_all_pages(peer: type[Peer], capsys: Capture) -> None:
    answer(peer, {"rescheduled": 0, "next": "1~1"}, {"rescheduled": 4, "next": "2~1"}, {"rescheduled": 3})
    assert main(["reschedule", "orders", "--in", "1h", "--all"]) == 0
    assert capsys.readouterr().out == "7 messages of orders rescheduled\n"


def test_reschedule_does_not_chase_its_messages_in_an_old_cluster(peer: type[Peer]) -> None:
    answer(peer, {"rescheduled": 4, "next": "2"})
    assert main(["reschedule", "orders", "--in", "1h", "--all"]) == 1


@pytest.mark.parametrize(("count", "has_more"), [(2, True), (3, False)])
def test_browse_shows_no_message_twice(
    peer: type[Peer], capsys: Capture, count: int, *, has_more: bool
) -> None:
    a, b, c = [
        {"id": name, "payload": "", "payload_encoding": "string", "payload_bytes": 0} for name in "abc"
    ]
    answer(peer, {"messages": [a, c], "next": "1"}, {"messages": [a], "next": "2"}, {"messages": [b, c]})
    assert main(["browse", "orders", "--json", "--count", str(count)]) == 0
    out, err = capsys.readouterr()
    assert (json.loads(out), "there are more" in err) == ([a, c, b][:count], has_more)
