"""Matches a pattern that has variables, without compiling it for each of their values.

A DFA for each client id would cost milliseconds a device. So the syntax tree is interpreted instead, on sets of
positions in the name: bit i of a set stands for the place before character i. Nothing backtracks. A value never passes
through the parser, so it means itself whatever it holds.
"""

from collections.abc import Callable, Iterable, Sequence
from itertools import groupby
from typing import Final

from node.broker.regex import syntax_tree
from node.broker.regex.charsets import Charset
from node.broker.regex.parser import parse
from node.broker.regex.syntax_tree import (
    Alternation,
    Character,
    Concatenation,
    Lookaround,
    PatternError,
    Repeat,
    Tree,
)

VARIABLE_PLACEHOLDERS: Final = ("\U0010fffb", "\U0010fffc", "\U0010fffd")
"""The characters that stand for the variables in a pattern. They are for private use."""
DEPTH_MAX: Final = 50
STEPS_MAX: Final = 10_000
"""For one name. A usual pattern takes under ten."""


class _OutOfSteps(Exception):
    pass


class _Search:
    __slots__ = ("name", "steps_left", "values")

    def __init__(self, name: str, values: Sequence[str | None]) -> None:
        self.name = name
        self.values = values
        self.steps_left = STEPS_MAX

    @property
    def all_positions_mask(self) -> int:
        return (2 << len(self.name)) - 1

    def spend(self, steps: int = 1) -> None:
        self.steps_left -= steps
        if self.steps_left < 0:
            raise _OutOfSteps


_Matcher = Callable[[_Search, int], int]
"""From the positions where a part of the pattern may start, to those where it may end."""


class Template:
    """Raises PatternError for an invalid pattern, an atomic group, and a variable in a class or a comment."""

    __slots__ = ("_root_matcher", "_variable_count")

    def __init__(self, pattern: str) -> None:
        self._variable_count = 0
        self._root_matcher = self._build(parse(pattern), 0)
        if self._variable_count != sum(map(pattern.count, VARIABLE_PLACEHOLDERS)):
            raise PatternError("a variable must stand for text")

    def matches(self, name: str, values: Sequence[str | None]) -> bool | None:
        """Whether the pattern occurs anywhere in the name; None if that takes too many steps.

        `values` has one for each of `VARIABLE_PLACEHOLDERS`. A variable whose value is None matches nothing.
        """
        search = _Search(name, values)
        try:
            return self._root_matcher(search, search.all_positions_mask) != 0
        except _OutOfSteps:
            return None

    def _build(self, tree: Tree, depth: int) -> _Matcher:
        if depth > DEPTH_MAX:
            raise PatternError(syntax_tree.TOO_COMPLEX_MESSAGE)
        if tree is syntax_tree.START:
            return lambda _search, starts: starts & 1
        if tree is syntax_tree.LAST_LINE_END:
            return _last_line_end
        match tree:
            case Character(charset):
                return (
                    self._literal_matcher([tree])
                    if _is_literal(tree)
                    else _charset_matcher(_CharsetTable(charset))
                )
            case Concatenation(items):
                steps: list[_Matcher] = []
                for is_text, group in groupby(items, _is_literal):
                    run = list(group)
                    steps += (
                        [self._literal_matcher(run)]
                        if is_text
                        else [self._build(each, depth + 1) for each in run]
                    )
                return _sequence_matcher(steps)
            case Alternation(options):
                return _choice_matcher([self._build(option, depth + 1) for option in options])
            case Repeat(Character(charset) as body, 0 | 1, None) if not _is_literal(body):
                return _run(_CharsetTable(charset), may_be_empty=tree.min_count == 0)
            case Repeat(body, min_count, max_count):
                return _repeat_matcher(self._build(body, depth + 1), min_count, max_count)
            case Lookaround(body, is_behind, is_negated):
                look = _lookbehind_matcher if is_behind else _lookahead_matcher
                step = look(self._build(body, depth + 1))
                return (lambda search, starts: starts & ~step(search, starts)) if is_negated else step
        raise PatternError("atomic groups cannot be used with variables")

    def _literal_matcher(self, items: Iterable[Tree]) -> _Matcher:
        text = "".join([chr(item.charset[0][0]) for item in items if isinstance(item, Character)])
        self._variable_count += sum(map(text.count, VARIABLE_PLACEHOLDERS))
        return _literal_matcher(text)


