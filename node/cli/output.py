"""What the commands print: tables for people, JSON for scripts.

Names come from clients, so their control characters are escaped.
"""

import json
import re
import shutil
import sys
import textwrap
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

lazy from node.cli.table_layout import EMPTY, align, display_width, fit
lazy from node.cli.times import spell_times

Item = Mapping[str, Any]
"""An entity as the API returns it."""


def print_line(text: str) -> None:
    print(printable(text), flush=True)


def print_paragraph(text: str, indent: int = 2) -> None:
    """For the prose beside a list. A pipe gets it in one line."""
    print(wrap(text, indent) if is_terminal() else printable(text), flush=True)


def print_note(text: str) -> None:
    """Print to stderr, so that a pipe does not get it."""
    print(f"warren: {printable(text)}", file=sys.stderr, flush=True)


def print_warnings(texts: Iterable[str]) -> None:
    for text in texts:
        print_note(f"warning: {text}")


def show_json(value: object) -> None:
    print(json.dumps(value, indent=2), flush=True)


def show_list(items: Sequence[Item], columns: Mapping[str, str], *, of: str) -> None:
    """Print a table, or "no `of`" if it is empty.

    `columns` maps header to field; a dot leads into a field, as in `message_stats.publish`.
    """
    rows = [
        [_format_field(field, get_dotted_field(item, field)) for field in columns.values()] for item in items
    ]
    print(table(list(columns), rows) if rows else f"no {of}", flush=True)


def show_item(item: Item) -> None:
    """Print the fields of one entity that are set, one a line, by the names that `--columns` takes."""
    rows = [
        [name, _format_field(name, value)] for name, value in _flatten(item) if format_cell(value) != EMPTY
    ]
    print(table(["FIELD", "VALUE"], rows), flush=True)


def _format_field(field: str, value: object) -> str:
    return format_cell(spell_times(field, value) if is_terminal() else value)


def _flatten(item: Item, prefix: str = "") -> Iterator[tuple[str, object]]:
    for name, value in sorted(item.items()):
        if isinstance(value, Mapping):
            yield from _flatten(value, f"{prefix}{name}.")
        else:
            yield f"{prefix}{name}", value


def get_dotted_field(item: Item, field: str) -> object:
    """The value of a dotted field; None if it is missing."""
    value: object = item
    for name in field.split("."):
        value = value.get(name) if isinstance(value, Mapping) else None
    return value


def format_cell(value: object) -> str:
    """Write a value for a person, in one line."""
    if value is None or value in ("", [], {}):
        return EMPTY
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, float):
        return f"{value:.1f}"
    if isinstance(value, Mapping):
        return ", ".join(f"{name}={format_cell(part)}" for name, part in value.items())
    if isinstance(value, list):
        return ", ".join(map(format_cell, value))
    return str(value)


def format_count(number: int, noun: str, spec: str = ",") -> str:
    """Such as "1 message" and "2,000 messages". `spec` formats the number."""
    return f"{number:{spec}} {noun}{'s' * (number != 1)}"


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """At a terminal it fits the width. A pipe gets one line for each row."""
    lines = [[printable(text) for text in line] for line in [header, *rows]]
    return "\n".join(fit(lines[0], lines[1:], terminal_columns()) if is_terminal() else align(lines))


def is_terminal() -> bool:
    """Whether a person reads the output, and no script."""
    return sys.stdout is not None and sys.stdout.isatty()


def terminal_columns() -> int:
    return shutil.get_terminal_size().columns


def wrap(text: str, indent: int = 2) -> str:
    """Break a paragraph for the terminal. A command in backticks stays in one line, so that it can be copied."""
    glued = re.sub("`[^`]*`", lambda command: command[0].replace(" ", "\0"), printable(text))
    columns = max(terminal_columns(), 2 * indent)
    lines = textwrap.fill(
        glued, columns, subsequent_indent=" " * indent, break_long_words=False, break_on_hyphens=False
    )
    return lines.replace("\0", " ")


def shorten(text: str, columns: int) -> str:
    """Leave out the middle of a name that is too wide: similar names differ at their ends."""
    text = printable(text)
    if display_width(text) <= columns:
        return text
    kept = (columns - 3) // (2 if text.isascii() else 4)
    return f"{text[:kept]}...{text[-kept:]}"


def printable(text: str) -> str:
    """Escape control characters as `repr` does."""
    if text.isprintable():
        return text
    return "".join(each if each.isprintable() else repr(each)[1:-1] for each in text)


def without_passwords(text: str) -> str:
    """For an echo of what the user has typed, which may have URIs, also malformed ones, or a private key."""
    text = re.sub(r"(?i)(AGE-SECRET-KEY-)[\w-]+", r"\1***", text)
    text = re.sub(r"(?s)(PRIVATE KEY-----).+", r"\1***", text)
    text = re.sub(r'(://[^:"\s]*:)(?:[^"\\]|\\.)*@', r"\1***@", text.replace("\\/", "/"))
    return re.sub(r'([?&]password=)[^&"]*', r"\1***", text)
