"""A mistyped command or option gets the exit code 2, and one line that names the right one."""

import re
import shlex
from pathlib import Path

import pytest

from node.cli.main import _parser
from node.cli.rabbitmq_tools.ctl_commands import COMMANDS
from node.cli.rabbitmq_tools.ctl_lists import LISTS
from node.cli.suggestions import FOREIGN_COMMAND_MAP

PARSER = _parser()
MIGRATING = Path(__file__).parents[2] / "docs/migrating-from-rabbitmq.md"


def parse(capsys: pytest.CaptureFixture[str], line: str) -> tuple[object, str]:
    """The exit code and what was printed as an error."""
    with pytest.raises(SystemExit) as ended:
        PARSER.parse_args(shlex.split(line))
    return ended.value.code, capsys.readouterr().err


def suggestion(capsys: pytest.CaptureFixture[str], line: str) -> str:
    code, error = parse(capsys, line)
    assert (code, error.count("\n")) == (2, 1)
    return "".join(re.findall(r"did you mean (.*)\?", error)).replace("`", "").replace("warren ", "")


@pytest.mark.parametrize(
    ("line", "meant"),
    [
        ("queue", "queues"), ("Queues", "queues"), ("policy", "policies"), ("gte orders", "get"),
        ("sevre --data x", "serve"), ("start", "serve"), ("hlep", "--help"), ("version", "--version"),
        ("topic_permissions", "topic-permissions"), ("sessions", "mqtt sessions"),
        ("import a.json", "mqtt import or definitions import"),
        ("queues lst", "queues list"), ("queues --vhost shop lst", "queues list"),
        ("queues create a", "queues declare"), ("queues clear a", "queues purge"), ("users rm a", "users delete"),
        ("mqtt session", "mqtt sessions"), ("backup lst /backups", "backup list"),
        ("list_queues -p shop", "queues"), ("list-queues", "queues"), ("list_queus", "queues"),
        ("list queues", "queues"), ("delete queue a", "queues delete"), ("clear_policy a", "policies delete"),
        ("set_topic_permissions", "topic-permissions set"), ("set_vhost_limits", "limits set"),
        ("set_operator_policy", "policies set --operator"), ("set_parameter", "rabbitmqctl set_parameter"),
        ("--versoin", "--version"), ("queues --vhots shop", "--vhost"), ("queues -p shop", "--vhost"),
        ("publish --vhots shop orders text", "--vhost"), ("dev -nodes 3", "--nodes"),
        ("serve --data_dir /a", "--data"), ("serve --heartbeat=5", "--heartbeat-s"),
        ("backup /backups --kep 3", "--keep"), ("queues delete --vhots=shop", "--vhost"),
    ],
)  # fmt: skip
def test_right_one_is_named(line: str, meant: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert suggestion(capsys, line) == meant


@pytest.mark.parametrize(
    "line",
    [
        "frobnicate", "''", "stop", "reset", "delete", "hash_password", "list_hashes", "rename_cluster_node",
        "set_vhost_tags", "remove_classic_queue_mirroring_from_policies", "queues delete a b", "backup a b",
    ],
)  # fmt: skip
def test_command_that_does_something_else_is_not_named(line: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert suggestion(capsys, line) == ""


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("queue", "there is no command 'queue': did you mean `warren queues`? (see warren --help)"),
        ("logs debug", "there is no command 'debug', only list, set, clear (see warren logs --help)"),
        ("--url http://a:secret@b queues", "--url belongs after the command that takes it (see warren --help)"),
        (
            "users add a --pasword=secret",
            "there is no option --pasword: did you mean --password? (see warren users add --help)",
        ),
        (
            "users add a --password -secret",
            "argument --password: expected one argument (see warren users add --help)",
        ),
        ("purge a 'b\nc'", "unrecognized arguments: b\\nc (see warren purge --help)"),
    ],
)  # fmt: skip
def test_whole_line(line: str, error: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert parse(capsys, line) == (2, f"warren: {error}\n")


def test_each_command_of_rabbitmqctl_leads_to_one_that_exists(capsys: pytest.CaptureFixture[str]) -> None:
    for name in (*COMMANDS, *LISTS, *filter(FOREIGN_COMMAND_MAP.get, FOREIGN_COMMAND_MAP)):
        meant = suggestion(capsys, name)
        assert meant, name
        if meant != f"rabbitmqctl {name}":
            words, dashes, option = meant.partition("--")
            with pytest.raises(SystemExit, match="0"):
                PARSER.parse_args([*words.split(), "--help"])
            assert dashes + option in capsys.readouterr().out


def test_suggestions_agree_with_the_manual(capsys: pytest.CaptureFixture[str]) -> None:
    rows = re.findall(r"(?m)^\| `([a-z]+_[a-z_]+)\b.* \| (`warren .*) \|$", MIGRATING.read_text())
    assert rows
    for name, instead in rows:
        assert f"`warren {suggestion(capsys, name)}" in instead
