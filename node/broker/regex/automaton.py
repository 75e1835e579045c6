"""The DFA that a pattern compiles to, and its encoding.

All replicas must agree on which queues a policy matches. Python's `re` differs between versions, and backtracks
exponentially on some patterns. So the node that submits a policy compiles its pattern (`compiler.py`), and the DFA
goes into the log beside the pattern. Matching takes one step for each character, whatever the pattern.
"""

import struct
import sys
from array import array
from bisect import bisect_right
from collections.abc import Collection, Sequence
from functools import lru_cache
from itertools import compress, count

from node.errors import PreconditionFailed

_HEAD = struct.Struct(">HH")  # states, classes of characters
CACHED_PATTERNS_MAX = 1024
REQUIRED_TEXT_SIZE_MAX = 64
SEARCHED_CELLS_MAX = 8192
"""In a larger table, `required_text` looks only at how a name must begin."""


class Automaton:
    """A transition table. The start state is 0.

    Args:
        bounds: the first code point of each class of characters but the first one, ascending.
        rows: for each state, the next state by class.
        accepting: for each state, whether a name may end there.
    """

    __slots__ = ("_accepting", "_char_class_starts", "_is_absorbing", "_transitions")

    def __init__(
        self, bounds: Sequence[int], rows: Sequence[Sequence[int]], accepting: Sequence[bool]
    ) -> None:
        self._char_class_starts = bounds
        self._transitions = rows
        self._accepting = accepting
        # No character leaves an absorbing state, so matching can stop there.
        self._is_absorbing = [set(row) == {state} for state, row in enumerate(rows)]

    def matches(self, name: str) -> bool:
        """Whether the pattern occurs anywhere in the name."""
        state = 0
        for character in name:
            if self._is_absorbing[state]:
                break
            state = self._transitions[state][bisect_right(self._char_class_starts, ord(character))]
        return self._accepting[state]

    def required_text(self) -> str:
        """A text that occurs in each name that matches. It may be empty."""
        is_large = len(self._transitions) * len(self._transitions[0]) > SEARCHED_CELLS_MAX
        return max(self._required_prefix(), "" if is_large else self._text_before_accepting(), key=len)

    def _required_prefix(self) -> str:
        may_match = [
            is_accepting or not is_absorbing
            for is_accepting, is_absorbing in zip(self._accepting, self._is_absorbing, strict=True)
        ]
        text, state = "", 0
        while not self._accepting[state] and len(text) < REQUIRED_TEXT_SIZE_MAX:
            row = self._transitions[state]
            char_classes = list(compress(count(), map(may_match.__getitem__, row)))
            if not (character := self._only_character(char_classes)):
                break
            text, state = text + character, row[char_classes[0]]
        return text

    def _text_before_accepting(self) -> str:
        """What a name has just before it reaches an accepting state for the first time."""
        sources = [state for state, is_accepting in enumerate(self._accepting) if not is_accepting]
        targets_by_class = list(zip(*[self._transitions[state] for state in sources], strict=True))
        text, states = "", set(range(len(self._accepting))).difference(sources)
        while 0 not in states and len(text) < REQUIRED_TEXT_SIZE_MAX:
            char_classes = list(compress(count(), map(states.intersection, targets_by_class)))
            if not (character := self._only_character(char_classes)):
                break
            leads_there = map(states.__contains__, targets_by_class[char_classes[0]])
            text, states = character + text, set(compress(sources, leads_there))
        return text

    def _only_character(self, char_classes: Collection[int]) -> str:
        """Empty unless these classes have exactly one character together."""
        starts = self._char_class_starts
        if len(char_classes) != 1 or not 0 < (number := min(char_classes)) < len(starts):
            return ""
        return chr(starts[number - 1]) if starts[number] == starts[number - 1] + 1 <= sys.maxunicode else ""

    def encode(self) -> bytes:
        bounds = struct.pack(f">{len(self._char_class_starts)}I", *self._char_class_starts)
        cells = [cell for row in self._transitions for cell in row]
        return b"".join(
            (
                _HEAD.pack(len(self._transitions), len(self._char_class_starts) + 1),
                bounds,
                bytes(self._accepting),
                struct.pack(f">{len(cells)}H", *cells),
            )
        )


@lru_cache(CACHED_PATTERNS_MAX)
def decode_automaton(data: bytes) -> Automaton:
    """The inverse of `Automaton.encode`. Raises 406 for corrupt data."""
    try:
        states, classes = _HEAD.unpack_from(data)
        bounds = struct.unpack_from(f">{classes - 1}I", data, _HEAD.size)
        offset = _HEAD.size + 4 * (classes - 1)
        accepting = [byte == 1 for byte in data[offset : offset + states]]
        cells = struct.unpack(f">{states * classes}H", data[offset + states :])
    except struct.error as error:
        raise PreconditionFailed(f"damaged pattern: {error}") from None
    if not states or len(accepting) != states or max(cells) >= states:
        raise PreconditionFailed("damaged pattern")
    rows = [array("H", cells[start : start + classes]) for start in range(0, len(cells), classes)]
    return Automaton(bounds, rows, accepting)
