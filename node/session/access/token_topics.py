"""Reads the routing key of a token's scope by the levels of a topic.

The rules are those of stored patterns: `node.broker.metadata.accounts.topic_levels`.
"""

import re
from functools import lru_cache
from typing import Final, NamedTuple
from urllib.parse import unquote_plus

from node.broker.metadata.accounts.topic_levels import (
    ANY_DOT,
    INNER_DOT,
    escape_inner_dots,
    forbid_adjacent_inner_dots,
)
from node.broker.metadata.accounts.topic_patterns import CLIENT_ID_VARIABLE

CACHED_PATTERNS_MAX: Final = 1024

_VARIABLE_OR_LITERAL: Final = re.compile(r"\{[^{}]*\}|[^{}]+")


class _Piece(NamedTuple):
    """Some characters of a level key, or a variable's. Without a text it is a dot of either kind."""

    text: str
    is_variable: bool = False

    @property
    def source(self) -> str:
        if self.is_variable:
            return forbid_adjacent_inner_dots(re.escape(self.text))
        return re.escape(self.text) or ANY_DOT


def matches_levels(template: str, client_id: str | None, level_key: str) -> bool:
    """`template` is a `TokenScope.key_template`."""
    return (
        _compile(template, client_id if CLIENT_ID_VARIABLE in template else None).fullmatch(level_key)
        is not None
    )


def may_match_longer(template: str, client_id: str | None, head: str) -> bool:
    """Whether it matches a level key that has more characters after `head`."""
    first, *rest = _parts(template, client_id)
    choices = [choice for piece in first for choice in piece.text or [f".{INNER_DOT}"]]
    is_start = all(character in choice for character, choice in zip(head, choices, strict=False))
    return is_start and (bool(rest) or len(choices) > len(head))


@lru_cache(CACHED_PATTERNS_MAX)
def _compile(template: str, client_id: str | None) -> re.Pattern[str]:
    """Each part has a fixed length, so its first occurrence will do, and nothing backtracks."""
    parts = _parts(template, client_id)
    if len(parts) == 1 and sum([piece.is_variable for piece in parts[0]]) == 1:  # it is for one key
        parts = [[_Piece(piece.text) for piece in parts[0]]]
    first, *rest = ["".join([piece.source for piece in part]) for part in parts]
    inner = "".join([f"(?>.*?{part})" for part in rest[:-1]])
    return re.compile(f"{first}{inner}.*{rest[-1]}" if rest else first, re.DOTALL)


def _parts(template: str, client_id: str | None) -> list[list[_Piece]]:
    """What stands between the stars."""
    parts: list[list[_Piece]] = []
    for part in template.split("*"):
        pieces: list[_Piece] = []
        for written in _VARIABLE_OR_LITERAL.findall(part):
            if written == CLIENT_ID_VARIABLE:
                pieces.append(
                    _Piece(written if client_id is None else escape_inner_dots(client_id), is_variable=True)
                )
            elif written.startswith("{="):
                pieces.append(_Piece(escape_inner_dots(unquote_plus(written[2:-1])), is_variable=True))
            else:
                *words, last = unquote_plus(written).split(".")
                for at, word in enumerate(words, 1):
                    is_open = bool(parts) and not (pieces or word)
                    is_spelled_out = at < len(words) or bool(last)
                    pieces += [_Piece(word)] if word else []
                    pieces.append(_Piece("" if is_open or is_spelled_out else "."))
                pieces += [_Piece(last)] if last else []
        parts.append(pieces)
    return parts
