"""A table that tells whether a name matches: what a pattern of a policy becomes.

All replicas must agree which queues a policy is for. Python's own regular expressions differ from version to version,
and some patterns take them hours. So who asks for a policy compiles its pattern to this table (`compiler.py`), and the
table stands in the log beside the pattern. `apply` only walks through it: one step for each character, whatever the
pattern was.
"""

import struct
from array import array
from bisect import bisect_right
from collections.abc import Sequence
from functools import lru_cache

from node.errors import PreconditionFailed

_HEAD = struct.Struct(">HH")  # states, classes of characters
TABLES_KEPT_MAX = 1024


class Automaton:
    """Reads a name character by character, beginning in state 0.

    Args:
        bounds: the first code point of each class of characters but the first one, ascending.
        rows: for each state, the next state by class.
        accepting: for each state, whether a name may end there.
    """

    __slots__ = ("_accepting", "_bounds", "_is_decided", "_rows")

    def __init__(
        self, bounds: Sequence[int], rows: Sequence[Sequence[int]], accepting: Sequence[bool]
    ) -> None:
        self._bounds = bounds
        self._rows = rows
        self._accepting = accepting
        # No character leads out of such a state: the rest of the name does not matter.
        self._is_decided = [set(row) == {state} for state, row in enumerate(rows)]

    def matches(self, name: str) -> bool:
        """Whether the pattern is found in the name."""
        state = 0
        for character in name:
            if self._is_decided[state]:
                break
            state = self._rows[state][bisect_right(self._bounds, ord(character))]
        return self._accepting[state]

    def encode(self) -> bytes:
        """The table as it stands in the log."""
        bounds = struct.pack(f">{len(self._bounds)}I", *self._bounds)
        cells = [cell for row in self._rows for cell in row]
        return b"".join(
            (
                _HEAD.pack(len(self._rows), len(self._bounds) + 1),
                bounds,
                bytes(self._accepting),
                struct.pack(f">{len(cells)}H", *cells),
            )
        )


@lru_cache(TABLES_KEPT_MAX)
def decode_automaton(data: bytes) -> Automaton:
    """What `Automaton.encode` made. Raises 406 if the octets are no such table."""
    try:
        states, classes = _HEAD.unpack_from(data)
        bounds = struct.unpack_from(f">{classes - 1}I", data, _HEAD.size)
        at = _HEAD.size + 4 * (classes - 1)
        accepting = [octet == 1 for octet in data[at : at + states]]
        cells = struct.unpack(f">{states * classes}H", data[at + states :])
    except struct.error as error:
        raise PreconditionFailed(f"damaged pattern: {error}") from None
    if not states or len(accepting) != states or max(cells) >= states:
        raise PreconditionFailed("damaged pattern")
    rows = [array("H", cells[start : start + classes]) for start in range(0, len(cells), classes)]
    return Automaton(bounds, rows, accepting)
