"""A word that was meant as a subcommand creates nothing, and the names that scripts use still work."""

from pathlib import Path

import pytest

from node.cli.main import _parser, main
from tests.cli.http_peer import (
    Peer,
    peer,  # noqa: F401
)

pytestmark = pytest.mark.usefixtures("one_parser", "peer")
PARSER = _parser()


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def refusal(capsys: pytest.CaptureFixture[str], line: str) -> str:
    with pytest.raises(SystemExit, match="2"):
        main(line.split())
    (error,) = capsys.readouterr().err.splitlines()
    assert Peer.requests == []
    return error


@pytest.mark.parametrize(
    ("line", "remedy"),
    [
        ("backup status", "`warren nodes` shows the age"), ("backup Status", "write ./Status"),
        ("backup statsu", "`warren nodes`"), ("backup lst", "`warren backup list TARGET`"),
        ("backup --url http://127.0.0.1:1 status", "./status"), ("backup status /backups", "backup list TARGET"),
        ("backup restore", "`warren restore TARGET`"), ("backup restore /backups", "`warren restore TARGET`"),
        ("backup prune", "--keep"), ("backup help", "./help"), ("backup --url http://127.0.0.1:1 list", "./list"),
        ("keygen list", "./list"), ("certs renew", "`-- renew`"), ("certs list --directory here", "`-- list`"),
        ("definitions export help", "./help"), ("debug-bundle create", "./create"),
    ],
)  # fmt: skip
def test_word_creates_nothing(line: str, remedy: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert remedy in refusal(capsys, line)
    assert list(Path().iterdir()) == []


@pytest.mark.parametrize(
    "line",
    [
        *(f"backup {name}" for name in ("backups", "nightly", "latest", "last", "full", "store", "shop", "d", "test")),
        "backup ./status", "backup status/", "backup /srv/status", "backup s3://status", "backup create status",
        "backup status --keep 7", "backup --full restore", "backup list status", "keygen backup.key", "keygen -",
        "certs anna", "certs status --hosts status.example.com", "certs -- status", "definitions export",
        "definitions export ./list", "definitions import list",
    ],
)  # fmt: skip
def test_name_is_accepted(line: str) -> None:
    assert PARSER.parse_args(line.split()).run


def test_existing_folder_serves_a_script_but_not_a_typed_word(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    Path("restore").mkdir()
    assert PARSER.parse_args(["backup", "restore"]).target == "restore"
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    assert "./restore" in refusal(capsys, "backup restore")


@pytest.mark.parametrize("line", ["backup now", "backup export", "certs logs", "definitions export config"])
def test_likely_name_serves_a_script_but_is_refused_if_typed(
    line: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    assert PARSER.parse_args(line.split()).run
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    assert "nothing was done" in refusal(capsys, line)
