"""`warren disks shrink` and `scrub` succeed only if each node that they have asked is done."""

import json

import pytest

from node.cli import api_client, progress_line
from node.cli.main import main
from node.cli.scrub_report import describe_scrub
from node.management.scrubs import ScrubStatus
from tests.cli.http_peer import Peer, peer

pytestmark = pytest.mark.usefixtures("one_parser")

__all__ = ["peer"]


def row(shrink: str, error: str | None = None, name: str = "n1") -> dict:
    sizes = {"allocated_bytes": 9 << 20, "reclaimable_bytes": 5 << 20, "released_bytes": 2 << 20}
    return {"name": name, "shrink": shrink, "error": error, **sizes}


@pytest.mark.parametrize(
    ("last", "code", "text"),
    [
        (row("done"), 0, "its store now takes 9 MiB"),
        (row("idle"), 1, "n1 has not finished: it has restarted"),
        (row("failed", "no holes"), 1, "n1 has not finished: no holes"),
    ],
)
def test_shrink_reports_its_progress_and_its_end(
    peer: type[Peer], capsys, monkeypatch, *, last, code, text
) -> None:
    monkeypatch.setattr(api_client, "POLL_S", 0)
    peer.responses += [(200, json.dumps(rows)) for rows in ([row("running")], [last, row("idle", name="n2")])]
    assert main(["disks", "shrink", "n1"]) == code
    out, err = capsys.readouterr()
    assert out.startswith("n1 has given back 2 MiB of 7 MiB\n")
    assert text in out + err


@pytest.mark.parametrize(
    ("last", "code", "text"),
    [
        (ScrubStatus("idle", ended_ms=1, found=1), 0, "found damage in 1 place, now repaired"),
        (ScrubStatus("idle", ended_ms=1, found=1, unrepaired=1, damage="entry 7"), 1, "n1: entry 7"),
        (ScrubStatus("idle"), 1, "has a new store"),
        (ScrubStatus(error="n1 does not answer"), 1, "does not answer"),
    ],
)
def test_scrub_reports_its_progress_and_its_end(
    peer: type[Peer], capsys, monkeypatch, *, last, code, text
) -> None:
    monkeypatch.setattr(api_client, "POLL_S", 0)
    monkeypatch.setattr(progress_line, "LOG_INTERVAL_S", 0)
    running = [ScrubStatus("running", checked, 4) for checked in (1, 1, 1, 2)]
    peer.responses += [(200, json.dumps([each.row("n1")])) for each in (*running, last)]
    assert main(["disks", "scrub"]) == code
    out, err = capsys.readouterr()
    assert err.startswith("scrubbing: n1 25 %\nscrubbing: n1 50 %\n") and text in out + err
    assert "%" not in out


def test_progress_makes_sense_although_the_store_has_grown_and_the_clock_was_set_back() -> None:
    text = describe_scrub(ScrubStatus("running", 9, 4, ended_ms=1 << 50).row("n1"))
    assert text == "a scrub is at 99 %, and has found no damage; the last scrub ended 0 s ago"
