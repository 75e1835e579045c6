"""What the commands say about the move of a queue, and what they do when one overtakes them."""

import json
from typing import Any

import pytest

from node.cli import api_client, progress_line
from node.cli.main import main
from tests.cli.test_commands import Peer, peer

__all__ = ["peer"]
pytestmark = pytest.mark.usefixtures("one_parser")

MOVE = {"from_shard": 1, "to_shard": 2, "since_ms": 7, "state": "waiting", "waits_for": "n3 is down"}
MOVING = {"shard": 1, "move": MOVE | {"percent": 25, "copied_bytes": 1 << 20}, "given_up": None}


@pytest.mark.parametrize(
    ("end", "code", "text"),
    [
        ({"shard": 2}, 0, "is in shard 2"),
        ({"shard": 3}, 1, "another move"),
        ({"given_up": {"since_ms": 7, "cause": "n2 was late"}}, 1, "given up, because n2 was late"),
        ({"given_up": {"since_ms": 6, "cause": "n2 was late"}}, 1, "was cancelled"),
    ],
)
def test_move_shows_its_progress_and_its_end(
    peer: type[Peer],
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    *,
    end: dict[str, Any],
    code: int,
    text: str,
) -> None:
    monkeypatch.setattr(api_client, "POLL_S", 0)
    monkeypatch.setattr(progress_line, "LOG_INTERVAL_S", 0)
    peer.responses = [(200, json.dumps(each)) for each in (MOVING, MOVING, MOVING | {"move": None} | end)]
    assert main(["queues", "move", "q", "--to-shard", "2"]) == code
    printed = "".join(capsys.readouterr())
    assert printed.count("[#####...............] 25%, 1.0 MiB copied; waiting because n3 is down") == 1
    assert text in printed


@pytest.mark.parametrize("command", ["remove q --all", "browse q"])
def test_search_begins_again_when_its_queue_has_moved(peer: type[Peer], command: str) -> None:
    page = {"unreadable": 0} | ({"messages": []} if "browse" in command else {"deleted": 1})
    first, last = [(200, json.dumps(page | {"next": cursor})) for cursor in ("old", None)]
    peer.responses = [first, (409, '{"error": "queue_moved", "reason": "begin again"}'), last]
    assert main(command.split()) == 0
    assert ["old" in request for request in peer.requests] == [False, True, False]
