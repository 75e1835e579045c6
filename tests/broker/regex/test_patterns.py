"""Patterns of policies: they find the same names as Perl's, and take no longer than a name is long."""

import contextlib
import inspect
import re
import sys
from collections.abc import Callable
from itertools import product
from random import Random
from string import ascii_lowercase

import pytest

from node.broker.metadata.accounts.permissions import allows, check_pattern
from node.broker.regex.automaton import decode_automaton
from node.broker.regex.compiler import PATTERN_SIZE_MAX, compile_pattern
from node.broker.regex.parser import NESTING_MAX
from node.broker.regex.syntax_tree import TOO_COMPLEX_MESSAGE
from node.errors import PreconditionFailed
from tests.broker.regex.random_patterns import random_name, random_pattern
from tests.leftovers import no_cycles
from tests.sweeps import sweep


def matches(pattern: str, name: str) -> bool:
    return decode_automaton(compile_pattern(pattern)).matches(name)


@pytest.mark.parametrize("seed", sweep(range(10), sample=range(2)))
def test_pattern_agrees_with_python(seed: int) -> None:
    """With lookarounds, atomic groups and lazy and possessive repetitions, all inside each other."""
    random = Random(seed)
    for _ in range(40):
        pattern = random_pattern(random)
        names = [random_name(random) for _ in range(20)]
        expected = [name for name in names if re.search(pattern, name, re.ASCII)]
        assert [name for name in names if matches(pattern, name)] == expected, pattern


@pytest.mark.parametrize(
    ("pattern", "names", "others"),
    [
        ("", ["", "any"], []),
        (r"^(?!amq\.).*", ["orders", "my.amq.x"], ["amq.gen-1"]),
        (r"^orders\.", ["orders.eu"], ["orders", "my.orders.eu"]),
        ("(?i)^Dead[-_ ]letters$", ["dead-LETTERS", "DEAD letters"], ["dead.letters"]),
        ("^[a-z]{2,3}$", ["ab", "abc"], ["a", "abcd", "AB"]),
        ("^é+$", ["éé"], ["e"]),
        (r"^job\.\d{,3}$", ["job.", "job.12"], ["job.1234"]),
        ("a{x", ["a{x"], ["a"]),
        ("^((?!dlq).)*$", ["jobs", "dl.q", ""], ["jobs.dlq", "dlq"]),
        ("^jobs.*(?<!dlq|_error)$", ["jobs", "jobs.dlq.1"], ["jobs.dlq", "jobs_error"]),
        (r"(?<=^eu\.)orders", ["eu.orders"], ["us.orders", "neu.orders"]),
        (r"^(?:(?!amq\.)a|b(?=c))..$", ["abc", "bcd"], ["amq.", "bbb"]),
        (r"\bjobs\b", ["my.jobs-1"], ["myjobs", "jobs_1"]),
        (r"\Bjobs", ["myjobs"], ["jobs"]),
        ("[[:<:]]jobs[[:>:]]", ["my.jobs"], ["myjobs", "jobs1"]),
        ("^[[:alpha:]][[:alnum:]_-]+[[:^digit:]]$", ["a1-x"], ["1a-x", "a11"]),
        (r"^[\w-.]+$", ["a-b.c"], ["a/b"]),
        (r"\A\Qa.b[\E+\z", ["a.b[", "a.b[["], ["axb[", "a.b[\n"]),
        (r"^[\Q]-a\E]$", ["]", "-"], ["_"]),
        (r"a\Z", ["a", "a\n"], ["a\n\n"]),
        (r"^a\h\H\R\v$", ["a b\r\n\n", "a\tb\n\r"], ["a b\r\n", "a\nb\n\n"]),
        (r"^\x41\x{e9}\101\cI\e$", ["AéA\t\x1b"], ["aéA\t\x1b"]),
        (r"^\p{Lu}\pL\P{N}$", ["Ab-"], ["ab-", "Ab1"]),
        ("^(?<env>dev|prod)-(?P<app>x)(?'n'1)(?#why)$", ["dev-x1"], ["test-x1"]),
        ("^a(?i)b(?-i:c)(d(?-i)e)f$", ["aBcDeF"], ["Abcdef", "abCdef", "abcdEf"]),
        ("(?i)^[^a]$", ["b"], ["A"]),
        ("(?x) ^ a + [ ] b  # why\n $", ["aa b"], ["a  b"]),
        ("(?ms)^b.c$", ["a\nb\nc\nd"], ["ab\nc"]),
        ("^a++b?+b", ["abb"], ["ab"]),
        ("^(?>a|ab)c", ["ac"], ["abc"]),
        ("(?U)^(?>a+)ab", ["aab"], ["aaab"]),
        ("^.{1,256}$", ["x" * 256], ["", "x" * 257]),
        (
            r"^(?!amq\.)(orders|bills)\.[a-z]{2,20}\.(eu|us|asia)$",
            ["bills.paid.us"],
            ["bills.paid", "amq.paid.us"],
        ),
        ("|".join(f"^service-{number}-in$" for number in range(14)), ["service-13-in"], ["service-14-in"]),
    ],
)
def test_pattern_is_read_as_people_write_it(pattern: str, names: list[str], others: list[str]) -> None:
    """The patterns that stand in many definitions."""
    assert [name for name in (*names, *others) if matches(pattern, name)] == names


