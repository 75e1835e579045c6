"""The syntax tree of a pattern. Anchors and word boundaries need no nodes of their own: they are lookarounds."""

from dataclasses import dataclass, replace
from typing import Final, TypeAlias

from node.broker.regex.charsets import ANY, ESCAPED, NEWLINE, Charset, complement, single

TOO_COMPLEX: Final = "it is too complex: use fewer alternatives and counted repetitions, or anchor it with ^"


class PatternError(Exception):
    """The text says what is wrong."""


@dataclass(slots=True, frozen=True)
class Character:
    """One character out of a set."""

    charset: Charset


@dataclass(slots=True, frozen=True)
class Series:
    """One after the other."""

    items: tuple["Tree", ...]


@dataclass(slots=True, frozen=True)
class Choice:
    """One of them; the first one is preferred."""

    options: tuple["Tree", ...]


@dataclass(slots=True, frozen=True)
class Repeat:
    """Args: most: None: any number of times; is_lazy: it prefers fewer."""

    body: "Tree"
    least: int
    most: int | None
    is_lazy: bool = False


@dataclass(slots=True, frozen=True)
class Atomic:
    """Only the preferred match of the body counts, whatever follows."""

    body: "Tree"


@dataclass(slots=True, frozen=True)
class Lookaround:
    """Matches no character, if the body matches from here on, or (`is_behind`) up to here."""

    body: "Tree"
    is_behind: bool = False
    is_negated: bool = False


Tree: TypeAlias = Character | Series | Choice | Repeat | Atomic | Lookaround


def flatten(tree: Tree) -> tuple[object, ...]:
    """A key that is equal for equal trees. Unlike a deep tree, it hashes and compares without recursion."""
    key: list[object] = []
    work: list[object] = [tree]
    while work:
        match item := work.pop():
            case Series(children) | Choice(children):
                key.append((type(item), len(children)))
                work += children
            case Repeat() | Atomic() | Lookaround():
                key.append(replace(item, body=EMPTY))
                work.append(item.body)
            case _:
                key.append(item)
    return tuple(key)


EMPTY: Final = Series(())
START: Final = Lookaround(Character(ANY), is_behind=True, is_negated=True)
END: Final = Lookaround(Character(ANY), is_negated=True)
LAST_LINE_END: Final = Lookaround(Series((Repeat(Character(NEWLINE), 0, 1), END)))
"""The end of the name, or the place before a newline that is its last character."""
LINE_START: Final = Choice(
    (START, Series((Lookaround(Character(NEWLINE), is_behind=True), Lookaround(Character(ANY)))))
)
LINE_END: Final = Lookaround(Character(complement(NEWLINE)), is_negated=True)
LINE_BREAK: Final = Atomic(
    Choice((Series((Character(single(ord("\r"))), Character(NEWLINE))), Character(ESCAPED["v"])))
)

_WORD: Final = Character(ESCAPED["w"])
WORD_START: Final = Series((Lookaround(_WORD, is_behind=True, is_negated=True), Lookaround(_WORD)))
WORD_END: Final = Series((Lookaround(_WORD, is_behind=True), Lookaround(_WORD, is_negated=True)))
WORD_BOUNDARY: Final = Choice((WORD_START, WORD_END))
