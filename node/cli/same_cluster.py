"""Gives a suggested command the --url or --context of the one that suggests it, so a paste reaches that cluster."""

import re
import shlex
from typing import Final, NamedTuple
from urllib.parse import quote

from node.cli.contexts import Context
from node.cli.http_client import Target

PASSWORD_PLACEHOLDER: Final = "PASSWORD"  # noqa: S105
_WORD: Final = r"""(?:[\w@%+=:,./-]|'[^']*'|"'")+|&&"""
"""As `shlex.quote` writes one, or what joins two commands."""
_FINAL_COMMANDS: Final = re.compile(rf"(?<=: )warren(?: (?:{_WORD}))+\Z")


class SameCluster(NamedTuple):
    """`options` are quoted for a shell. Empty: none was given, or WARREN_URL has chosen the cluster."""

    options: str = ""

    @classmethod
    def of(cls, url: str | Context | None) -> SameCluster:
        """It names the current context too, because another shell can change that."""
        if isinstance(url, Context):
            return cls(f"--context {url.name}")
        if not url:
            return cls()
        target = Target.parse(url, "--url")
        shown = target.url
        if target.user is not None and (target.user, target.password) != ("guest", "guest"):
            shown = shown.replace("://", f"://{quote(target.user, safe='')}:{PASSWORD_PLACEHOLDER}@", 1)
        return cls(f"--url {shlex.quote(shown)}")

    def command(self, line: str) -> str:
        """For one command, or several that && joins. Behind `--`, an option would be taken for a name."""
        if not self.options:
            return line
        words, has_options = list[str](), False
        for word in [*re.findall(rf"(?:{_WORD}|\S)+", line), "&&"]:
            if word in ("--", "&&"):
                words += [] if has_options else [self.options]
                has_options = word == "--"
            words.append(word)
        return " ".join(words[:-1])

    def sentence(self, text: str) -> str:
        """For a text that may end with a colon and commands, as a node's warning does."""
        return _FINAL_COMMANDS.sub(lambda found: self.command(found[0]), text)
