"""How `warren drain` and `warren replicas` decide that they are done, against a server with prepared answers."""

import argparse
import json
from typing import Any

import pytest

from node.cli import api_client, moves
from node.cli.arguments import add_name_completer
from node.cli.main import main
from tests.cli.http_peer import Peer, peer

pytestmark = pytest.mark.usefixtures("one_parser")

__all__ = ["peer"]

BEGUN = (200, '{"draining": [{"id": 4, "name": "n4"}]}')
MOVE = {
    "kind": "drain",
    "node": "n4",
    "groups_done": 1,
    "groups": 3,
    "copied_bytes": None,
    "waits_for": "n3 is down",
}
LEAVING = {"id": 4, "name": "n4", "state": "leaving", "move": MOVE}
ACTIVE = LEAVING | {"state": "active", "move": None}
UNAVAILABLE = (503, '{"reason": "starting"}')


def cluster(*members: dict[str, Any], **fields: Any) -> tuple[int, str]:
    defaults = {"node": "n1", "is_current": True, "has_majority": True, "moves": [], "failures_tolerated": 0}
    return 200, json.dumps(defaults | {"members": members} | fields)


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api_client, "POLL_S", 0)


@pytest.mark.parametrize(
    ("answers", "code"),
    [
        ([cluster()], 0),
        ([UNAVAILABLE, cluster(LEAVING), cluster()], 0),  # the node restarts
        ([cluster(is_current=False, has_majority=False)], 0),  # the drained node itself
        ([cluster(ACTIVE, is_current=False), cluster()], 0),  # a node that lags, behind a load balancer
        ([cluster(ACTIVE | {"id": 5})], 0),  # a new node of that name
        ([cluster(ACTIVE)], 1),  # somebody has cancelled it
    ],
)
def test_drain_succeeds_only_once_the_member_is_gone(
    peer: type[Peer], capsys: pytest.CaptureFixture[str], answers: list[tuple[int, str]], code: int
) -> None:
    peer.responses += [BEGUN, cluster(LEAVING), *answers]
    assert main(["drain", "n4"]) == code
    out, err = capsys.readouterr()
    assert out.startswith("n4 is being drained: 1 of 3 groups done; waiting because n3 is down\n")
    assert out.endswith("n4 is no member any more\n") == (code == 0)
    assert err == ("warren: the drain of n4 was cancelled\n" if code else "")
    assert (peer.responses, peer.requests[-1]) == ([], "GET /api/cluster?draining=4")


def test_drain_that_loses_its_node_claims_nothing(
    peer: type[Peer], capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(api_client, "UNAVAILABLE_S_MAX", 0)
    peer.responses += [BEGUN, cluster(LEAVING), UNAVAILABLE]
    assert main(["drain", "n4"]) == 1
    assert "`warren drain n4` waits for it" in capsys.readouterr().err


def test_interrupted_drain_says_how_to_resume_and_cancel(
    peer: type[Peer], capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def interrupt(_move: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(moves, "describe_move", interrupt)
    peer.responses += [BEGUN, cluster(LEAVING)]
    assert main(["drain", "n4"]) == 130
    assert "`warren undrain n4` cancels it" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("names", "code"),
    [
        (["n44"], 1),
        (["n4", "n5"], 0),  # n5 has yet to join, and nothing is drained
        (["n4,n5"], 0),
        (["n3"], 0),  # a node that was removed is no typing error
    ],
)
def test_mistyped_name_of_a_node_that_stays_drains_nothing(
    peer: type[Peer], capsys: pytest.CaptureFixture[str], names: list[str], code: int
) -> None:
    peer.responses += [cluster(ACTIVE | {"is_up": True}, removed=[{"name": "n3"}]), (200, '{"draining": []}')]
    assert main(["drain", "--all-but", *names]) == code
    assert peer.requests[-1].startswith("PUT") == (code == 0)
    assert ("no node 'n44', so nothing was changed" in capsys.readouterr().err) == (code == 1)


def test_replicas_says_what_fewer_cost_and_when_nodes_are_missing(
    peer: type[Peer], capsys: pytest.CaptureFixture[str]
) -> None:
    peer.responses += [cluster(ACTIVE, replicas=3), (204, ""), cluster(ACTIVE, replicas=2)]
    assert main(["replicas", "2"]) == 0
    out, err = capsys.readouterr()
    assert "a shard survives no failure" in err
    assert out.startswith("replicas: 2 wanted, 1 until more nodes join")


def test_shell_completes_the_names_of_members(peer: type[Peer]) -> None:
    argument: Any = argparse.ArgumentParser().add_argument("name")
    add_name_completer(argument, "members")
    peer.responses.append((200, '[{"name": "n1"}]'))
    assert argument.completer(argparse.Namespace()) == ["n1"]
    assert peer.requests == ["GET /api/cluster/members?columns=name"]
