"""The three parsers read what people write, refuse the rest in one line, and read back what is formatted."""

import random
from collections.abc import Callable
from fractions import Fraction
from functools import partial

import pytest

from node import units
from node.units import DAY_MS, Rate

CASES = 2000
MS_BY_SPELLING = {
    "ms": 1, "s": 1000, "sec": 1000, "seconds": 1000, "m": 60_000, "min": 60_000, "minute": 60_000, "h": 3_600_000,
    "hours": 3_600_000, "d": DAY_MS, "D": DAY_MS, "days": DAY_MS, "w": 7 * DAY_MS, "mo": 30 * DAY_MS,
    "y": 365 * DAY_MS, "Y": 365 * DAY_MS,
}  # fmt: skip
PARSERS: list[Callable[[object], object]] = [
    units.parse_duration_ms,
    partial(units.parse_duration_in, "s"),
    units.parse_size,
    units.parse_rate,
    units.parse_bytes_per_s,
]


def test_duration_is_the_sum_of_its_parts() -> None:
    rng = random.Random(1)
    for _ in range(CASES):
        parts = [(rng.randrange(1000), rng.choice([*MS_BY_SPELLING])) for _ in range(rng.randint(1, 4))]
        gap = rng.choice(["", " "])
        text = gap.join(f"{count}{gap}{unit}" for count, unit in parts)
        expected_ms = sum(count * MS_BY_SPELLING[unit] for count, unit in parts)
        assert units.parse_duration_ms(text) == expected_ms, text
        assert units.parse_duration_ms(units.spell_duration(text)) == expected_ms, text
        assert units.parse_duration_ms(units.format_duration(expected_ms)) == expected_ms, text


def test_formatted_size_is_near_and_formatted_rate_is_exact() -> None:
    rng = random.Random(2)
    for _ in range(CASES):
        size = rng.randrange(1 << rng.randint(1, 58))
        assert abs(units.parse_size(units.format_size(size)) - size) <= size * 0.06
        rate = Rate(
            Fraction(rng.randint(1, 999), rng.choice([1, 2, 10])), rng.choice([*MS_BY_SPELLING.values()])
        )
        again = units.parse_rate(units.format_rate(rate))
        assert again.amount / again.period_ms == rate.amount / rate.period_ms


def test_any_text_is_read_or_refused_in_one_short_line() -> None:
    rng = random.Random(3)
    pieces = [*"0159.eE-+/ \n\x1b٣²kMiGB", *MS_BY_SPELLING, " per ", "9" * 5000, "\ud800"]
    errors = []
    for _ in range(CASES):
        text = "".join(rng.choices(pieces, k=rng.randint(0, 6)))
        for parse in PARSERS:
            try:
                parse(text)
            except ValueError as error:
                errors.append(str(error))
    assert CASES < len(errors) < CASES * len(PARSERS)
    assert [each for each in errors if not each.isprintable() or len(each) > 140] == []


def test_bare_number_has_the_unit_of_its_place() -> None:
    assert [units.parse_duration_in("s", each) for each in ("90", 90, "1.5min", "90000ms")] == [90] * 4
    assert units.parse_duration_in("ms", "90") == 90
    with pytest.raises(ValueError, match="'90' is not a duration, such as 30s"):
        units.parse_duration_ms("90")
    with pytest.raises(ValueError, match="'1500ms' is not a whole number of seconds"):
        units.parse_duration_in("s", "1500ms")


@pytest.mark.parametrize("text", ["", "h", "-1h", "1h30", "1H", "1,5h", ".5h", "1e3s", "7W", "1h/s", "٣s"])
def test_duration_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="is not a duration"):
        units.parse_duration_ms(text, is_age=True)


def test_capital_m_is_a_month_only_as_an_age() -> None:
    assert units.parse_duration_ms("10M", is_age=True) == 300 * DAY_MS
    assert units.spell_duration("10M") == "10 months"
    for read in (
        lambda: units.parse_duration_ms("10M"),
        lambda: units.parse_duration_ms("1h30M", is_age=True),
        lambda: units.parse_rate("600/M"),
    ):
        with pytest.raises(ValueError, match="is ambiguous: write min for minutes, or mo for months"):
            read()


def test_single_letter_of_a_size_is_decimal_except_for_rabbitmq() -> None:
    assert [units.parse_size(each) for each in ("1G", "1GB", "1GiB")] == [10**9, 10**9, 1 << 30]
    binary = [units.parse_size(each, is_letter_binary=True) for each in ("1G", "1GB", "1GiB")]
    assert binary == [1 << 30, 10**9, 1 << 30]


def test_rate_of_bytes_counts_for_a_second() -> None:
    assert [units.parse_bytes_per_s(each) for each in ("1MB", "1MB/s", "60 MB per minute")] == [10**6] * 3


def test_words() -> None:
    assert [units.format_duration(each) for each in (0, 1, 5_400_000, 300 * DAY_MS)] == [
        "0 seconds", "1 millisecond", "1 hour 30 minutes", "300 days",
    ]  # fmt: skip
    assert [units.format_size(each) for each in (1, 999, 1536, (1 << 20) - 1, 10 << 30, 10**7)] == [
        "1 byte", "999 bytes", "1.5 KiB", "1 MiB", "10 GiB", "10 MB",
    ]  # fmt: skip
    assert [units.format_rate(units.parse_rate(each)) for each in ("600/m", "100/15m", "0.5/s", "1/90m")] == [
        "600 per minute", "100 per 15 minutes", "1 per 2 seconds", "1 per 1 hour 30 minutes",
    ]  # fmt: skip
