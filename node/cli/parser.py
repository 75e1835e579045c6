"""The parser of `warren` and of each subcommand: an error is one line, and names what a mistyped word may mean.

A script's unset variable or a second option must not change what a command acts on. So the parser refuses an empty
value and a repeated option, unless the argument is marked by `allow_empty` or `allow_override`.
"""

import argparse
import re
import sys
from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Any, NoReturn

from node.cli.arguments import Commands, may_be_empty, may_be_overridden
from node.cli.output import printable, without_passwords
from node.cli.suggestions import CommandTree, closest, suggest_commands, suggest_option

_OPTION = re.compile(r"(--?[^\W\d][\w.-]*)(=.*)?", re.DOTALL)


class _UsageError(Exception):
    """The command line is wrong; the text is the one line that the user sees."""


class Parser(argparse.ArgumentParser):
    """An error is explained by the parser of the last subcommand that was understood."""

    _command_line: Sequence[str] = ()
    _parent: Parser | None = None
    _given: set[str]
    """The options of the line so far, which the parsers of all its words share."""

    def parse_args(self, args: Any = None, namespace: Any = None) -> Any:
        try:
            return super().parse_args(sys.argv[1:] if args is None else args, namespace)
        except _UsageError as error:
            self.exit(2, f"warren: {printable(str(error))}\n")

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> Any:
        """A command may supply a subcommand that the user has left out, which argparse cannot do."""
        self._given = set() if self._parent is None else self._parent._given
        for command in self._commands().values():
            command._parent = self
        imply_command = self.get_default("imply_command")
        self._command_line = imply_command(args) if imply_command else args
        try:
            namespace, surplus = super().parse_known_args(self._command_line, namespace)
        except _UsageError:
            # A mistyped subcommand was taken for the first argument of the implied one.
            if self._command_line != args and args and args[0].isalpha():
                if closest(args[0], self._command_tree()):
                    self._refuse_command(args)
                if advice := self.get_default("word_guard").advice.get(args[0]):
                    self._refuse(f"there is no command {args[0]!r}: {advice}")
            raise
        if surplus:
            self.error(f"unrecognized arguments: {' '.join(map(without_passwords, surplus))}")
        guard = self.get_default("word_guard")
        is_named = imply_command and self._command_line == args  # then its argument cannot be meant as one
        if guard and not is_named and (objection := guard.objection(args, namespace)):
            self._refuse(objection)
        return namespace, surplus

    def error(self, message: str) -> NoReturn:
        self._check_options(self._command_line)
        self._refuse(message)

    def _get_values(self, action: argparse.Action, words: list[str]) -> Any:
        if isinstance(action, argparse._SubParsersAction):
            return super()._get_values(action, words)
        name = action.option_strings[0] if action.option_strings else str(action.metavar or action.dest)
        if "" in words and not may_be_empty(action):
            self._refuse(f"{name} is empty, so nothing was done: give it a value")
        if action.option_strings and isinstance(action, argparse._StoreAction):
            if name in self._given and not may_be_overridden(action):
                self._refuse(f"{name} is given twice, so nothing was done: it takes one value")
            self._given.add(name)
        return super()._get_values(action, words)

    def _check_value(self, action: argparse.Action, value: Any) -> None:
        if isinstance(action, argparse._SubParsersAction) and value not in action.choices:
            at = self._command_line.index(value)
            self._check_options(self._command_line[:at])
            self._refuse_command(self._command_line[at:])
        super()._check_value(action, value)

    def _check_options(self, words: Sequence[str]) -> None:
        """An unknown option explains any other error, because its value was taken for an argument or a command."""
        commands = self._commands()
        for before, word in pairwise(["", *words]):
            if (action := self._option_string_actions.get(before)) and action.nargs != 0:
                continue  # its value, which may be a password
            if word == "--" or word in commands:
                return
            if (match := _OPTION.fullmatch(word)) and (option := match[1]) not in self._option_string_actions:
                self._refuse_option(option)

    def _refuse_option(self, option: str) -> NoReturn:
        if self._subcommand_has_option(option):
            self._refuse(f"{option} belongs after the command that takes it")
        meant = suggest_option(option, self._option_string_actions)
        self._refuse(f"there is no option {option}", [meant] if meant else [])

    def _refuse_command(self, words: Sequence[str]) -> NoReturn:
        tree = self._command_tree()
        meant = suggest_commands(words, tree, is_root=" " not in self.prog)
        known = f", only {', '.join(tree)}" if not meant and " " in self.prog else ""
        self._refuse(f"there is no command {words[0]!r}{known}", [f"`{self.prog} {each}`" for each in meant])

    def _refuse(self, message: str, meant: Sequence[str] = ()) -> NoReturn:
        question = f": did you mean {' or '.join(meant)}?" if meant else ""
        raise _UsageError(f"{message}{question} (see {self.prog} --help)")

    def _commands(self) -> dict[str, Parser]:
        groups = [each.choices for each in self._actions if isinstance(each, argparse._SubParsersAction)]
        return groups[0] if groups else {}

    def _command_tree(self) -> CommandTree:
        return {word: command._command_tree() for word, command in self._commands().items()}

    def _subcommand_has_option(self, option: str) -> bool:
        below = self._commands().values()
        return any(
            option in each._option_string_actions or each._subcommand_has_option(option) for each in below
        )


def group_commands(
    parser: argparse.ArgumentParser, commands: Commands, sections: Mapping[str, Sequence[str]]
) -> None:
    """Have the help list the commands under these titles. argparse has no public way to do that."""
    lines = {line.dest: line for line in commands._choices_actions}
    parser._positionals._group_actions.remove(commands)
    for title, words in sections.items():
        parser.add_argument_group(title)._group_actions += [lines[word] for word in words if word in lines]
