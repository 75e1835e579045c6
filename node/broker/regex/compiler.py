"""Makes the table of `automaton.py` out of a pattern as people write it for RabbitMQ.

The way: text, syntax tree (`parser.py`), graph (`nfa.py`), states (`dfa_states.py`), table.
Never called by `apply`. What a later release reads otherwise changes no policy that stands in a log already.
"""

from bisect import bisect_left
from functools import lru_cache

from node.broker.regex.automaton import TABLES_KEPT_MAX, Automaton
from node.broker.regex.charsets import CODE_POINT_MAX, Charset
from node.broker.regex.dfa_states import States
from node.broker.regex.nfa import Nfa
from node.broker.regex.parser import parse
from node.broker.regex.syntax_tree import TOO_COMPLEX, PatternError
from node.errors import PreconditionFailed

PATTERN_SIZE_MAX = 2048
"""Characters of a pattern."""
STATES_MAX = 4000
CELLS_MAX = 500_000
"""States times classes of characters. A cell takes two bytes."""


@lru_cache(TABLES_KEPT_MAX)
def compile_pattern(pattern: str, *, is_caseless: bool = False) -> bytes:
    """The encoded table. Raises 406 for what is no pattern, or needs too large a table."""
    if len(pattern) > PATTERN_SIZE_MAX:
        raise PreconditionFailed(f"pattern longer than {PATTERN_SIZE_MAX} characters")
    try:
        return _tabulate(Nfa(parse(pattern, is_caseless=is_caseless))).encode()
    except PatternError as error:
        raise PreconditionFailed(f"invalid pattern '{pattern}': {error}") from None


def _tabulate(nfa: Nfa) -> Automaton:
    firsts, classes = _classes(nfa.charsets)
    states = States(nfa)
    pending = [states.first()]
    numbers = {pending[0]: 0}
    rows: list[list[int]] = []
    for state in pending:  # grows while it is read
        if len(pending) > min(STATES_MAX, CELLS_MAX // len(classes)):
            raise PatternError(TOO_COMPLEX)
        # From most states, one or two characters go on in the pattern. All other characters lead to the same state.
        read = states.charsets_read(state)
        characters = [bits & read for bits in classes]
        targets = dict.fromkeys(characters, 0)
        for character in targets:
            following = states.after(state, character)
            if following not in numbers:
                numbers[following] = len(pending)
                pending.append(following)
            targets[character] = numbers[following]
        rows.append([targets[character] for character in characters])
    return Automaton(firsts[1:], rows, [states.is_accepting(state) for state in pending])


def _classes(charsets: dict[Charset, int]) -> tuple[list[int], list[int]]:
    """The first code point of each class of characters, and the bits of the charsets that contain the class."""
    edges = {edge for charset in charsets for first, last in charset for edge in (first, last + 1)}
    firsts = sorted((edges | {0}) - {CODE_POINT_MAX + 1})
    classes = [0] * len(firsts)
    for charset, bit in charsets.items():
        for first, last in charset:
            for index in range(bisect_left(firsts, first), bisect_left(firsts, last + 1)):
                classes[index] |= bit
    return firsts, classes
