"""Each command that a string of the product names takes part in the tests of advice, unless it only reads."""

import ast
import shlex
from collections import Counter

import pytest

from node.cli import main
from node.command_line import warren_command
from tests.management.advice_table import NO_ADVICE, only_reads
from tests.management.advice_texts import ROOT, advice_in, advice_in_source, commands_in


def followed_rows() -> list[str]:
    modules = [ast.parse(file.read_text()) for file in (ROOT / "integration/advice").glob("test_*.py")]
    calls = [node for module in modules for node in ast.walk(module) if isinstance(node, ast.Call)]
    return [
        ast.literal_eval(row) for call in calls if ast.unparse(call.func) == "follows" for row in call.args
    ]


def test_each_text_with_a_command_has_its_row() -> None:
    found = Counter(each.row for each in advice_in_source() if not only_reads(each.command))
    listed = Counter([*followed_rows(), *NO_ADVICE])
    assert list(found - listed) == [], "give these a row: tests/management/advice_table.py says where"
    assert list(listed - found) == [], "the product no longer has these, so delete their rows"


@pytest.mark.parametrize(
    ("code", "commands"),
    [
        ('fail("see warren users and warren vhosts, or not")', ["users", "vhosts"]),
        ('fail(f"run `warren drain {name}` " "or `warren nodes`")', ["drain {}", "nodes"]),
        ('log("run `warren undrain %s`", name)', ["undrain {}"]),
        ("""say(f"run {warren_command('replay --drop', name)}")""", ["replay --drop {}"]),
        ('partial(warren_command, "purge")', ["purge {}"]),
        ('"""A docstring on `warren status`."""\nopen("/etc/warren and so")', []),
    ],
)
def test_commands_are_found_however_they_are_written(code: str, commands: list[str]) -> None:
    assert [each.command for each in advice_in("file", code)] == commands


@pytest.mark.parametrize("name", ["orders", "-x", "--", "it's `$(odd)` *", "a && b", "é"])
@pytest.mark.parametrize("vhost", ["/", "-shop's", "a=b"])
def test_names_reach_the_command_as_they_are(name: str, vhost: str) -> None:
    values = {"x-dead-letter-routing-key": "404", "x-max-length": 5, "x-dead-letter-exchange": ""}
    (line,) = commands_in(f"run `{warren_command('queues change', name, vhost=vhost, values=values)}` now")
    words = shlex.split(line)
    options = main._parser(words).parse_args(words)
    assert (options.queue, options.vhost or "/", dict(options.arguments)) == (name, vhost, values)


@pytest.mark.parametrize(("name", "value"), [("\x1b[2J", 1), ("orders", b"bytes"), ("orders", float("nan"))])
def test_what_cannot_be_typed_is_no_command(name: str, value: object) -> None:
    assert warren_command("queues change", name, values={"key": value}) == ""
