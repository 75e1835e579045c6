"""The types of all settings that are a duration, a size or a rate. `node.units` reads them."""

from functools import partial
from typing import Annotated, Literal

from pydantic import BeforeValidator

from node.units import has_unit, parse_bytes_per_s, parse_duration_in, parse_size


def _read_duration(unit: Literal["ms", "s"], value: object) -> object:
    """A number without a unit is left to pydantic, which also takes 60.0 and 1_000."""
    return parse_duration_in(unit, value) if has_unit(value) else value


MillisecondsField = Annotated[int, BeforeValidator(partial(_read_duration, "ms"))]
SecondsField = Annotated[int, BeforeValidator(partial(_read_duration, "s"))]
SizeField = Annotated[int, BeforeValidator(parse_size)]
BytesPerSecondField = Annotated[int, BeforeValidator(parse_bytes_per_s)]
