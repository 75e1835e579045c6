"""The DFA that a pattern compiles to, and its encoding.

All replicas must agree on which queues a policy matches. Python's `re` differs between versions, and backtracks
exponentially on some patterns. So the node that submits a policy compiles its pattern (`compiler.py`), and the DFA
goes into the log beside the pattern. Matching takes one step for each character, whatever the pattern.
"""

import struct
from array import array
from bisect import bisect_right
from collections.abc import Sequence
from functools import lru_cache

from node.errors import PreconditionFailed

_HEAD = struct.Struct(">HH")  # states, classes of characters
CACHED_PATTERNS_MAX = 1024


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
