"""Reads the JSON of a request. Clients of the node need not wait for it, however long it is, and it has a bound.

Python's parser holds up the event loop until it is done, which takes seconds for 32 MiB of small values. So a long text
is read in steps: Python's parser reads each text and each number, and lists and objects are put together here.
"""

import json
import re
from collections.abc import Callable, Generator
from functools import partial
from typing import Any, Final

from node.limits import JSON_DEPTH_MAX
from node.message.table_size import is_deeper
from node.system.cooperative import yield_if_due

SHORT_BYTES: Final = 32 << 10
"""Python's parser needs less than a millisecond for that."""
VALUES_MAX: Final = 20_000
"""Each takes up to 230 bytes of memory, and some microseconds."""
VALUES_OF_ADMINISTRATOR_MAX: Final = 1_000_000
"""Definitions with 80,000 queues have fewer."""
STEP: Final = 100
"""So many values are read before somebody looks at the clock."""

OnRepeated = Callable[[str], None] | None

_blank = re.compile(r"[ \t\n\r]*")
_value = json.JSONDecoder().scan_once  # type: ignore[attr-defined]  # typeshed does not know it


class TooManyValues(Exception):
    """The text may be right, but it is too much."""


class TooDeep(ValueError):
    """Lists and objects nest deeper than the limit."""

    def __init__(self) -> None:
        super().__init__(f"the JSON is nested too deep: the limit is {JSON_DEPTH_MAX} levels")


async def read_json(
    raw: bytes | bytearray, values_max: int = VALUES_MAX, on_repeated: OnRepeated = None
) -> Any:
    """Read a text in JSON.

    Args:
        values_max: a short text may have more.
        on_repeated: gets each key that its object has already. Then the first value counts, as in RabbitMQ.
            None: the last one counts.

    Raises:
        ValueError: it is none.
        TooDeep, TooManyValues
    """
    if len(raw) <= SHORT_BYTES:
        try:
            value = json.loads(raw, object_pairs_hook=partial(_make_object, on_repeated))
        except RecursionError:
            raise TooDeep from None
        if is_deeper(value, JSON_DEPTH_MAX):
            raise TooDeep
        return value
    steps = _read(raw.decode(json.detect_encoding(raw), "surrogatepass"), values_max, on_repeated)
    while True:
        try:
            next(steps)
        except StopIteration as end:
            return end.value
        await yield_if_due()


def _make_object(on_repeated: OnRepeated, pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    made: dict[str, Any] = {}
    for key, value in pairs:
        if on_repeated is not None and key in made:
            on_repeated(key)
        else:
            made[key] = value
    return made


class _Open:
    """A list or an object that has not ended."""

    __slots__ = ("_key", "_on_repeated", "_value", "end")

    def __init__(self, value: Any, end: str, on_repeated: OnRepeated) -> None:
        self._on_repeated = on_repeated
        self._value = value
        self._key = ""
        self.end = end

    def begin(self, text: str, at: int) -> int:
        """Go to where the next value begins; in an object, its key comes first."""
        if self.end == "}":
            if text[at : at + 1] != '"':
                raise ValueError(f"there is no key at {at}")
            self._key, at = _read_value(text, at)
            if text[at : at + 1] != ":":
                raise ValueError(f"there is no colon at {at}")
            at = _skip(text, at + 1)
        return at

    def put(self, value: Any) -> None:
        if self.end != "}":
            self._value.append(value)
        elif self._on_repeated is not None and self._key in self._value:
            self._on_repeated(self._key)
        else:
            self._value[self._key] = value


def _read(text: str, values_max: int, on_repeated: OnRepeated) -> Generator[None, None, Any]:
    """Read the text in steps of a few values, and return what it says."""
    whole: list[Any] = []
    opened = [_Open(whole, "", on_repeated)]
    at = _skip(text, 0)
    for count in range(values_max):
        if count % STEP == 0:
            yield
        sign = text[at : at + 1]
        if sign in ("[", "{"):
            value: Any
            value, end = ([], "]") if sign == "[" else ({}, "}")
            opened[-1].put(value)
            opened.append(_Open(value, end, on_repeated))
            at = _skip(text, at + 1)
            if len(opened) - 1 > JSON_DEPTH_MAX:
                raise TooDeep
            if text[at : at + 1] != end:
                at = opened[-1].begin(text, at)
                continue
        else:
            value, at = _read_value(text, at)
            opened[-1].put(value)
        while len(opened) > 1 and text[at : at + 1] == opened[-1].end:
            opened.pop()
            at = _skip(text, at + 1)
        if len(opened) == 1:
            if at != len(text):
                raise ValueError(f"the value ends at {at}, and the text does not")
            return whole[0]
        if text[at : at + 1] != ",":
            raise ValueError(f"there is no comma at {at}")
        at = opened[-1].begin(text, _skip(text, at + 1))
    raise TooManyValues(f"the body has more than {values_max} values")


def _read_value(text: str, at: int) -> tuple[Any, int]:
    """Read a text, a number or a word, and the blanks behind it."""
    try:
        value, at = _value(text, at)
    except StopIteration:
        raise ValueError(f"there is no value at {at}") from None
    return value, _skip(text, at)


def _skip(text: str, at: int) -> int:
    found = _blank.match(text, at)
    assert found is not None, "it matches nothing, too"
    return found.end()
