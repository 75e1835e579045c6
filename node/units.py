"""Durations, sizes and rates as people write them: 1h30m, 10GiB, 600/min. Nothing else in Warren parses one.

Each parser raises ValueError with one line that names the value and shows a right one. docs/reference/units.md has the
spellings for users.
"""

import re
from fractions import Fraction
from typing import Final, Literal, NamedTuple, TypeGuard

DAY_MS: Final = 86_400_000
TEXT_CHARS_MAX: Final = 200
"""Of one quantity. A client can send a megabyte of digits, and converting those would stall the node."""


class TimeUnit(NamedTuple):
    word: str
    ms: int
    symbols: tuple[str, ...]


TIME_UNITS: Final = (
    TimeUnit("year", 365 * DAY_MS, ("y", "Y")),
    TimeUnit("month", 30 * DAY_MS, ("mo", "M")),
    TimeUnit("week", 7 * DAY_MS, ("w",)),
    TimeUnit("day", DAY_MS, ("d", "D")),
    TimeUnit("hour", 3_600_000, ("h", "hr", "hrs")),
    TimeUnit("minute", 60_000, ("m", "min", "mins")),
    TimeUnit("second", 1000, ("s", "sec", "secs")),
    TimeUnit("millisecond", 1, ("ms",)),
)
"""`Y`, `M` and `D` are RabbitMQ's, for the age of a stream. Case counts, because `m` is a minute."""
TIME_UNITS_BY_NAME: Final = {
    name: unit for unit in TIME_UNITS for name in (*unit.symbols, unit.word, f"{unit.word}s")
}
_EXACT_TIME_UNITS: Final = [unit for unit in TIME_UNITS if unit.ms <= DAY_MS]
_SIZE_PREFIXES: Final = "KMGTP"
"""There is no E for exabytes, because 1e+09 is how many tools write a number."""

_NUMBER: Final = r"[0-9]+(?:\.[0-9]+)?"
_DURATION_PART: Final = re.compile(rf"({_NUMBER}) *([A-Za-z]+) *")
_DURATION: Final = re.compile(f"(?:{_DURATION_PART.pattern})+")
_SIZE: Final = re.compile(
    rf"({_NUMBER}(?:e[+-]?[0-9]{{1,2}})?)\s*(?:([{_SIZE_PREFIXES}])(i?))?(b|bytes?)?",
    re.ASCII | re.IGNORECASE,
)
_RATE: Final = re.compile(r"(.+?)(?:/| per )(.+)")


class Rate(NamedTuple):
    """So many in a period, both as they were written."""

    amount: Fraction
    period_ms: int


class AmbiguousUnit(ValueError):
    def __init__(self, value: object) -> None:
        super().__init__(f"{_quote(value)} is ambiguous: write min for minutes, or mo for months")


def has_unit(value: object) -> TypeGuard[str]:
    """Whether it is a text with a letter. A bare number is left to the rules of the place that takes it."""
    return isinstance(value, str) and any(map(str.isalpha, value[:TEXT_CHARS_MAX]))


# --- durations ---------------------------------------------------------------------------------------


def parse_duration_ms(value: object, *, is_age: bool = False) -> int:
    """Read a duration that has its unit, such as 7d, 1h30m, 1.5h or "10 minutes".

    Only an age, such as RabbitMQ's x-max-age, takes `M` for a month. Elsewhere it is more likely meant as a minute,
    and `warren remove --newer 10M` must not empty a queue.
    """
    total_ms = sum(Fraction(number) * unit.ms for number, unit in _split_duration(value, is_age=is_age))
    if total_ms.denominator != 1:
        raise ValueError(f"{_quote(value)} is not a whole number of milliseconds")
    return int(total_ms)


def parse_duration_in(unit: Literal["ms", "s"], value: object) -> int:
    """Read a duration for a place that counts in `unit`. The result has that unit, and so has a bare number."""
    text, counted = _text_of(value), TIME_UNITS_BY_NAME[unit]
    if text.isascii() and text.isdigit():
        return int(text)
    count, rest_ms = divmod(parse_duration_ms(value), counted.ms)
    if rest_ms:
        raise ValueError(f"{_quote(value)} is not a whole number of {counted.word}s")
    return count


def _split_duration(value: object, *, is_age: bool) -> list[tuple[str, TimeUnit]]:
    text = _text_of(value)
    parts = _DURATION_PART.findall(text)
    if not _DURATION.fullmatch(text) or any(name not in TIME_UNITS_BY_NAME for _, name in parts):
        raise ValueError(f"{_quote(value)} is not a duration, such as 30s, 10min, 1h30m or 7d")
    if any(name == "M" for _, name in parts) and not (is_age and len(parts) == 1):
        raise AmbiguousUnit(value)
    return [(number, TIME_UNITS_BY_NAME[name]) for number, name in parts]


