"""What `warren exchanges watch` and `warren mqtt subscribe` say about gaps, failures and bad input."""

import json
from typing import Any

import pytest

from node.cli import api_client, watching
from node.cli.main import main
from node.session.monitoring import taps
from tests.cli.http_peer import Peer, peer

__all__ = ["peer"]

MESSAGE = {
    "routing_key": "k",
    "payload": "a",
    "payload_encoding": "string",
    "payload_bytes": 9000,
    "truncated": True,
}


def reading(**fields: Any) -> tuple[int, str]:
    return 200, json.dumps({"messages": [], "skipped": 0, "started": [], "unreachable": []} | fields)


def test_it_asks_for_all_the_room_that_a_node_grants() -> None:
    assert (watching.MESSAGES_PER_POLL_MAX, watching.PAYLOAD_BYTES_MAX) == (
        taps.COPIES_MAX,
        taps.BODY_BYTES_MAX,
    )


def test_each_gap_is_told_once_and_the_tap_is_closed(
    peer: type[Peer], capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(api_client, "POLL_S", 0)
    peer.responses += [reading(started=["n1"], unreachable=["n2"]), reading(unreachable=["n2"])]
    peer.responses += [
        (503, '{"reason": "busy"}'),
        reading(started=["n2"], skipped=1200, messages=[MESSAGE] * 3),
        reading(),
    ]
    assert main(["exchanges", "watch", "shop", "--count", "2"]) == 0
    out, notes = capsys.readouterr()
    assert out == "k a... (9,000 bytes)\n" * 2
    assert [line.split()[1:4] for line in notes.splitlines()] == [
        ["watching", "exchange", "shop"], ["n2", "does", "not"], ["busy;", "trying", "again"],
        ["skipped", "1,200", "messages:"], ["watching", "n2", "anew:"],
    ]  # fmt: skip
    assert ['"last": true' in each for each in peer.requests] == [False] * 4 + [True]


def test_refusal_is_one_line(peer: type[Peer], capsys: pytest.CaptureFixture[str]) -> None:
    peer.responses.append((401, '{"reason": "read access refused"}'))
    assert main(["mqtt", "subscribe", "a/#"]) == 1
    assert capsys.readouterr() == ("", "warren: the user 'anna' may not do this: read access refused\n")
    assert main(["mqtt", "subscribe", "$SYS/#"]) == 2
    assert len(peer.requests) == 1
