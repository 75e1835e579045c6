"""Reads Erlang terms, in which `enabled_plugins`, `advanced.config` and flags for Erlang are written.

Atoms, numbers, strings and binaries all become text. Tuples stay tuples, and maps become lists of pairs.
"""

import re
from collections import deque
from typing import TypeAlias

Term: TypeAlias = "str | tuple[Term, ...] | list[Term]"

DEPTH_MAX = 32
_WORD = re.compile(
    r"""\s+|%.*|("(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|<<|>>|\#\{|=>|\d+\#\w+|\$\\?.|-?\w[\w@]*(?:\.\d+(?:[eE][-+]?\d+)?)?|\S)"""
)
_CLOSING = {"[": "]", "{": "}", "#{": "}"}


def parse_term(text: str) -> Term:
    """Read one term, with or without the full stop behind it. Raises ValueError with the reason."""
    words = deque(word for word in _WORD.findall(text) if word)
    try:
        term = _term(words, 0)
    except IndexError:
        raise ValueError("it ends too early") from None
    if list(words) not in ([], ["."]):
        raise ValueError("something follows its end")
    return term


def _term(words: deque[str], depth: int) -> Term:
    if depth > DEPTH_MAX:
        raise ValueError(f"it is nested deeper than {DEPTH_MAX} levels")
    word = words.popleft()
    if word in _CLOSING:
        items = _items(words, _CLOSING[word], depth + 1)
        return tuple(items) if word == "{" else items
    if word == "<<":
        parts = list(iter(words.popleft, ">>"))  # such as "text"/utf8
        return _unquoted(parts[0]) if parts else ""
    if len(word) == 1 and not word.isalnum():
        raise ValueError(f"{word!r} stands where a value is expected")
    return _unquoted(word)


def _items(words: deque[str], closing: str, depth: int) -> list[Term]:
    items: list[Term] = []
    while words[0] != closing:
        if items and words.popleft() != ",":
            raise ValueError(f"a comma or {closing!r} is missing")
        item = _term(words, depth)
        if words[0] == "=>":
            words.popleft()
            item = (item, _term(words, depth))
        items.append(item)
    words.popleft()
    return items


def _unquoted(word: str) -> str:
    return re.sub(r"\\(.)", r"\1", word[1:-1]) if word[0] in "\"'" else word
