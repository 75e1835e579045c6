"""Reads Erlang terms, in which `enabled_plugins`, `advanced.config`, flags for Erlang and LDAP queries are written.

Atoms, numbers, strings and binaries all become text, of three types. Tuples stay tuples, and maps are lists of pairs.
"""

import re
from collections import deque

type Term = "str | tuple[Term, ...] | list[Term]"

DEPTH_MAX = 32
_TOKEN_PATTERN = re.compile(
    r"""\s+|%.*|("(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|<<|>>|\#\{|=>|\d+\#\w+|\$\\?.|-?\w[\w@]*(?:\.\d+(?:[eE][-+]?\d+)?)?|\S)"""
)
_CLOSING_BRACKETS = {"[": "]", "{": "}", "#{": "}"}
_ESCAPE = re.compile(r"\\([0-7]{1,3}|x[0-9A-Fa-f]{2}|.)", re.DOTALL)
_CHAR_BY_ESCAPE = dict(zip("bdefnrstv", "\b\x7f\x1b\f\n\r \t\v", strict=True))


class Atom(str):
    """Also a number."""

    __slots__ = ()


class Binary(str):
    __slots__ = ()


def parse_term(text: str) -> Term:
    """Read one term, with or without the full stop behind it. Raises ValueError with the reason."""
    words = deque(word for word in _TOKEN_PATTERN.findall(text) if word)
    try:
        term = _read_term(words, 0)
    except IndexError:
        raise ValueError("it ends too early") from None
    if list(words) not in ([], ["."]):
        raise ValueError("something follows its end")
    return term


def format_term(term: Term) -> str:
    """Write it on one line, so that `parse_term` reads it again."""
    if not isinstance(term, str):
        items = ", ".join(map(format_term, term))
        return f"{{{items}}}" if isinstance(term, tuple) else f"[{items}]"
    text = re.sub(r"""[\\"'\x00-\x1f]""", _escape, term)
    if isinstance(term, Atom):
        return text if re.fullmatch(r"\w+", text) else f"'{text}'"
    return f'<<"{text}">>' if isinstance(term, Binary) else f'"{text}"'


def _read_term(words: deque[str], depth: int) -> Term:
    if depth > DEPTH_MAX:
        raise ValueError(f"it is nested deeper than {DEPTH_MAX} levels")
    word = words.popleft()
    if word in _CLOSING_BRACKETS:
        items = _read_items(words, _CLOSING_BRACKETS[word], depth + 1)
        return tuple(items) if word == "{" else items
    if word == "<<":
        parts = list(iter(words.popleft, ">>"))  # such as "text"/utf8
        return Binary(_unquoted(parts[0]) if parts else "")
    if len(word) == 1 and not word.isalnum():
        raise ValueError(f"{word!r} stands where a value is expected")
    if word[0].isdigit():
        return Atom(word.replace("_", ""))  # such as 1_800_000
    return _unquoted(word) if word[0] == '"' else Atom(_unquoted(word))


def _read_items(words: deque[str], closing: str, depth: int) -> list[Term]:
    items: list[Term] = []
    while words[0] != closing:
        if items and words.popleft() != ",":
            raise ValueError(f"a comma or {closing!r} is missing")
        item = _read_term(words, depth)
        if words[0] == "=>":
            words.popleft()
            item = (item, _read_term(words, depth))
        items.append(item)
    words.popleft()
    return items


def _unquoted(word: str) -> str:
    return _ESCAPE.sub(_unescape, word[1:-1]) if word[0] in "\"'" else word


def _unescape(escape: re.Match[str]) -> str:
    code = escape[1]
    if code[0] in "01234567":
        return chr(int(code, 8))
    return chr(int(code[1:], 16)) if len(code) > 1 else _CHAR_BY_ESCAPE.get(code, code)


def _escape(special: re.Match[str]) -> str:
    return f"\\{special[0]}" if special[0].isprintable() else f"\\{ord(special[0]):03o}"
