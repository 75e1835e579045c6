"""`warren standby`: what it sends, what it shows, and its exit codes."""

import io
import json
from typing import Any

import pytest

from node.cli import api_client
from node.cli.main import main
from node.cli.status_summary import summarize_status
from node.cli.status_tables import render
from tests.cli.http_peer import (
    NOT_FOUND,
    Peer,
    peer,  # noqa: F401
)

pytestmark = pytest.mark.usefixtures("one_parser", "peer")

Json = dict[str, Any]
INSTANT_MS = 1_800_000_000_000
WEST = {"name": "west", "instant_ms": INSTANT_MS, "age_ms": 2100, "is_too_old": False}
PLANNED = {"cluster_id": "a", "instant_ms": INSTANT_MS, "is_planned": True}
PROMOTION = {"predecessor": PLANNED, "age_ms": 0, "node": "n1", "streams": [], "notes": []}


def primary(**fields: object) -> Json:
    replicas = {"wanted": 3, "least": 1, "groups": 5, "groups_complete": 2}
    blank = {"predecessor": None, "retirement": None, "standbys": [], "has_replicas": True}
    return {"role": "primary", "replicas": replicas, **blank, **fields}


def retired(*, is_forced: bool = False) -> Json:
    retirement = {"successor": "west", "since_ms": INSTANT_MS, "is_forced": is_forced}
    return primary(role="retired", retirement=retirement)


def standby(**fields: object) -> Json:
    following = {
        "node": "n1",
        "primary": "https://east",
        "state": "following",
        "copied_bytes": 0,
        "error": "",
    }
    return primary(role="standby", has_replicas=False, following=WEST | following | fields)


def copying(**fields: object) -> Json:
    return standby(state="copying", instant_ms=None, age_ms=None, **fields)


@pytest.fixture(autouse=True)
def _no_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api_client, "POLL_S", 0)
    monkeypatch.setattr("node.cli.commands.standby.PROGRESS_S", 3600)  # no request between those of a test


def run(line: str, *answers: Json | tuple[int, str]) -> int:
    Peer.responses += [each if isinstance(each, tuple) else (200, json.dumps(each)) for each in answers]
    code = main(["standby", *line.split()])
    assert Peer.responses == []
    return code


@pytest.mark.parametrize(
    ("site", "code", "text"),
    [
        (standby(), 0, "(2.1 s old)"),
        (standby(error="east is silent"), 0, "error     east is silent"),
        (standby(age_ms=400_000, is_too_old=True), 3, "(6 min old)"),
        (standby(state="stopped", error="another cluster"), 3, "stopped following"),
        (standby(state="unknown", instant_ms=None), 3, "start n1"),
        (copying(copied_bytes=3 << 20), 3, "3 MiB of its first copy"),
        (primary(standbys=[WEST]), 0, "west is 2.1 s behind"),
        (primary(standbys=[WEST | {"is_too_old": True}]), 3, "warren standby forget west"),
        (primary(predecessor=PLANNED, has_replicas=False), 3, "2 of 5 groups"),
        (retired(), 3, "warren standby unretire"),
        (retired(is_forced=True), 3, "back it up"),
    ],
)
def test_status_succeeds_only_while_a_standby_is_close(
    capsys: pytest.CaptureFixture[str], site: Json, code: int, text: str
) -> None:
    assert run("status", site) == code
    assert text in capsys.readouterr().out
    assert run("--json", site) == code
    assert json.loads(capsys.readouterr().out) == site


def test_wait_follows_a_retired_cluster_until_it_has_a_copy() -> None:
    assert run("status --wait", retired(), (503, ""), copying(), standby()) == 0


def test_wait_ends_when_the_standby_has_stopped() -> None:
    assert run("status --wait", copying(), standby(state="stopped")) == 3


