"""`warren disks shrink` succeeds only if each node that it has asked is done."""

import json

import pytest

from node.cli import api_client
from node.cli.main import main
from tests.cli.test_commands import Peer, peer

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
