"""Keeps a command from creating a file or folder for a word that was meant as a subcommand: `warren backup status`."""

import argparse
import difflib
import sys
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

SIMILARITY_MIN: Final = 0.85
"""By it, "lst" is a mistyped "list", but "last" and "store" are names."""
_OFTEN_MISTYPED: Final = ("create", "delete", "help", "list", "restore", "status", "verify")
_ALSO_NAMES: Final = frozenset(
    (
        "clean", "collect", "config", "diff", "download", "export", "gen", "generate", "import", "init", "load", "log",
        "logs", "make", "now", "run", "schedule", "set", "start", "state", "stats", "take", "update", "upload",
        "version",
    )
)  # fmt: skip
"""A script may well call a folder or a user so. They are refused only if somebody types them."""
_WORDS: Final = _ALSO_NAMES.union(
    (
        *_OFTEN_MISTYPED, "?", "abort", "add", "cancel", "check", "cleanup", "clear", "del", "describe", "disable",
        "enable", "expire", "forget", "get", "history", "info", "inspect", "keygen", "ls", "pause", "print",
        "progress", "prune", "purge", "recover", "remove", "renew", "resume", "revoke", "rm", "rotate", "show", "size",
        "stop", "usage", "validate", "view", "wait", "watch",
    )
)  # fmt: skip
"""Subcommands of this and similar programs. What scripts like to call a folder, such as "daily" or "full", is none."""


class WordGuard(NamedTuple):
    """Refuses such a word as the value of one argument, unless something shows that it is meant as a name.

    Args:
        proofs: the arguments that only somebody who wants the command's effect gives.
        path_of: what the command would create. If that exists, a script has used the name before.
        remedy: how to use the word as a name, with `{}` for it.
        advice: by word, what does the thing that the user wants.
    """

    argument: str
    remedy: str = "for a file of that name, write ./{}"
    proofs: Collection[str] = ()
    path_of: Callable[[argparse.Namespace, str], Path] = lambda _, word: Path(word)
    advice: Mapping[str, str] = {}

    def add_to(self, parser: argparse.ArgumentParser) -> None:
        parser.set_defaults(word_guard=self)

    def objection(self, words: Sequence[str], options: argparse.Namespace) -> str | None:
        """`words` are the command's own, as they were typed: a `Path` has lost its `./`."""
        word = str(getattr(options, self.argument))
        meant = _command_word(word)
        if meant is None or word not in words or "--" in words:
            return None
        if any(getattr(options, proof) for proof in self.proofs):
            return None
        is_typed = sys.stdin is not None and sys.stdin.isatty() and sys.stdout.isatty()
        if not is_typed and (meant in _ALSO_NAMES or self.path_of(options, word).exists()):
            return None
        remedies = filter(None, [self.advice.get(meant), self.remedy.format(word)])
        return f"{word!r} is no command here, so nothing was done: {'; '.join(remedies)}"


def _command_word(word: str) -> str | None:
    word = word.lower()
    if word in _WORDS or not word.isalpha():
        return word if word in _WORDS else None
    swapped = [each for each in _OFTEN_MISTYPED if sorted(each) == sorted(word)]
    return next(iter(swapped or difflib.get_close_matches(word, _OFTEN_MISTYPED, 1, SIMILARITY_MIN)), None)