def format_duration(ms: int) -> str:
    """Exactly, and in words that `parse_duration_ms` reads back: "1 hour 30 minutes", "300 days"."""
    parts = []
    for unit in _EXACT_TIME_UNITS:
        count, ms = divmod(ms, unit.ms)
        if count:
            parts.append(_with_noun(str(count), unit.word))
    return " ".join(parts) or "0 seconds"


def spell_duration(text: str) -> str:
    """A duration in the units in which it was written, as words: 10M is "10 months"."""
    return " ".join(_with_noun(number, unit.word) for number, unit in _split_duration(text, is_age=True))


# --- sizes -------------------------------------------------------------------------------------------


def parse_size(value: object, *, is_letter_binary: bool = False) -> int:
    """Read a number of bytes, such as 1073741824, 1.073741824e+09, 64MiB, 1.5 GB or 8Gi.

    KB, MB and so on are powers of 1000, and KiB, MiB and so on are powers of 1024. The whole text must be a size: of
    "1,5GB" a lenient reader takes the 1, and a node would live with one byte.

    Args:
        value: a text or a number.
        is_letter_binary: 1G is 1GiB, as in rabbitmq.conf. Else it is 1GB, as in Kubernetes.
    """
    if match := _SIZE.fullmatch(_text_of(value)):
        number, prefix, binary, noun = match.groups("")
        base = 1024 if binary or (is_letter_binary and not noun) else 1000
        size = Fraction(number) * base ** (_SIZE_PREFIXES.index(prefix.upper()) + 1 if prefix else 0)
        if prefix or size.denominator == 1:
            return int(size)
    raise ValueError(f"{_quote(value)} is not a size in bytes, such as 1073741824 or 64MiB")


def format_size(size_bytes: int) -> str:
    """For people, rounded to one decimal: "512 bytes", "1.5 MiB", "10 GiB". A round decimal size stays one: "10 MB"."""
    if size_bytes < 1000:
        return _with_noun(str(size_bytes), "byte")
    is_decimal = size_bytes % 1000 == 0 and len(str(size_bytes).rstrip("0")) <= 2
    base, power = 1000 if is_decimal else 1024, 1
    while power < len(_SIZE_PREFIXES) and round(size_bytes / base**power, 1) >= base:
        power += 1
    number = f"{size_bytes / base**power:.1f}".removesuffix(".0")
    return f"{number} {_SIZE_PREFIXES[power - 1]}{'B' if is_decimal else 'iB'}"


# --- rates -------------------------------------------------------------------------------------------


def parse_rate(value: object, *, of_bytes: bool = False) -> Rate:
    """Read a rate, such as 20/s, 600/min, 100/15m or 0.5/s. With `of_bytes`, its amount is a size: 64MiB/s."""
    match = _RATE.fullmatch(_text_of(value))
    amount, period = (match[1].strip(), match[2].strip()) if match else ("", "")
    try:
        period_ms = parse_duration_ms(f"1{period}" if period.isalpha() else period)
        if period_ms and (of_bytes or re.fullmatch(_NUMBER, amount)):
            return Rate(Fraction(parse_size(amount) if of_bytes else amount), period_ms)
    except AmbiguousUnit:
        raise AmbiguousUnit(value) from None
    except ValueError:
        pass
    examples = "64MiB/s or 1GB/min" if of_bytes else "20/s, 600/min or 100/15m"
    raise ValueError(f"{_quote(value)} is not a rate, such as {examples}")


def parse_bytes_per_s(value: object) -> int:
    """Read a rate of bytes, such as 1GB/min. A size alone counts for each second."""
    if not _RATE.fullmatch(_text_of(value)):
        return parse_size(value)
    rate = parse_rate(value, of_bytes=True)
    return rate.amount * 1000 // rate.period_ms


def format_rate(rate: Rate) -> str:
    """In words that `parse_rate` reads back: "600 per minute", "100 per 15 minutes"."""
    period = format_duration(rate.period_ms * rate.amount.denominator)
    return f"{rate.amount.numerator} per {period.removeprefix('1 ') if period.count(' ') == 1 else period}"


def _text_of(value: object) -> str:
    """Empty for what is too long, which no parser takes."""
    text = str(value).strip() if isinstance(value, str | int | float) else ""
    return text if len(text) <= TEXT_CHARS_MAX else ""


def _quote(value: object) -> str:
    shown = repr(value)
    return shown if len(shown) <= 60 else f"{shown[:60]}..."


def _with_noun(number: str, noun: str) -> str:
    return f"{number} {noun}{'' if number == '1' else 's'}"
