"""`warren audit` follows the cursor, and says what the answer lacks."""

import json

import pytest

from node.cli.main import main
from tests.cli.http_peer import (
    Peer,
    peer,  # noqa: F401
)

pytestmark = pytest.mark.usefixtures("one_parser", "peer")

DELETED = {
    "at_ms": 0,
    "user": "anna",
    "text": "2 of the kind queue in vhost 'v': deleted",
    "names": ["jobs", "orders"],
    "address": "10.0.0.7:5",
    "protocol": "AMQP 0-9-1",
    "connection": "billing",
    "node": "n1",
    "before": {"type": "quorum", "durable": True, "exclusive": False},
}


def test_search_goes_on_behind_an_empty_page(capsys: pytest.CaptureFixture[str]) -> None:
    page = {"items": [], "next": "7", "is_complete": False}
    last = page | {"items": [DELETED], "next": None, "is_complete": True}
    last["displaced"] = [{"user": f"app{number}", "until_ms": 0} for number in range(7)]
    Peer.responses = [(200, json.dumps(page)), (200, json.dumps(last))]
    assert main(["audit", "orders", "--no-temporary"]) == 0
    assert Peer.requests[1] == "GET /api/audit?name=orders&temporary=false&count=100&cursor=7"
    out, err = capsys.readouterr()
    assert out.splitlines()[1].split("  ")[1:] == [
        "anna",
        "2 of the kind queue in vhost 'v': deleted, among them 'orders'",
        "10.0.0.7:5 AMQP 0-9-1 'billing'",
        "n1",
        "",
        "type=quorum, durable=yes",
    ]
    assert "older changes are out of reach" in err
    assert "some records of 'app4' up to 1970-" in err and "of 2 more users" in err
