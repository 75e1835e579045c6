"""Times as people write them on a command line, and as they read them in an answer."""

import argparse
import datetime as dt
import re
from collections.abc import Mapping, Sequence
from typing import Final

from node.units import AmbiguousUnit, format_duration, parse_duration_ms
lazy from node.broker.quantities import spell_milliseconds

TIME_HELP: Final = (
    "an age such as 1h30m or 2d, or a time such as 09:30, 'yesterday 22:00' or 2026-03-01T09:30Z"
)

_MOMENTS_MS: Final = range(10**12, 10**14)
"""From 2001 on. As a duration, such a number would be more than 31 years."""
_TIME: Final = re.compile(
    r"(?P<day>\d{4}-\d\d-\d\d|today|yesterday)?[T ]?"
    r"(?:(?P<hour>\d\d?)(?P<rest>:[\d:.,]+))? ?(?P<zone>Z|UTC|[+-][\d:]+)?"
)


def parse_time_ms(text: str, now: dt.datetime | None = None) -> int:
    """An argparse type: ms since 1970. A time without a zone is local, and one without a day is today's."""
    now = now or dt.datetime.now(dt.UTC)
    if (age_ms := _parse_age_ms(text)) is not None:
        return max(round(now.timestamp() * 1000) - age_ms, 0)
    try:
        moment = _parse_time(text, now)
        moment_s, other_s = moment.timestamp(), moment.replace(fold=1).timestamp()
    except ValueError, OverflowError:
        raise argparse.ArgumentTypeError(f"{text!r} is not {TIME_HELP}") from None
    if moment_s != other_s:
        raise argparse.ArgumentTypeError(f"the clocks change at {text!r}: add the zone, such as +01:00")
    return max(round(moment_s * 1000), 0)


def _parse_age_ms(text: str) -> int | None:
    try:
        return 0 if text == "now" else parse_duration_ms(text.removesuffix("ago"))
    except AmbiguousUnit as error:
        raise argparse.ArgumentTypeError(str(error)) from None
    except ValueError:
        return None


def _parse_time(text: str, now: dt.datetime) -> dt.datetime:
    match = _TIME.fullmatch(text)
    if match is None or not (match["day"] or match["hour"]):
        raise ValueError(text)
    day, hour, rest, zone = match.groups("")
    time = dt.time.fromisoformat(f"{hour:0>2}{rest or ':00'}{zone.replace('UTC', 'Z')}")
    if day[:1].isdigit():
        return dt.datetime.combine(dt.date.fromisoformat(day), time)
    return dt.datetime.combine(now.astimezone(time.tzinfo).date() - dt.timedelta(day == "yesterday"), time)


def format_local_time(ms: int) -> str:
    """Local time with its zone, which `parse_time_ms` reads back."""
    return dt.datetime.fromtimestamp(ms // 1000, dt.UTC).astimezone().isoformat()


def spell_times(field: str, value: object) -> object:
    """The value of a dotted field of the API, with words for each number in it that is a time by its name."""
    if isinstance(value, Mapping):
        return {name: spell_times(f"{field}.{name}", part) for name, part in value.items()}
    if isinstance(value, list):
        return [spell_times(field, part) for part in value]
    if isinstance(value, bool) or not isinstance(value, int | float) or value < 0:
        return value
    name = re.sub(r"\.(value|p\d+)$", "", field).rpartition(".")[2]
    is_in_s = name.endswith(("_s", "_timestamp")) and not name.endswith("_per_s")
    ms = round(value * 1000 if is_in_s else value)
    if ms in _MOMENTS_MS and (is_in_s or name.endswith(("_ms", "_at", "since"))):
        return format_local_time(ms)
    if name.endswith("_ms") and ms < 1000:
        return f"{value:g} ms"
    if is_in_s or name.endswith("_ms"):
        return format_duration(ms)
    return spell_milliseconds(name, value) or value


def format_span(seconds: int, units: Sequence[str] = ("d", "h", "min")) -> str:
    """In the largest unit of which it has two. `units` are the words for days, hours and minutes."""
    for unit_s, unit in zip((86_400, 3_600, 60), units, strict=True):
        if seconds >= 2 * unit_s:
            return f"{seconds // unit_s} {unit}"
    return f"{seconds} s"
