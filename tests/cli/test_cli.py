"""The command: exit codes, and one line on standard error."""

import os
import socket
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from node.cli.main import main


def run(capsys: pytest.CaptureFixture[str], *arguments: str) -> tuple[int, str]:
    try:
        code = main(arguments)
    except SystemExit as ended:
        code = int(ended.code or 0)
    error = capsys.readouterr().err
    assert error.count("\n") <= 1
    return code, error.rstrip("\n")


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (("serve", "--frob"), "warren: there is no option --frob (see warren serve --help)"),
        (("serve", "--amqp", "x"), "warren: --amqp: 'x' is not host:port"),
        (
            ("serve", "--config", "/nowhere"),
            "warren: cannot read configuration /nowhere: No such file or directory",
        ),
        (("dev", "--nodes", "0"), "warren: --nodes: must be 1 to 9, not 0"),
        (
            ("dev", "--amqp-port", "0"),
            "warren: argument --amqp-port: '0' is not a port (see warren dev --help)",
        ),
        (
            ("dev", "--restart", "n1", "--data", "/nowhere"),
            "warren: --restart: there is no node 'n1' in /nowhere",
        ),
        (("dev", "--add", "--nodes", "2"), "warren: --add: starts one node, so leave out --nodes"),
        (
            ("dev", "--add", "--standby-of", "localhost:15672"),
            "warren: --standby-of: cannot be combined with --add, --restart or --restore",
        ),
        (("status", "--url", "ftp://x"), "warren: --url: 'ftp://x' is not http://host:port"),
        ((), "warren: the following arguments are required: COMMAND (see warren --help)"),
    ],
)
def test_bad_usage_gives_one_line_and_two(
    arguments: tuple[str, ...], expected: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(capsys, *arguments) == (2, expected)


def test_nobody_answers_gives_one_line_and_one(capsys: pytest.CaptureFixture[str]) -> None:
    code, error = run(capsys, "status", "--url", "127.0.0.1:1")
    assert (code, error.partition(": [")[0]) == (1, "warren: no node answers at http://127.0.0.1:1")


def test_status_says_how_to_ask_another_node(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("WARREN_URL", raising=False)
    with socket.socket() as unserved:
        unserved.bind(("127.0.0.1", 0))
        monkeypatch.setattr(
            "node.cli.api_client.DEFAULT_URL", f"http://127.0.0.1:{unserved.getsockname()[1]}"
        )
        code, error = run(capsys, "status")
    assert (code, error.partition("; ")[2]) == (1, "to ask another node, give --url or set WARREN_URL")


def test_something_else_answers_gives_one_line_and_one(capsys: pytest.CaptureFixture[str]) -> None:
    """A client may even reach itself, where it is given the very port that it asks for."""

    def echo() -> None:
        client, _ = server.accept()
        with client:
            client.sendall(client.recv(4096))

    with socket.create_server(("127.0.0.1", 0)) as server:
        thread = threading.Thread(target=echo)
        thread.start()
        where = f"127.0.0.1:{server.getsockname()[1]}"
        code, error = run(capsys, "status", "--url", where)
        thread.join()
    assert (code, error) == (1, f"warren: no node answers at http://{where}: GET /status HTTP/1.1")


def test_dev_adds_no_node_where_no_cluster_runs(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    line = f"warren: --add: no cluster runs in {tmp_path}: start `warren dev` there first"
    assert run(capsys, "dev", "--add", "--data", str(tmp_path)) == (1, line)
    assert list(tmp_path.iterdir()) == []


def test_dev_with_another_number_of_nodes_is_refused(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for name in ("n1", "n2"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "warren.toml").touch()
    assert run(capsys, "dev", "--nodes", "3", "--data", str(tmp_path)) == (
        2,
        f"warren: --nodes: {tmp_path} holds a cluster of 2 nodes, not 3",
    )


def test_letter_that_the_locale_lacks_is_escaped() -> None:
    program = (
        "import node.__main__, node.cli.main, node.cli.output;"
        "node.cli.main.main = lambda: node.cli.output.print_line('J\\xf6rg \\u4e2d');"
        "node.__main__.main()"
    )
    environment = os.environ | {"PYTHONIOENCODING": "latin-1"}
    assert subprocess.check_output([sys.executable, "-c", program], env=environment) == b"J\xf6rg \\u4e2d\n"
