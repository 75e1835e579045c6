"""The types of all settings that are a duration, a size or a rate. `node.units` reads them."""

import re
from collections.abc import Callable
from functools import partial
from typing import Annotated, Literal

from pydantic import BeforeValidator, ByteSize, TypeAdapter, ValidationError

from node.units import has_unit, parse_bytes_per_s, parse_duration_in, parse_size

_LOOSE_SIZE = re.compile(r"[+-]?[\d_]*\.?\d+(\s*(?!e[+-]?\d)[a-z].*|\s+#.*)?", re.IGNORECASE)
"""A complete number: only a unit or a comment follows it."""


def _read_duration(unit: Literal["ms", "s"], value: object) -> object:
    """A number without a unit is left to pydantic, which also takes 60.0 and 1_000."""
    return parse_duration_in(unit, value) if has_unit(value) else value


def _read_bytes(parse: Callable[[object], int], value: object) -> int:
    try:
        return parse(value)
    except ValueError:
        if (size := _read_as_first_release(value)) is None:
            raise
        return size


def _read_as_first_release(value: object) -> int | None:
    """Warren 0.1 left sizes to pydantic, so settings also take .5GB, 8 Mbit, 1_000 and "1GB free".

    None: it is no size, or only the beginning of its number would be read, as of "1,5GB".
    """
    if not _LOOSE_SIZE.fullmatch(str(value).strip()):
        return None
    try:
        return int(TypeAdapter(ByteSize).validate_python(value))
    except ValidationError:
        return None


def note_on_loose_size(name: str, value: object) -> str:
    """A warning if the setting `name` has a size that is only accepted because Warren 0.1 did. Else empty."""
    if "_bytes_" not in name or value is False:
        return ""
    try:
        (parse_bytes_per_s if "_per_s_" in name else parse_size)(value)
    except ValueError:
        return f"{value!r} is read as {_read_as_first_release(value)} bytes; write sizes such as 64MiB"
    return ""


MillisecondsField = Annotated[int, BeforeValidator(partial(_read_duration, "ms"))]
SecondsField = Annotated[int, BeforeValidator(partial(_read_duration, "s"))]
SizeField = Annotated[int, BeforeValidator(partial(_read_bytes, parse_size))]
BytesPerSecondField = Annotated[int, BeforeValidator(partial(_read_bytes, parse_bytes_per_s))]
