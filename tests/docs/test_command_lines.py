"""The parser of `warren` accepts each command that the manual names, in prose, in tables and in code blocks."""

import re
import shlex
from collections.abc import Iterator

import pytest

from node.cli.main import _parser
from tests.docs.manual import Passage, all_passages, split_page

PARSER = _parser()
COMMAND = re.compile(
    r"(?:^|\$ |\$\(|[|;&] | -- |=\S* )(?:\S*/bin/)?warren ((?:'[^']*'|\"[^\"]*\"|[^'\"|;&<>)])+)"
)
"""Where a shell would start `warren`, and its arguments up to where the shell would go on with something else."""
SHORTENED = re.compile(
    r"warren: (the following arguments are required|one of the arguments .* is required"
    r"|argument \S+: expected (at least )?one argument)"
)
"""Prose may name a command or an option without its arguments."""
PLACEHOLDERS = {"N": "3", "COUNT": "3", "SECONDS": "3", "COMMAND": "status"}
"""For the arguments that cannot be any word."""
MISTAKES = ("backup status", "keygen list")
"""The manual names these as commands that are refused."""


def commands_in(passage: Passage) -> Iterator[str]:
    if passage.language is None:
        lines = re.findall(r"`([^`]+)`", passage.replace("\\|", "|"))
    elif passage.language in ("sh", "bash", "console", "text"):
        lines = [line.strip() for line in passage.replace("\\\n", "").splitlines()]
    else:
        lines = []
    for line in lines:
        yield from COMMAND.findall(line)


def objection(command: str, capsys: pytest.CaptureFixture[str], *, is_whole: bool) -> str:
    """What the parser has against these arguments; empty if it accepts them."""
    words = [PLACEHOLDERS.get(word, word) for word in shlex.split(command, comments=True) if word != "..."]
    try:
        PARSER.parse_args(words)
    except SystemExit:
        error = capsys.readouterr().err
        return "" if not is_whole and SHORTENED.match(error) else error
    return ""


@pytest.mark.parametrize("is_block", [False, True], ids=["inline", "blocks"])
def test_parser_accepts_each_command(capsys: pytest.CaptureFixture[str], is_block: bool) -> None:
    passages = [each for each in all_passages() if (each.language is not None) == is_block]
    commands = [(each.place, command) for each in passages for command in commands_in(each)]
    refused = [
        f"{place}: warren {command}: {error}"
        for place, command in commands
        if bool(error := objection(command, capsys, is_whole=is_block)) != (command in MISTAKES)
    ]
    assert len(commands) > 100
    assert not refused, "".join(refused)


@pytest.mark.parametrize(
    "text",
    [
        "Run `warren queus`.",
        "| `warren queues show --al-fields` | all |",
        "Run `kubectl exec shop-warren-0 -- warren standby promot`.",
        "Run `warren replicas five`.",
        "```sh\necho secret | /opt/warren/bin/warren users add\n```",
        "```console\n$ warren purge a \\\n  --forse\n```",
    ],
)
def test_a_wrong_command_is_found(capsys: pytest.CaptureFixture[str], text: str) -> None:
    (passage,) = split_page("page.md", text)
    (command,) = commands_in(passage)
    assert objection(command, capsys, is_whole=passage.language is not None)
