"""What the commands say about the move of a queue."""

import json
from typing import Any

import pytest

from node.cli import api_client, progress_line
from node.cli.main import main
from tests.cli.http_peer import Peer, peer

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


def test_nodes_waits_for_replicas_but_not_for_queues(
    peer: type[Peer], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Scripts wait so for redundancy, and a queue may move for hours, or wait for a node that is down."""
    monkeypatch.setattr(api_client, "POLL_S", 0)
    move = MOVING["move"] | {"vhost": "/", "queue": "q", "reason": "disk"}
    cluster = {"is_current": True, "members": [], "moves": []}
    peer.responses = [(200, json.dumps(cluster | {"queue_moves": each})) for each in ([move], [move], [])]
    assert main(["nodes", "--wait", "--json"]) == 0
    assert len(peer.requests) == 2