def test_promotion_ends_when_the_node_serves(capsys: pytest.CaptureFixture[str]) -> None:
    assert run("promote", standby(), PROMOTION, standby(), (503, ""), primary(has_replicas=False)) == 0
    assert Peer.requests[1] == 'POST /api/standby/promotion {"force": false}'
    output = capsys.readouterr().out
    assert [text in output for text in ("nothing is lost", "move DNS", "only copy on n1")] == [True] * 3


def test_promotion_waits_for_the_replicas_on_request(capsys: pytest.CaptureFixture[str]) -> None:
    alone = primary(has_replicas=False)
    assert run("promote --wait-for-replicas --json", standby(), PROMOTION, alone, alone, primary()) == 0
    output = capsys.readouterr()
    assert (json.loads(output.out), "has all its replicas" in output.err) == (PROMOTION, True)


def test_refused_promotion_shows_the_age_of_the_copy(capsys: pytest.CaptureFixture[str]) -> None:
    refusal = {"error": "primary_unreachable", "reason": "silent", "age_ms": 42_000, "instant_ms": INSTANT_MS}
    assert run("promote", standby(), (409, json.dumps(refusal))) == 1
    error = capsys.readouterr().err
    assert "(42 s old): --force promotes it" in error
    assert error.endswith("warren: silent\n")


def test_forced_promotion_says_what_is_lost_also_if_the_wait_fails(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(api_client, "UNAVAILABLE_S_MAX", 0)
    streams = [{"vhost": "/", "name": "events", "next_offset": 71}]
    forced = PROMOTION | {"predecessor": PLANNED | {"is_planned": False}, "age_ms": 4200, "streams": streams}
    assert run("promote --force", standby(), forced, (503, "")) == 1
    assert Peer.requests[1] == 'POST /api/standby/promotion {"force": true}'
    output = capsys.readouterr()
    assert "4.2 s ago\nwhat it confirmed later is missing" in output.out
    assert output.out.splitlines()[-1].split() == ["/", "events", "71"]
    assert "is promoted, but" in output.err


def test_retirement_is_cleared_only_after_a_yes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"no\nyes\n")))
    assert run("unretire", retired()) == 1
    assert run("unretire --yes", standby()) == 1
    assert run("unretire", primary()) == 0
    assert set(Peer.requests) == {"GET /api/standby"}
    assert run("unretire", retired(), (204, "")) == 0
    assert Peer.requests[-1] == "DELETE /api/standby/retirement"


def test_standby_that_is_unknown_cannot_be_forgotten(capsys: pytest.CaptureFixture[str]) -> None:
    assert run("forget a/b", NOT_FOUND) == 1
    assert Peer.requests == ["DELETE /api/standby/standbys/a%2Fb"]
    assert capsys.readouterr().err == "warren: there is no standby 'a/b'\n"


def test_status_of_a_node_names_its_role_once_there_are_two_sites() -> None:
    status: Json = {"is_ready": False, "cluster": "shop", "node": "n1", "version": "1", "queue_count": 0}
    status |= dict.fromkeys(("connections", "channels", "uptime_s", "failures_tolerated"), 0)
    status |= dict.fromkeys(("standby", "scrub"))
    status |= {key: [] for key in ("members", "shards", "queues", "alarms", "warnings", "memory")}
    assert "role" not in render(status) + render(status | {"standby": primary()})
    assert "role: retired for west" in render(status | {"standby": retired()})
    unasked = [{"name": "n2", "is_up": False}]
    shown = render(status | {"standby": standby(), "members": unasked})
    assert ("role: standby of https://east" in shown, "n2" in shown) == (True, False)
    summary = summarize_status(status | {"standby": standby(), "members": unasked})
    assert summary.startswith("All is well: n1 reports no alarm.")
    assert ("Role: standby of https://east" in summary, "n2" in summary) == (True, False)


def test_user_who_follows_is_not_advised_to_get_permissions(
    capsys: pytest.CaptureFixture[str],
) -> None:
    Peer.responses += [(200, "[]"), (201, "")]
    assert main(["users", "add", "follower", "--tag", "standby", "--password", "x"]) == 0
    assert "permissions set" not in capsys.readouterr().err
