"""Sizes in bytes as people and their tools write them: 1073741824, 1.073741824e+09, 64MiB, 1.5 GB, 8Gi."""

import re
from fractions import Fraction

from pydantic import ByteSize, TypeAdapter, ValidationError

_SIZE = re.compile(r"(\d+(?:\.\d+)?(?:e[+-]?\d{1,2})?)\s*(?:([kmgt])(i?))?b?", re.ASCII | re.IGNORECASE)
_LOOSE_SIZE = re.compile(r"[+-]?[\d_]*\.?\d+(\s*(?!e[+-]?\d)[a-z].*|\s+#.*)?", re.IGNORECASE)
"""A complete number: only a unit or a comment follows it."""
_POWERS = {"k": 1, "m": 2, "g": 3, "t": 4}


def parse_size(value: object) -> int:
    """Read a number of bytes, with or without a unit.

    The whole text must be a size: of "1,5GB" a lenient reader takes the 1, and a node would live with one byte.
    There is no unit E for exabytes, because 1e+09 is how many tools write a number.

    Args:
        value: a text or a number; K, M, G and T are powers of 1000, Ki, Mi, Gi and Ti powers of 1024.

    Raises:
        ValueError: with the reason.
    """
    match = _SIZE.fullmatch(str(value).strip())
    if match is not None:
        number, unit, binary = match.groups()
        size = Fraction(number) * (1024 if binary else 1000) ** _POWERS.get((unit or "").lower(), 0)
        if unit or size.denominator == 1:
            return int(size)
    raise ValueError(f"{value!r} is not a size in bytes, such as 1073741824 or 64MiB")


def parse_loose_size(value: object) -> int:
    """Read a size as `parse_size` does, or else as Warren 0.1 did: also .5GB, 1PiB, 8 Mbit, 1_000 and "1GB free".

    Raises:
        ValueError: it is no size, or only the beginning of its number would be read, as of "1,5GB".
    """
    try:
        return parse_size(value)
    except ValueError as error:
        if not _LOOSE_SIZE.fullmatch(str(value).strip()):
            raise
        try:
            return int(TypeAdapter(ByteSize).validate_python(value))
        except ValidationError:
            raise error from None
