"""A flag for each setting of a node, and their help: a few are explained at once, and the others on request."""

import argparse
import re
import shutil
import sys
import textwrap
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import Any, NoReturn

from node.cli.arguments import allow_empty, allow_override
from node.config.sections import settings_by_section
from node.config.settings import SECRETS, Config, setting_names

_HELP_OPTION = "--help-settings"
_INDENT = "  "

_Sections = dict[str, dict[str, str]]
"""Title -> name of a setting -> its help."""


def add_settings(parser: argparse.ArgumentParser, *, shown: Collection[str] = ()) -> None:
    """The help explains the settings in `shown`, and names all others. Without any, it only says where they are."""
    parser.add_argument("--config", type=Path, metavar="FILE", help="TOML file with settings")
    parser.add_argument(
        _HELP_OPTION, action=_ExplainSettings, nargs="?", metavar="WORD", default=argparse.SUPPRESS,
        help="explain the settings that have this word in their name, topic or meaning (default: all)",
    )  # fmt: skip
    sections = _sections()
    common = parser.add_argument_group("common settings")
    for texts in sections.values():
        for name, text in texts.items():
            text_shown = text.replace("%", "%%") if name in shown else argparse.SUPPRESS
            flag = common.add_argument(_flag(name), dest=f"setting_{name}", metavar="VALUE", help=text_shown)
            # Settings come in layers, of which the last counts, and the empty text switches many of them off.
            allow_override(allow_empty(flag))
    if shown:
        parser.formatter_class = _VerbatimEpilog
        parser.epilog = "\n".join(_index(sections, without=shown))


def given_flags(options: argparse.Namespace) -> dict[str, str]:
    """The values on the command line, by the names of their settings."""
    values = {name: getattr(options, f"setting_{name}") for name in setting_names()}
    return {name: value for name, value in values.items() if value is not None}


def _sections() -> _Sections:
    sections: _Sections = {}
    for title, names in settings_by_section().items():
        texts = sections[title] = {}
        for name in names:
            field = Config.model_fields[name]
            default = f" (default: {field.default})" if field.default not in ((), "", None) else ""
            texts[name] = f"{field.description}{default}"
            if name in SECRETS:
                texts[f"{name}_file"] = f"file that holds {name}"
    return sections


def _flag(name: str) -> str:
    return f"--{name.replace('_', '-')}"


def _index(sections: _Sections, *, without: Collection[str]) -> Iterator[str]:
    yield f"other settings (`{_HELP_OPTION} tls` explains those about TLS):"
    for title, texts in sections.items():
        flags = " ".join(_flag(name) for name in texts if name not in without)
        yield _wrap(f"{title}: {flags}", first=_INDENT, rest=2 * _INDENT)


def _wrap(text: str, *, first: str, rest: str) -> str:
    width = max(40, shutil.get_terminal_size().columns - 2)
    return textwrap.fill(
        text,
        width,
        initial_indent=first,
        subsequent_indent=rest,
        break_on_hyphens=False,
        break_long_words=False,
    )


class _VerbatimEpilog(argparse.HelpFormatter):
    """Wraps the description as usual, but keeps the lines of a text that has several."""

    def _fill_text(self, text: str, width: int, indent: str) -> str:
        return text if "\n" in text else super()._fill_text(text, width, indent)


class _ExplainSettings(argparse.Action):
    def __call__(
        self, parser: argparse.ArgumentParser, _options: object, word: Any, _option: str | None = None
    ) -> NoReturn:
        word = word if isinstance(word, str) and word != argparse.SUPPRESS else ""
        parts = [
            "\n".join([f"{title}:", *lines])
            for title, texts in _sections().items()
            if (lines := [*_explain(title, texts, _normalize(word))])
        ]
        if not parts:
            raise argparse.ArgumentError(self, f"no setting has the word {word!r}")
        parser._print_message("\n\n".join(parts) + "\n", sys.stdout)
        parser.exit()


def _explain(title: str, texts: Mapping[str, str], word: str) -> Iterator[str]:
    for name, text in texts.items():
        if word in _normalize(f"{title} {name} {text}"):
            yield f"{_INDENT}{_flag(name)} VALUE"
            yield _wrap(text, first=3 * _INDENT, rest=3 * _INDENT)


def _normalize(text: str) -> str:
    """A flag, a variable and a line of the file spell one setting in three ways."""
    return re.sub(r"[-_ ]+", " ", text.lower().removeprefix("warren_")).strip()