@pytest.mark.parametrize("before", ["", pytest.param("^", marks=pytest.mark.long), "(?i)"])
def test_plain_text_may_be_as_long_as_a_pattern(before: str) -> None:
    """Many patterns are only the name of one queue, or the start of some."""
    text = ("payments.of-the_quick-brown.fox-jumps-over.42-lazy-dogs" * 40)[: PATTERN_SIZE_MAX - len(before)]
    assert matches(before + text, text)
    assert not matches(before + text, text[1:])


@pytest.mark.parametrize("pattern", ["(a+)+$", "(a*)*b", "(x+x+)+y", ".*.*.*.*.*=.*"])
def test_pattern_that_explodes_elsewhere_takes_one_step_for_each_character(pattern: str) -> None:
    """A backtracking search would not end today."""
    assert not matches(pattern, "a" * 5000 + "!")


@pytest.mark.parametrize(
    ("pattern", "reason"),
    [
        ("(", "missing )"),
        (")", "unmatched )"),
        ("*", "nothing to repeat: for any text, write .* and not *"),
        ("[a", "missing ]"),
        ("[b-a]", "invalid range in []"),
        ("a{3,2}", "numbers out of order in {}"),
        (r"(a)\1", "backreferences are not supported: write the text out"),
        ("(?P<a>a)(?P=a)", "backreferences are not supported: write the text out"),
        ("(a(?1)?b)", "recursion and subroutine calls are not supported: write the group out"),
        ("(a)?(?(1)b|c)", "conditional groups are not supported: use | with lookarounds"),
        ("a(*SKIP)b", "verbs such as (*SKIP) are not supported"),
        ("(?z)", "(?z begins no known kind of group"),
        ("[[:letter:]]", "unknown POSIX class [:letter:]"),
        (r"\p{Greek}", r"\p{Greek} is not supported: list the characters in a class"),
        (r"\y", r"\y is not supported"),
        ("a\\", "a character is missing at the end"),
        ("a.{20}$", TOO_COMPLEX_MESSAGE),
        ("a{255}" * 40, "its repetitions are too long"),
        ("(){99999999999}", "its repetitions are too long"),
        ("(" * 255, "more than 100 groups inside each other"),
    ],
)
def test_invalid_pattern_is_refused_with_the_reason(pattern: str, reason: str) -> None:
    """406, before anything is logged."""
    with pytest.raises(PreconditionFailed) as refused:
        compile_pattern(pattern)
    assert refused.value.text == f"invalid pattern '{pattern}': {reason}"


@pytest.mark.parametrize("data", [b"", b"\0\0\0\0", b"\0\1\0\1\1\0\5", b"\0\1\0\1"])
def test_damaged_table_is_refused(data: bytes) -> None:
    """`apply` must not raise anything else on it."""
    with pytest.raises(PreconditionFailed):
        decode_automaton(data)


