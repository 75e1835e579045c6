"""Sets of characters in patterns, as ranges of code points. Named sets and case know ASCII only, as in RabbitMQ."""

import unicodedata
from collections.abc import Iterable
from typing import Final

Charset = tuple[tuple[int, int], ...]
"""The first and the last code point of each range: ascending, and no two of them touch."""

CODE_POINT_MAX: Final = 0x10FFFF
ANY: Final[Charset] = ((0, CODE_POINT_MAX),)
_CASE_GAP: Final = ord("a") - ord("A")


def union(ranges: Iterable[tuple[int, int]]) -> Charset:
    merged: list[tuple[int, int]] = []
    for first, last in sorted(ranges):
        if merged and first <= merged[-1][1] + 1:
            merged[-1] = (merged[-1][0], max(last, merged[-1][1]))
        else:
            merged.append((first, last))
    return tuple(merged)


def complement(charset: Charset) -> Charset:
    firsts = [0, *[last + 1 for _, last in charset]]
    lasts = [*[first - 1 for first, _ in charset], CODE_POINT_MAX]
    return tuple([(first, last) for first, last in zip(firsts, lasts, strict=True) if first <= last])


def single(code_point: int) -> Charset:
    return ((code_point, code_point),)


def with_both_cases(charset: Charset) -> Charset:
    ranges = list(charset)
    for first, last in charset:
        for low, high, gap in ((ord("A"), ord("Z"), _CASE_GAP), (ord("a"), ord("z"), -_CASE_GAP)):
            if max(first, low) <= min(last, high):
                ranges.append((max(first, low) + gap, min(last, high) + gap))
    return union(ranges)


def category(name: str) -> Charset | None:
    """The ASCII characters of a general category of Unicode, such as all letters (L). None: it has none."""
    codes = [code for code in range(128) if name and unicodedata.category(chr(code)).startswith(name)]
    return union([(code, code) for code in codes]) or None


def _from_ranges(*pairs: str) -> Charset:
    return union([(ord(pair[0]), ord(pair[-1])) for pair in pairs])


NEWLINE: Final = _from_ranges("\n")
POSIX_CLASSES: Final = {
    "alnum": _from_ranges("09", "AZ", "az"),
    "alpha": _from_ranges("AZ", "az"),
    "ascii": _from_ranges("\x00\x7f"),
    "blank": _from_ranges(" ", "\t"),
    "cntrl": _from_ranges("\x00\x1f", "\x7f"),
    "digit": _from_ranges("09"),
    "graph": _from_ranges("!~"),
    "lower": _from_ranges("az"),
    "print": _from_ranges(" ~"),
    "punct": _from_ranges("!/", ":@", "[`", "{~"),
    "space": _from_ranges("\t\r", " "),
    "upper": _from_ranges("AZ"),
    "word": _from_ranges("09", "AZ", "_", "az"),
    "xdigit": _from_ranges("09", "AF", "af"),
}
"""By the name in `[[:name:]]`."""
_LOWERCASE_ESCAPE_CLASSES: Final = {
    "d": POSIX_CLASSES["digit"],
    "h": POSIX_CLASSES["blank"],
    "s": POSIX_CLASSES["space"],
    "v": _from_ranges("\n\r"),
    "w": POSIX_CLASSES["word"],
}
ESCAPE_CLASSES: Final = _LOWERCASE_ESCAPE_CLASSES | {
    letter.upper(): complement(charset) for letter, charset in _LOWERCASE_ESCAPE_CLASSES.items()
}
"""By the letter after the backslash."""
