"""Parses a JSON body cooperatively, within limits on depth and on the number of values.

`json.loads` would block the event loop for seconds on 32 MiB of small values. So a long body is parsed in steps:
Python's scanner reads the scalars and short runs of objects, and the rest is assembled here.
"""

import json
import re
from collections.abc import Generator
from functools import partial
from typing import Any, Final

from node.limits import JSON_DEPTH_MAX
from node.management.definitions.files import OnRepeatedKey, dict_from_pairs
from node.message.nesting import is_deeper
from node.system.cooperative import yield_if_due

ONE_SHOT_BYTES_MAX: Final = 32 << 10
"""Python's parser needs less than a millisecond for that."""
VALUES_MAX: Final = 20_000
"""Each takes up to 230 bytes of memory, and some microseconds."""
VALUES_OF_ADMINISTRATOR_MAX: Final = 1_000_000
"""Definitions with 80,000 queues have fewer."""
VALUES_PER_STEP: Final = 100
"""Values parsed between two checks of the time slice."""
OBJECT_BATCH_CHARS_MAX: Final = 4096
"""Characters of the objects that are parsed at once."""

_run = re.compile(r"[^][]*\}(?=\s*,\s*\{)")
"""Probably some whole objects of a list. If they parse, they are."""
_whitespace = re.compile(r"[ \t\n\r]*")
_value = json.JSONDecoder().scan_once  # type: ignore[attr-defined]  # typeshed does not know it


class TooManyValues(Exception):
    """The JSON may be valid, but exceeds the limit on values."""


class TooDeep(ValueError):
    """Lists and objects nest deeper than the limit."""

    def __init__(self) -> None:
        super().__init__(f"the JSON is nested too deep: the limit is {JSON_DEPTH_MAX} levels")


async def read_json(
    raw: bytes | bytearray, values_max: int = VALUES_MAX, on_repeated: OnRepeatedKey = None
) -> Any:
    """Parse JSON.

    Args:
        values_max: not enforced up to `ONE_SHOT_BYTES_MAX`.
        on_repeated: called for each duplicate key; the first value then wins, as in RabbitMQ. None: the last wins.

    Raises:
        ValueError: invalid JSON.
        TooDeep, TooManyValues
    """
    if len(raw) <= ONE_SHOT_BYTES_MAX:
        try:
            value = json.loads(raw, object_pairs_hook=partial(dict_from_pairs, on_repeated))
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


class _Container:
    """A list or object whose closing bracket has not been reached."""

    __slots__ = ("_key", "_on_repeated", "_value", "end")

    def __init__(self, value: Any, end: str, on_repeated: OnRepeatedKey) -> None:
        self._on_repeated = on_repeated
        self._value = value
        self._key = ""
        self.end = end

    def begin(self, text: str, at: int) -> int:
        """Advance to the next value, reading its key first in an object."""
        if self.end == "}":
            if text[at : at + 1] != '"':
                raise ValueError(f"there is no key at {at}")
            self._key, at = _read_value(text, at)
            if text[at : at + 1] != ":":
                raise ValueError(f"there is no colon at {at}")
            at = _skip_whitespace(text, at + 1)
        return at

    def extend(self, values: list[Any]) -> None:
        self._value += values

    def put(self, value: Any) -> None:
        if self.end != "}":
            self._value.append(value)
        elif self._on_repeated is not None and self._key in self._value:
            self._on_repeated(self._key)
        else:
            self._value[self._key] = value


def _read(text: str, values_max: int, on_repeated: OnRepeatedKey) -> Generator[None, None, Any]:
    """Parse the text, yielding every `VALUES_PER_STEP` values."""
    root: list[Any] = []
    stack = [_Container(root, "", on_repeated)]
    at = _skip_whitespace(text, 0)
    count = tried = 0  # no run is looked for before `tried`
    while count < values_max:
        if count % VALUES_PER_STEP == 0:
            yield
        sign = text[at : at + 1]
        if sign == "{" and at >= tried and stack[-1].end == "]":
            yield
            if run := _read_object_batch(text, at, JSON_DEPTH_MAX + 2 - len(stack)):
                stack[-1].extend(run[0])
                count, at = count + run[1], run[2]
                continue
            tried = at + OBJECT_BATCH_CHARS_MAX
        count += 1
        if sign in ("[", "{"):
            value: Any
            value, end = ([], "]") if sign == "[" else ({}, "}")
            stack[-1].put(value)
            stack.append(_Container(value, end, on_repeated))
            at = _skip_whitespace(text, at + 1)
            if len(stack) - 1 > JSON_DEPTH_MAX:
                raise TooDeep
            if text[at : at + 1] != end:
                at = stack[-1].begin(text, at)
                continue
        else:
            value, at = _read_value(text, at)
            stack[-1].put(value)
        while len(stack) > 1 and text[at : at + 1] == stack[-1].end:
            stack.pop()
            at = _skip_whitespace(text, at + 1)
        if len(stack) == 1:
            if at != len(text):
                raise ValueError(f"the value ends at {at}, and the text does not")
            return root[0]
        if text[at : at + 1] != ",":
            raise ValueError(f"there is no comma at {at}")
        at = stack[-1].begin(text, _skip_whitespace(text, at + 1))
    raise TooManyValues(f"the body has more than {values_max} values")


def _read_object_batch(text: str, at: int, depth_max: int) -> tuple[list[Any], int, int] | None:
    """Objects of a list, the number of their values, and where the next begins. None: they need a closer look."""
    sizes: list[int] = []

    def make(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        sizes.append(len(pairs))
        if len(made := dict(pairs)) < len(pairs):
            raise ValueError("a key is repeated")
        return made

    if (match := _run.match(text, at, at + OBJECT_BATCH_CHARS_MAX)) is None:
        return None
    try:
        objects = json.loads(f"[{match[0]}]", object_pairs_hook=make)
    except ValueError, RecursionError:
        return None
    comma = _skip_whitespace(text, match.end())
    if text[comma] != "," or (len(sizes) >= depth_max and is_deeper(objects, depth_max)):
        return None
    return objects, len(objects) + sum(sizes), _skip_whitespace(text, comma + 1)


def _read_value(text: str, at: int) -> tuple[Any, int]:
    """Read a scalar and the whitespace after it."""
    try:
        value, at = _value(text, at)
    except StopIteration:
        raise ValueError(f"there is no value at {at}") from None
    return value, _skip_whitespace(text, at)


def _skip_whitespace(text: str, at: int) -> int:
    match = _whitespace.match(text, at)
    assert match is not None, "it also matches the empty string"
    return match.end()
