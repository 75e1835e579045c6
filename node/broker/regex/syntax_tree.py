"""The syntax tree of a pattern. Anchors and word boundaries need no nodes of their own: they are lookarounds."""

from dataclasses import dataclass, replace
from typing import Final

from node.broker.regex.charsets import ANY, ESCAPE_CLASSES, NEWLINE, Charset, complement, single

TOO_COMPLEX_MESSAGE: Final = (
    "it is too complex: use fewer alternatives and counted repetitions, or anchor it with ^"
)


class PatternError(Exception):
    """An invalid or too complex pattern. The message gives the cause."""


@dataclass(slots=True, frozen=True)
class Character:
    charset: Charset


@dataclass(slots=True, frozen=True)
class Concatenation:
    items: tuple[Tree, ...]


@dataclass(slots=True, frozen=True)
class Alternation:
    """Earlier options are preferred."""

    options: tuple[Tree, ...]


@dataclass(slots=True, frozen=True)
class Repeat:
    """Args: max_count: None for no bound; is_lazy: prefers fewer repetitions."""

    body: Tree
    min_count: int
    max_count: int | None
    is_lazy: bool = False


@dataclass(slots=True, frozen=True)
class Atomic:
    """Only the preferred match of the body counts, whatever follows."""

    body: Tree


@dataclass(slots=True, frozen=True)
class Lookaround:
    """A zero-width assertion that the body matches from here on, or (`is_behind`) up to here."""

    body: Tree
    is_behind: bool = False
    is_negated: bool = False


type Tree = Character | Concatenation | Alternation | Repeat | Atomic | Lookaround


def hashable_key(tree: Tree) -> tuple[object, ...]:
    """A key that is equal for equal trees. Unlike a deep tree, it hashes and compares without recursion."""
    key: list[object] = []
    work: list[object] = [tree]
    while work:
        match item := work.pop():
            case Concatenation(children) | Alternation(children):
                key.append((type(item), len(children)))
                work += children
            case Repeat() | Atomic() | Lookaround():
                key.append(replace(item, body=EMPTY))
                work.append(item.body)
            case _:
                key.append(item)
    return tuple(key)


EMPTY: Final = Concatenation(())
START: Final = Lookaround(Character(ANY), is_behind=True, is_negated=True)
END: Final = Lookaround(Character(ANY), is_negated=True)
LAST_LINE_END: Final = Lookaround(Concatenation((Repeat(Character(NEWLINE), 0, 1), END)))
"""The end of the name, or the place before a newline that is its last character."""
LINE_START: Final = Alternation(
    (START, Concatenation((Lookaround(Character(NEWLINE), is_behind=True), Lookaround(Character(ANY)))))
)
LINE_END: Final = Lookaround(Character(complement(NEWLINE)), is_negated=True)
LINE_BREAK: Final = Atomic(
    Alternation(
        (Concatenation((Character(single(ord("\r"))), Character(NEWLINE))), Character(ESCAPE_CLASSES["v"]))
    )
)

_WORD: Final = Character(ESCAPE_CLASSES["w"])
WORD_START: Final = Concatenation((Lookaround(_WORD, is_behind=True, is_negated=True), Lookaround(_WORD)))
WORD_END: Final = Concatenation((Lookaround(_WORD, is_behind=True), Lookaround(_WORD, is_negated=True)))
WORD_BOUNDARY: Final = Alternation((WORD_START, WORD_END))
