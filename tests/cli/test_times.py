"""Points in time on the command line."""

import argparse
import datetime as dt
import time

import pytest

from node.cli.times import format_local_time, parse_time_ms

NOW = dt.datetime.fromisoformat("2026-03-01T23:30Z")


@pytest.fixture(autouse=True)
def central_europe():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.parametrize(
    ("text", "local"),
    [
        ("now", "2026-03-02T00:30:00+01:00"),
        ("1h30m", "2026-03-01T23:00:00+01:00"),
        ("10min", "2026-03-02T00:20:00+01:00"),
        ("2D ago", "2026-02-28T00:30:00+01:00"),
        ("999999w", "1970-01-01T01:00:00+01:00"),
        ("0:05", "2026-03-02T00:05:00+01:00"),
        ("22:00 UTC", "2026-03-01T23:00:00+01:00"),
        ("yesterday", "2026-03-01T00:00:00+01:00"),
        ("yesterday 22:00:07", "2026-03-01T22:00:07+01:00"),
        ("2025-07-01", "2025-07-01T00:00:00+02:00"),
        ("2025-07-01 09:30 -0500", "2025-07-01T16:30:00+02:00"),
        ("2025-10-26T00:30:00.000Z", "2025-10-26T02:30:00+02:00"),
    ],
)
def test_moment_is_read_as_people_write_it(text, local):
    assert format_local_time(parse_time_ms(text, NOW)) == local
    assert parse_time_ms(local) == parse_time_ms(text, NOW)


@pytest.mark.parametrize(
    "text",
    ["", "90", "5M", "Z", "-1h", "25:00", "2026-02-30", "9:30 EST", "2025-10-26 02:30", "2025-03-30 02:30"],
)
def test_moment_is_refused_when_invalid_or_ambiguous(text):
    with pytest.raises(argparse.ArgumentTypeError):
        parse_time_ms(text, NOW)
