"""Reads the pattern of a topic permission by the levels of a topic name.

Patterns are written for routing keys, where a dot stands both for the slash between two levels and for a dot within a
level. A *level key* keeps the two apart: it has dots between the levels, and `INNER_DOT` within one. Two rules say
where a pattern matches an inner dot:

- A variable never begins or ends at one, and the dots of its value are inner dots. But it may end at one if the pattern
  spells out all the rest of the key (`^dev[.]{client_id}[.]json$`): then no two values have a topic in common.
- A dot of the pattern does if the pattern spells out what follows (`spBv1[.]0`), or has left open what precedes
  (`.*[.]json`). Otherwise it ends a level: `^phones[.]ann[.]` is not for `phones/ann.lee`.
"""

import re
from collections.abc import Sequence
from functools import lru_cache
from typing import Final

from node.broker.metadata.accounts.permissions import allows
from node.broker.regex import syntax_tree
from node.broker.regex.automaton import CACHED_PATTERNS_MAX
from node.broker.regex.syntax_tree import Alternation, Character, Concatenation, Lookaround, Tree
from node.broker.regex.template import DEPTH_MAX, VARIABLE_PLACEHOLDERS

INNER_DOT: Final = "\0"
"""No topic has this character."""
ANY_DOT: Final = f"[.{INNER_DOT}]"
FILTER_PREFIX_SIZE_MAX: Final = 255
"""Characters at the start of a filter that decide whether it can match an allowed topic."""

_LEVEL_KEY_TRANSLATION: Final = str.maketrans("./", f"{INNER_DOT}.")
_VARIABLE: Final = r"\{(?:username|vhost|client_id)\}"
_GROUP_OR_QUANTIFIER: Final = r"\((?:\?(?:[:=!>]|<[=!]|P?<\w+>|[a-zA-Z-]*[:)]))?|[)*+?]|\{\d+,?\d*\}"
"""The tokens that group or repeat others."""
_TOKEN: Final = re.compile(
    rf"{_VARIABLE}|\[\^?\]?(?:\[:\w+:\]|\\.|[^\]])*\]|{_GROUP_OR_QUANTIFIER}|\\.|.", re.DOTALL
)
_DOT: Final = re.compile(r"\\\.|\[\\?\.\]")
_WILDCARD: Final = re.compile(r"\.|\\[dDwWsS]|\[(?!\\?.\]).*", re.DOTALL)
_LITERAL_ATOM: Final = re.compile(r"[^.|^$]|\\[\Wd]|\[(\\?.|\d-\d|\\d)\]", re.DOTALL)
"""One character, or a digit: `v1[.][0-9]` is a version."""
_LITERAL_TEXT: Final = rf"(?:[\w:@=-]|\\\W|{_DOT.pattern})*+"
_EXACT_KEY_PATTERN: Final = re.compile(rf"\^{_LITERAL_TEXT}{_VARIABLE}{_LITERAL_TEXT}\$")
_QUOTED: Final = re.compile(r"\\Q(.*?)(?:\\E|\Z)|\\.", re.DOTALL)


def level_key_of(topic: str) -> str:
    return topic.translate(_LEVEL_KEY_TRANSLATION)


def escape_inner_dots(value: str) -> str:
    """The value of a variable in a level key. One with a slash is in none."""
    return value.replace(".", INNER_DOT)


def forbid_adjacent_inner_dots(source: str) -> str:
    """Makes a part of a pattern neither begin nor end at an inner dot."""
    return f"(?:(?<!{INNER_DOT}){source}(?!{INNER_DOT}))"


@lru_cache(CACHED_PATTERNS_MAX)
def level_pattern(pattern: str) -> str:
    """The pattern for level keys. It keeps its variables."""
    tokens = _TOKEN.findall(_QUOTED.sub(_unquote, pattern))
    places = [at for at, token in enumerate(tokens) if not re.fullmatch(_GROUP_OR_QUANTIFIER, token)]
    atoms = ["^", *[tokens[at] for at in places], "$"]
    for at, before, atom, after in zip(places, atoms, atoms[1:], atoms[2:], strict=False):
        if _DOT.fullmatch(atom):
            tokens[at] = ANY_DOT if _WILDCARD.fullmatch(before) or _LITERAL_ATOM.fullmatch(after) else atom
        elif re.fullmatch(_VARIABLE, atom) and not _EXACT_KEY_PATTERN.fullmatch(pattern):
            tokens[at] = forbid_adjacent_inner_dots(atom)
        elif atom.startswith("[") and not atom.startswith("[^") and allows(atom, "."):
            tokens[at] = f"(?:{atom}|{INNER_DOT})"
    return "".join(tokens)


def _unquote(found: re.Match[str]) -> str:
    return found[0] if found[1] is None else re.sub(r"[^\w{}]", r"\\\g<0>", found[1])


def may_match_longer(tree: Tree, head: str, values: Sequence[str | None]) -> bool:
    """Whether a pattern may match a key that has more characters after `head`. It errs only towards True.

    `values` are those of the `VARIABLE_PLACEHOLDERS` in the tree.
    """
    head = head[:FILTER_PREFIX_SIZE_MAX]
    beyond = len(head) + 1  # stands for every position after the head

    def ends(part: Tree, starts: set[int], depth: int) -> set[int]:
        if part is syntax_tree.START or part is syntax_tree.LAST_LINE_END:
            return starts & {0 if part is syntax_tree.START else beyond}
        if not starts or isinstance(part, Lookaround):
            return starts
        match part:
            case Character(((code, last),)) if code == last and chr(code) in VARIABLE_PLACEHOLDERS:
                value = values[VARIABLE_PLACEHOLDERS.index(chr(code))]
                if value is None:
                    return set()
                return {
                    min(at + len(value), beyond) for at in starts if value.startswith(head[at:][: len(value)])
                }
            case Character(charset):
                return {
                    min(at + 1, beyond)
                    for at in starts
                    if at >= len(head) or any(first <= ord(head[at]) <= last for first, last in charset)
                }
            case Concatenation(items) if depth < DEPTH_MAX:
                for item in items:
                    starts = ends(item, starts, depth + 1)
                return starts
            case Alternation(options) if depth < DEPTH_MAX:
                return set[int]().union(*[ends(option, starts, depth + 1) for option in options])
        return set(range(min(starts), beyond + 1))

    return bool(ends(tree, set(range(beyond + 1)), 0))
