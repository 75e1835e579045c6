"""Compiles a PCRE pattern, as RabbitMQ takes them, to a DFA.

The stages: syntax tree (`parser.py`), NFA (`nfa.py`), subset construction (`dfa_states.py`), table (`automaton.py`).
`apply` never calls this, so a later release that reads a pattern differently changes no policy in a log.
"""

from bisect import bisect_left
from contextlib import suppress
from functools import lru_cache

from node.broker.regex.automaton import CACHED_PATTERNS_MAX, Automaton
from node.broker.regex.charsets import CODE_POINT_MAX, Charset
from node.broker.regex.dfa_states import LIST_WORK_MAX, WORK_MAX, DfaBuilder
from node.broker.regex.nfa import Nfa
from node.broker.regex.parser import parse
from node.broker.regex.syntax_tree import TOO_COMPLEX_MESSAGE, PatternError
from node.errors import PreconditionFailed

PATTERN_SIZE_MAX = 2048
"""Characters of a pattern."""
STATES_MAX = 4000
TABLE_CELLS_MAX = 500_000
"""States times classes of characters. A cell takes two bytes."""


@lru_cache(CACHED_PATTERNS_MAX)
def compile_pattern(pattern: str, *, is_caseless: bool = False) -> bytes:
    """The encoded DFA. Raises 406 for an invalid pattern, or one whose table would be too large."""
    if len(pattern) > PATTERN_SIZE_MAX:
        raise PreconditionFailed(f"pattern longer than {PATTERN_SIZE_MAX} characters")
    try:
        tree = parse(pattern, is_caseless=is_caseless)
        if "|" in pattern:
            with suppress(PatternError):  # a stored pattern must compile, whatever sharing does to its cost
                return _build_dfa(Nfa(tree, shares_tails=True), LIST_WORK_MAX).encode()
        return _build_dfa(Nfa(tree), WORK_MAX).encode()
    except PatternError as error:
        raise PreconditionFailed(f"invalid pattern '{pattern}': {error}") from None


def _build_dfa(nfa: Nfa, work_max: int) -> Automaton:
    firsts, classes = _character_classes(nfa.charsets)
    builder = DfaBuilder(nfa, work_max)
    pending = [builder.first()]
    numbers = {pending[0]: 0}
    rows: list[list[int]] = []
    for state in pending:  # grows while it is read
        if len(pending) > min(STATES_MAX, TABLE_CELLS_MAX // len(classes)):
            raise PatternError(TOO_COMPLEX_MESSAGE)
        # From most states, one or two characters advance in the pattern. All other characters lead to the same state.
        read = builder.charsets_read(state)
        characters = [bits & read for bits in classes]
        targets = dict.fromkeys(characters, 0)
        for character in targets:
            following = builder.after(state, character)
            if following not in numbers:
                numbers[following] = len(pending)
                pending.append(following)
            targets[character] = numbers[following]
        rows.append([targets[character] for character in characters])
    return Automaton(firsts[1:], rows, [builder.is_accepting(state) for state in pending])


def _character_classes(charsets: dict[Charset, int]) -> tuple[list[int], list[int]]:
    """The first code point of each class of characters, and the bits of the charsets that contain the class."""
    edges = {edge for charset in charsets for first, last in charset for edge in (first, last + 1)}
    firsts = sorted((edges | {0}) - {CODE_POINT_MAX + 1})
    classes = [0] * len(firsts)
    for charset, bit in charsets.items():
        for first, last in charset:
            for index in range(bisect_left(firsts, first), bisect_left(firsts, last + 1)):
                classes[index] |= bit
    return firsts, classes
