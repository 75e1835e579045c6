"""Walks the commands of `warren`."""

import argparse
from collections.abc import Iterator

from node.cli import main

ROOT = main._parser()


def commands(parser: argparse.ArgumentParser = ROOT) -> Iterator[argparse.ArgumentParser]:
    yield parser
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for command in action.choices.values():
                yield from commands(command)
