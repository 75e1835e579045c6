"""Parses a pattern in the syntax of PCRE, which RabbitMQ uses.

It accepts all that a finite automaton can match. Backreferences, recursion, conditions and verbs are refused by name.
"""

import re
from typing import Final

from node.broker.regex import charsets, syntax_tree
from node.broker.regex.charsets import Charset
from node.broker.regex.syntax_tree import (
    Alternation,
    Atomic,
    Character,
    Concatenation,
    Lookaround,
    PatternError,
    Repeat,
    Tree,
)
from node.broker.regex.trampoline import Call, run

NESTING_MAX: Final = 100
"""Groups inside each other."""

_CONTROL_ESCAPES: Final = {"a": 7, "b": 8, "t": 9, "n": 10, "f": 12, "r": 13, "e": 27}
_ESCAPE_TREES: Final[dict[str, Tree]] = {
    "A": syntax_tree.START,
    "G": syntax_tree.START,
    "z": syntax_tree.END,
    "Z": syntax_tree.LAST_LINE_END,
    "b": syntax_tree.WORD_BOUNDARY,
    "B": Lookaround(syntax_tree.WORD_BOUNDARY, is_negated=True),
    "K": syntax_tree.EMPTY,  # it only moves the start of the match
    "N": Character(charsets.complement(charsets.NEWLINE)),
    "R": syntax_tree.LINE_BREAK,
}
"""What a letter after a backslash means outside of a class."""
_UNSUPPORTED: Final = (
    (
        r"\\(?![1-3][0-7]{2})[1-9]|\\k|\\g(?![<'])|\(\?P=",
        "backreferences are not supported: write the text out",
    ),
    (r"\\g|\(\?(R|[-+]?[0-9]|&|P>)", "recursion and subroutine calls are not supported: write the group out"),
    (r"\(\?\(", "conditional groups are not supported: use | with lookarounds"),
    (r"\(\*[A-Z:]", "verbs such as (*SKIP) are not supported"),
)
_QUANTIFIERS: Final = {"*": (0, None), "+": (1, None), "?": (0, 1)}
_COUNTED_REPEAT: Final = r"\{(?=,?[0-9])([0-9]*)(,?)([0-9]*)\}"
"""`{,3}` is `{0,3}`, as in Python and in newer versions of PCRE."""


def parse(pattern: str, *, is_caseless: bool = False) -> Tree:
    """The syntax tree. Raises PatternError."""
    return _Parser(pattern, "i" if is_caseless else "").parse()


