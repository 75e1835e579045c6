"""A new command fails here until it takes part in the test of the hardened set-up."""

import argparse
from collections.abc import Iterator

from node.cli.main import _parser
from tests.cli.hardened_commands import NOT_RUN, steps


def commands_of(parser: argparse.ArgumentParser, words: tuple[str, ...] = ()) -> Iterator[str]:
    """Those without commands below them."""
    groups = [action for action in parser._actions if isinstance(action, argparse._SubParsersAction)]
    if not groups:
        yield " ".join(words)
    for group in groups:
        for word, below in group.choices.items():
            yield from commands_of(below, (*words, word))


def test_every_command_runs_against_the_hardened_cluster() -> None:
    lines = [f"{step.line} " for step in steps(is_in_pod=True)]
    absent = {
        each for each in commands_of(_parser()) if not any(line.startswith(f"{each} ") for line in lines)
    }
    assert absent == NOT_RUN.keys(), "give each command a line in tests/cli/hardened_commands.py"
