"""Finds the commands of `warren` in what Warren prints, and in the strings of its source."""

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).parents[2]
BLANK = "{}"
"""Stands for what a format or a builder fills in."""
PLACEHOLDER = re.compile(r"(?<![\w-])[A-Z]{2,}\b")
BUILDERS = {"warren_command": 0, "_example_command": 1}
"""The functions that write a command, each with the place of the argument that has its first words."""

_PROGRAMS = {"{warren_invocation()}": "warren", "{self.prog}": "warren {}", "{parser.prog}": "warren {}"}
"""What a format can have in place of the word `warren`."""
_WORD = r"""(?:[\w@%+=:/{}-]|[.,](?=[^\s\\])|'[^']*'|"'")+"""
_COMMAND = re.compile(
    r"""`warren (?P<quoted>(?:'[^']*'|"'"|[^`])+)`"""
    rf"|(?<![\w/.`-])warren (?P<bare>(?=[a-z{{-]){_WORD}(?: (?!and\b){_WORD})*)"
)


class Advice(NamedTuple):
    """One command in one string of the source. `command` lacks the word `warren`."""

    file: str
    command: str
    text: str

    @property
    def row(self) -> str:
        """Its name in tests/management/advice_table.py."""
        return f"{self.file}: {self.command}"

    def is_source_of(self, printed: str, command: str) -> bool:
        """Whether a command in an output can have come from this string."""
        if not fits(self.command, command):
            return False
        rest = " ".join(printed.split())
        for part in _fixed_parts(self.text):  # a pattern with many blanks would take seconds on a long output
            if part not in rest:
                return False
            rest = rest[rest.index(part) + len(part) :]
        return True


def fits(template: str, command: str) -> bool:
    """Whether a command is one of the source, with its blanks and placeholders filled, and perhaps more words."""
    return re.match(rf"{_as_pattern(PLACEHOLDER.sub(BLANK, template))}( |$)", command) is not None


def commands_in(text: str) -> list[str]:
    """Each without the word `warren`, and still quoted for a shell."""
    return [match["quoted"] or match["bare"] for match in _COMMAND.finditer(text)]


@cache
def advice_in_source() -> list[Advice]:
    files = sorted(file for package in ("node", "cluster") for file in (ROOT / package).rglob("*.py"))
    sources = {str(file.relative_to(ROOT)): file.read_text() for file in files}
    return [
        each
        for file, code in sources.items()
        if re.search(r"warren|\.prog", code)
        for each in advice_in(file, code)
    ]


def advice_in(file: str, code: str) -> Iterator[Advice]:
    """Docstrings and comments are not printed."""
    pending: list[ast.AST] = [ast.parse(code)]
    while pending:
        node = pending.pop()
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
            continue
        children = list(ast.iter_child_nodes(node))
        if isinstance(node, ast.Call) and (command := _built_command(node)):
            yield Advice(file, command, "")
        elif text := _text_of(node):
            yield from (Advice(file, command, text) for command in commands_in(text))
            children = [each for each in children if isinstance(each, ast.FormattedValue)]
        pending += reversed(children)


def _built_command(call: ast.Call) -> str | None:
    function, arguments = ast.unparse(call.func), call.args
    if function == "partial" and arguments:
        function, arguments = ast.unparse(arguments[0]), arguments[1:]
    if function not in BUILDERS:
        return None
    words = _text_of(arguments[BUILDERS[function]]) or BLANK
    return f"{words} {BLANK}" if function == "warren_command" else words


def _text_of(node: ast.AST) -> str | None:
    if isinstance(node, ast.Constant):
        return re.sub(r"%[srd]|\{\w+\}", BLANK, node.value) if isinstance(node.value, str) else None
    if isinstance(node, ast.JoinedStr):
        return "".join([_text_of(each) or _PROGRAMS.get(ast.unparse(each), BLANK) for each in node.values])
    return None


def _as_pattern(template: str) -> str:
    return ".*".join(map(re.escape, _fixed_parts(template)))


def _fixed_parts(template: str) -> list[str]:
    return re.split(rf" ?{re.escape(BLANK)}", " ".join(template.split()))