class _Parser:
    """Recursive descent. Flags hold from where they are set to the end of their group."""

    def __init__(self, pattern: str, flags: str) -> None:
        self._pattern = pattern
        self._position = 0
        self._flags = frozenset(flags)
        self._depth = 0
        self._is_quoting = False  # between \Q and \E

    def parse(self) -> Tree:
        tree = run(self._alternation())
        if self._position < len(self._pattern):
            raise PatternError("unmatched )")
        return tree

    def _peek(self, token: str) -> re.Match[str] | None:
        """The token, if it comes next. Nothing in quoted text is a token."""
        return None if self._is_quoting else re.compile(token, re.DOTALL).match(self._pattern, self._position)

    def _take(self, token: str) -> re.Match[str] | None:
        match = self._peek(token)
        if match:
            self._position = match.end()
        return match

    def _skip_quote_markers(self) -> None:
        while True:
            if self._pattern.startswith(r"\E", self._position):
                self._position += 2
                self._is_quoting = False
            elif self._take(r"\\Q"):
                self._is_quoting = True
            else:
                return

    def _skip_ignored(self) -> None:
        self._skip_quote_markers()
        while self._take(r"\(\?#[^)]*\)") or ("x" in self._flags and self._take(r"[\t-\r ]+|#[^\n]*")):
            self._skip_quote_markers()

    def _alternation(self) -> Call[Tree]:
        options = [(yield self._concatenation())]
        while self._take(r"\|"):
            options.append((yield self._concatenation()))
        return options[0] if len(options) == 1 else Alternation(tuple(options))

    def _concatenation(self) -> Call[Tree]:
        items: list[Tree] = []
        self._skip_ignored()
        while self._position < len(self._pattern) and not self._peek(r"[|)]"):
            if flags := self._take(r"\(\?([imsxJUX]*)(?:-([imsxJUX]*))?\)"):
                self._set_flags(flags)
            else:
                items.append(self._apply_quantifiers((yield self._item())))
            self._skip_ignored()
        return items[0] if len(items) == 1 else Concatenation(tuple(items))

    def _set_flags(self, flags: re.Match[str]) -> None:
        self._flags = self._flags.union(flags[1]).difference(flags[2] or "")

    def _apply_quantifiers(self, item: Tree) -> Tree:
        self._skip_ignored()
        while bounds := self._quantifier():
            if self._take(r"\+"):
                item = Atomic(Repeat(item, *bounds))
            else:
                item = Repeat(item, *bounds, is_lazy=bool(self._take(r"\?")) != ("U" in self._flags))
            self._skip_ignored()
        return item

    def _quantifier(self) -> tuple[int, int | None] | None:
        if sign := self._take("[*+?]"):
            return _QUANTIFIERS[sign[0]]
        counted = self._take(_COUNTED_REPEAT)
        if not counted:
            return None  # any other brace is text
        min_count = int(counted[1] or 0)
        max_count = int(counted[3]) if counted[3] else None if counted[2] else min_count
        if max_count is not None and max_count < min_count:
            raise PatternError("numbers out of order in {}")
        return min_count, max_count

    def _item(self) -> Call[Tree]:
        if not self._peek(r"[\\(\[.^$*+?]"):
            return Character(self._apply_case_flag(charsets.single(self._literal())))
        for token, reason in _UNSUPPORTED:
            if self._peek(token):
                raise PatternError(reason)
        if self._peek("[*+?]"):
            raise PatternError("nothing to repeat: for any text, write .* and not *")
        if self._take(r"\("):
            return (yield from self._group())
        if special := self._take(r"[.^$]|\[\[:[<>]:\]\]|\\[" + "".join(_ESCAPE_TREES) + "]"):
            return self._metacharacter_tree(special[0])
        if self._take(r"\["):
            return Character(self._character_class())
        return Character(self._named_set() or self._apply_case_flag(charsets.single(self._literal())))

    def _metacharacter_tree(self, token: str) -> Tree:
        is_multiline = "m" in self._flags
        meanings: dict[str, Tree] = {
            ".": Character(charsets.ANY) if "s" in self._flags else _ESCAPE_TREES["N"],
            "^": syntax_tree.LINE_START if is_multiline else syntax_tree.START,
            "$": syntax_tree.LINE_END if is_multiline else syntax_tree.LAST_LINE_END,
            "[[:<:]]": syntax_tree.WORD_START,
            "[[:>:]]": syntax_tree.WORD_END,
        }
        return meanings[token] if token in meanings else _ESCAPE_TREES[token[1]]

    def _group(self) -> Call[Tree]:
        outer_flags = self._flags
        kind = self._take(r"\?(<?[=!]|>|\||P?<\w+>|'\w+')")
        if not kind and (flags := self._take(r"\?([imsxJUX]*)(?:-([imsxJUX]*))?:")):
            self._set_flags(flags)
        elif not kind and self._peek(r"\?"):
            raise PatternError(
                f"({self._pattern[self._position : self._position + 2]} begins no known kind of group"
            )
        self._depth += 1
        if self._depth > NESTING_MAX:
            raise PatternError(f"more than {NESTING_MAX} groups inside each other")
        body = yield self._alternation()
        if not self._take(r"\)"):
            raise PatternError("missing )")
        self._depth -= 1
        self._flags = outer_flags
        sign = kind[1] if kind else ""
        if sign in ("=", "!", "<=", "<!"):
            return Lookaround(body, is_behind=sign[0] == "<", is_negated=sign[-1] == "!")
        return Atomic(body) if sign == ">" else body

    def _character_class(self) -> Charset:
        is_negated = self._take(r"\^")
        self._skip_quote_markers()
        ranges = list(self._class_member())  # the first one may be ]
        while not self._take(r"\]"):
            ranges += self._class_member()
        charset = charsets.union(ranges)
        return charsets.complement(charset) if is_negated else charset

    def _class_member(self) -> Charset:
        """A named set, a range or a character. A hyphen beside a named set is a character."""
        if self._position == len(self._pattern):
            raise PatternError("missing ]")
        charset = self._posix_set() or self._named_set()
        if charset is None:
            first = last = self._literal()
            self._skip_quote_markers()
            if self._take(r"-(?!\]|\Z|\[:\^?[a-z]+:\]|\\[pP" + "".join(charsets.ESCAPE_CLASSES) + "])"):
                self._skip_quote_markers()
                last = self._literal()
            if last < first:
                raise PatternError("invalid range in []")
            charset = self._apply_case_flag(((first, last),))
        self._skip_quote_markers()
        return charset

    def _posix_set(self) -> Charset | None:
        if self._peek(r"\[([.=])[^\]]*\1\]"):
            raise PatternError("POSIX collating elements are not supported")
        named = self._take(r"\[:(\^?)([a-zA-Z]+):\]")
        if not named:
            return None
        if named[2] not in charsets.POSIX_CLASSES:
            raise PatternError(f"unknown POSIX class {named[0]}")
        charset = self._apply_case_flag(charsets.POSIX_CLASSES[named[2]])
        return charsets.complement(charset) if named[1] else charset

    def _named_set(self) -> Charset | None:
        if escaped := self._take(r"\\([" + "".join(charsets.ESCAPE_CLASSES) + "])"):
            return charsets.ESCAPE_CLASSES[escaped[1]]
        named = self._take(r"\\([pP])(?:\{(\^?)([^}]*)\}|(.))")
        if not named:
            return None
        charset = charsets.category(named[3] or named[4] or "")
        if charset is None:
            raise PatternError(f"{named[0]} is not supported: list the characters in a class")
        return charsets.complement(charset) if (named[1] == "P") != bool(named[2]) else charset

    def _literal(self) -> int:
        """The code point of a character, which may be escaped."""
        if number := self._take(r"\\x\{([0-9a-fA-F]{1,5})\}|\\x([0-9a-fA-F]{1,2})"):
            return int(number[1] or number[2], 16)
        if number := self._take(r"\\o\{([0-7]{1,6})\}|\\([0-7]{1,3})"):
            return int(number[1] or number[2], 8)
        if control := self._take(r"\\c([ -~])"):
            return ord(control[1].upper()) ^ 0x40
        if escaped := self._take(r"\\([0-9A-Za-z])"):
            if escaped[1] not in _CONTROL_ESCAPES:
                raise PatternError(f"{escaped[0]} is not supported")
            return _CONTROL_ESCAPES[escaped[1]]
        self._take(r"\\")
        if self._position == len(self._pattern):
            raise PatternError("a character is missing at the end")
        self._position += 1
        return ord(self._pattern[self._position - 1])

    def _apply_case_flag(self, charset: Charset) -> Charset:
        return charsets.with_both_cases(charset) if "i" in self._flags else charset