def with_stack_left(frames: int, function: Callable[[], bool]) -> bool:
    """Call a function so many frames below the recursion limit."""

    def descend(levels: int) -> bool:
        return descend(levels - 1) if levels > 0 else function()

    return descend(sys.getrecursionlimit() - len(inspect.stack(0)) - frames)


DEEP_PATTERNS = {
    "optional groups": "^(){0,900}b",
    "more optional groups than Python has frames": "^(){0,1500}b",
    "optional characters": "^(a?){150}b",
    "nested groups": "^" + "(x|" * NESTING_MAX + "b" + ")" * NESTING_MAX,
    "stacked quantifiers": "^b" + "{1}" * 600,
    "stacked quantifiers in a lookbehind": "(?<=^b" + "{1}" * 600 + ")",
}


@pytest.mark.parametrize("pattern", DEEP_PATTERNS.values(), ids=DEEP_PATTERNS)
def test_accepted_permission_works_whatever_the_stack_depth(pattern: str) -> None:
    """One node checks a pattern in a fresh thread; another compiles it deep inside the handling of a frame."""
    check_pattern(pattern)
    compile_pattern.cache_clear()
    assert with_stack_left(100, lambda: allows(pattern, "b"))
    assert not allows(pattern, "c")


@pytest.mark.parametrize("pattern", [r"^(amq\.gen.*|tenant-7\..+)$", "(?<=a)(?>b*)(?!c+)", "(a{200}b*){200}"])
def test_compilation_leaves_nothing_to_the_collector(pattern: str) -> None:
    with no_cycles(), contextlib.suppress(PreconditionFailed):
        compile_pattern.__wrapped__(pattern)


@pytest.mark.parametrize(
    ("pattern", "text"),
    [
        ("^orders[.]", "orders."),
        ("orders", "orders"),
        ("[.]dlq$", ".dlq"),
        ("^ab(c|d)+", "ab"),
        ("a|b", ""),
        ("", ""),
    ],
)
def test_required_text_is_found(pattern: str, text: str) -> None:
    assert decode_automaton(compile_pattern(pattern)).required_text() == text


def test_each_name_that_matches_has_the_required_text() -> None:
    pieces = ("a", "b", "ab", "a*", "b?", ".", "(a|bb)", "^", "$", "|", "(?!a)")
    names = ["".join(each) for size in range(5) for each in product("ab\n", repeat=size)]
    for pattern in map("".join, product(pieces, repeat=3)):
        automaton = decode_automaton(compile_pattern(pattern))
        text = automaton.required_text()
        assert all(text in name for name in names if automaton.matches(name)), pattern


@pytest.mark.parametrize(
    ("whole", "item", "count"),
    [
        ("^({})$", ".*{}.*", 180),
        ("{}", "^.*{}.*$", 30),
        ("(?i)^(?:{})$", "(.*{}.*)", 30),
        ("^(?!({})$)", ".*{}.*", 30),
        (r"^(amq\.gen.*|{})\.dlq$", "[a-z.]*{}.+", 30),
        ("^({})$", r".*\b{}\b.*", 30),
    ],
)
def test_list_of_words_matches_as_in_python(whole: str, item: str, count: int) -> None:
    random = Random(count)
    words = ["".join(random.choices(ascii_lowercase, k=random.randint(4, 8))) for _ in range(count)]
    pattern = whole.format("|".join(map(item.format, words)))
    names = [f"eu.{text}.new.dlq" for word in words for text in (word, word[1:], word.upper(), f"{word}\n")]
    expected = [name for name in names if re.search(pattern, name)]
    assert 0 < len(expected) < len(names)
    assert [name for name in names if allows(pattern, name)] == expected


def test_alternatives_with_equal_endings_match_as_in_python() -> None:
    random = Random(7)
    for _ in range(150):
        ending = random_pattern(random, 1)
        pattern = "|".join(f"(?:{random_pattern(random, 1)})(?:{ending})" for _ in range(3))
        names = [random_name(random) for _ in range(20)]
        expected = [name for name in names if re.search(pattern, name, re.ASCII)]
        assert [name for name in names if matches(pattern, name)] == expected, pattern
