"""Writes a percentile of waiting times, as the page does."""

from decimal import ROUND_FLOOR, Context
from typing import Final

_UNITS: Final = (
    ("d", 86_400_000, 2),
    ("h", 3_600_000, 2),
    ("min", 60_000, 2),
    ("s", 1_000, 1),
)
"""Each with its length in milliseconds, and the number from which it is used."""
_THREE_DIGITS: Final = Context(prec=3, rounding=ROUND_FLOOR)


def format_latency(ms: float | None) -> str | None:
    """Three digits, rounded down, so that the text stays close to the time and never exceeds it."""
    if ms is None:
        return None
    for unit, unit_ms, least in _UNITS:
        if ms >= least * unit_ms:
            return f"{_THREE_DIGITS.divide(int(ms), unit_ms).normalize():f} {unit}"
    return f"{int(ms)} ms"
