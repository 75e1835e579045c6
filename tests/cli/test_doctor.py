"""`warren doctor` and `warren debug-bundle`, with prepared answers."""

import json
import os
import zipfile
from pathlib import Path

import pytest

from node.cli.commands import debug_bundle
from node.cli.main import main
from tests.cli.http_peer import NOT_FOUND, Peer, peer

pytestmark = pytest.mark.usefixtures("one_parser")

__all__ = ["peer"]

REPORT = {"findings": [], "unchecked": [], "unknown": [{"item": "log", "text": "where"}], "passed": ["zones"]}
NAMES = (200, '{"names": ["n1"]}')


def part(**files: str) -> tuple[int, str]:
    return 200, json.dumps({"files": files, "missing": []})


def test_doctor_prints_each_command_once_and_names_as_text(peer: type[Peer], capsys) -> None:
    finding = {"problem": "Queue \x1b[2J.", "remedy": "Run:", "commands": ["warren x"]}
    peer.responses.append(
        (200, json.dumps(REPORT | {"findings": [finding | {"item": each} for each in "ab"]}))
    )
    assert main(["doctor"]) == 1
    out, err = capsys.readouterr()
    assert out.startswith("a: Queue \\x1b[2J.\n  Run:\n    warren x\n") and out.count("warren x") == 1
    assert "2 findings" in err


def test_doctor_says_what_it_has_not_checked(peer: type[Peer], capsys) -> None:
    unchecked = [{"item": each, "reason": "why"} for each in ("tls", "disks")]
    peer.responses.append((200, json.dumps(REPORT | {"unchecked": unchecked})))
    assert main(["doctor"]) == 1
    out, err = capsys.readouterr()
    assert err == "warren: 2 items could not be checked fully: why\n"
    assert out.startswith(
        "Nothing was found in what could be checked.\n\nNot fully checked (why): tls, disks\nPassed: zones\n"
    )


@pytest.mark.parametrize("words", [["doctor"], ["debug-bundle", "b.zip"]])
def test_broker_without_the_route_is_no_success(
    peer: type[Peer], capsys, tmp_path: Path, monkeypatch, words
) -> None:
    monkeypatch.chdir(tmp_path)
    peer.responses.append(NOT_FOUND)
    assert main(words) == 1
    assert capsys.readouterr().err.count("\n") == 1 and not list(tmp_path.iterdir())


def test_bundle_is_bounded_and_outlasts_a_failed_part(peer: type[Peer], tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(debug_bundle, "BUNDLE_BYTES_MAX", 10)
    peer.responses += [NAMES, (500, '{"reason": "a bug"}'), part(**{"../a": "x" * 6, "b": "x" * 6})]
    assert main(["debug-bundle", str(tmp_path / "b.zip")]) == 0
    with zipfile.ZipFile(tmp_path / "b.zip") as archive:
        assert archive.namelist() == ["nodes/n1/_./a", "README.txt"]
        readme = archive.read("README.txt").decode()
    assert "the cluster: everything, because a bug" in readme and "nodes/n1/b: its 6 bytes" in readme


@pytest.mark.parametrize(
    ("error", "code"), [(OSError(28, "No space left on device"), 1), (KeyboardInterrupt, 130)]
)
def test_failed_write_leaves_the_old_file(peer: type[Peer], tmp_path: Path, monkeypatch, error, code) -> None:
    def fail(_descriptor: int) -> None:
        raise error

    file = tmp_path / "b.zip"
    file.write_text("old")
    monkeypatch.setattr(os, "fsync", fail)
    peer.responses += [NAMES, part(a="x"), part(a="x")]
    assert main(["debug-bundle", str(file)]) == code
    assert (list(tmp_path.iterdir()), file.read_text()) == ([file], "old")


@pytest.mark.parametrize("name", [".", "link", "nowhere/b.zip"])
def test_bad_target_is_refused_before_any_request(peer: type[Peer], tmp_path: Path, name: str) -> None:
    (tmp_path / "link").symlink_to("elsewhere")
    assert (main(["debug-bundle", str(tmp_path / name)]), peer.requests) == (2, [])


UNREADY = (503, '{"reason": "this node waits"}')


def test_bundle_of_a_node_without_an_api_has_its_status(peer: type[Peer], tmp_path: Path, capsys) -> None:
    status = {"node": "left", "cluster": "c", "members": [{"name": "right7", "address": "mq7:1"}]}
    alarm = "waits for all nodes, to bootstrap the cluster or to join it: right7 at mq7:1"
    peer.responses += [UNREADY, (200, json.dumps(status | {"alarms": [f"{alarm} Zq7"]}))]
    assert main(["debug-bundle", str(tmp_path / "b.zip")]) == 0
    with zipfile.ZipFile(tmp_path / "b.zip") as archive:
        assert json.loads(archive.read("nodes/left/status.json"))["alarms"] == [f"{alarm} ***"]
    assert "all but the status of left" in capsys.readouterr().err


def test_bundle_of_a_silent_node_names_the_way_out(peer: type[Peer], tmp_path: Path, capsys) -> None:
    peer.responses += [UNREADY, UNREADY]
    assert main(["debug-bundle", str(tmp_path / "b.zip")]) == 1
    assert "URL of any node that serves" in capsys.readouterr().err and not list(tmp_path.iterdir())