def _is_literal(tree: Tree) -> bool:
    """Whether it is one certain character, or a variable."""
    return isinstance(tree, Character) and len(tree.charset) == 1 and tree.charset[0][0] == tree.charset[0][1]


class _CharsetTable(dict[int, str]):
    """A table for `str.translate` that gives "1" for the characters of a charset, and "0" for others."""

    def __init__(self, charset: Charset) -> None:
        self._charset = charset
        self.update({code: self.__missing__(code) for code in range(128)})

    def __missing__(self, code: int) -> str:
        return "1" if any(first <= code <= last for first, last in self._charset) else "0"

    def positions(self, search: _Search) -> int:
        """Those before a character of the charset."""
        search.spend(1 + len(search.name) // (64 if search.name.isascii() else 4))
        return int(search.name.translate(self)[::-1] or "0", 2)


def _literal_matcher(text: str) -> _Matcher:
    used = [index for index, variable in enumerate(VARIABLE_PLACEHOLDERS) if variable in text]
    layout = text.replace("{", "{{").replace("}", "}}")
    for index in used:
        layout = layout.replace(VARIABLE_PLACEHOLDERS[index], f"{{{index}}}")

    def step(search: _Search, starts: int) -> int:
        for index in used:
            if search.values[index] is None:
                return 0
        wanted, name = layout.format(*search.values), search.name
        if starts.bit_count() == 1:
            return starts << len(wanted) if name.startswith(wanted, starts.bit_length() - 1) else 0
        found, at = 0, name.find(wanted)
        while at >= 0:
            search.spend()
            found |= 1 << at
            at = name.find(wanted, at + 1)
        return (starts & found) << len(wanted)

    return step


def _charset_matcher(members: _CharsetTable) -> _Matcher:
    return lambda search, starts: (starts & members.positions(search)) << 1


def _run(members: _CharsetTable, *, may_be_empty: bool) -> _Matcher:
    def step(search: _Search, starts: int) -> int:
        inside = members.positions(search)
        if not may_be_empty:
            starts = (starts & inside) << 1
        # The carry of the addition travels from each start to the end of its run of members.
        return ((starts & inside) + inside) ^ inside | starts

    return step


def _last_line_end(search: _Search, starts: int) -> int:
    end = 1 << len(search.name)
    return starts & (end | end >> 1 if search.name.endswith("\n") else end)


def _sequence_matcher(steps: Sequence[_Matcher]) -> _Matcher:
    def step(search: _Search, positions: int) -> int:
        search.spend(len(steps))
        for each in steps:
            positions = each(search, positions)
            if not positions:
                break
        return positions

    return step


def _choice_matcher(options: Sequence[_Matcher]) -> _Matcher:
    def step(search: _Search, starts: int) -> int:
        search.spend(len(options))
        ends = 0
        for option in options:
            ends |= option(search, starts)
        return ends

    return step


def _repeat_matcher(body: _Matcher, min_count: int, max_count: int | None) -> _Matcher:
    def step(search: _Search, fresh: int) -> int:
        ends, count = 0, 0
        while fresh:
            search.spend()
            if count >= min_count:
                ends |= fresh
            if count == max_count:
                break
            fresh, count = body(search, fresh) & ~ends, count + 1
        return ends

    return step


def _lookbehind_matcher(body: _Matcher) -> _Matcher:
    return lambda search, starts: starts & body(search, search.all_positions_mask)


def _lookahead_matcher(body: _Matcher) -> _Matcher:
    def step(search: _Search, starts: int) -> int:
        search.spend(starts.bit_count())
        passed = 0
        while starts:
            start = starts & -starts
            starts ^= start
            if body(search, start):
                passed |= start
        return passed

    return step
