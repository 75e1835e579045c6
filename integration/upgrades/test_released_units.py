"""Runs the parsers of the last release beside today's: what it took keeps its meaning, and it reads what we store."""

import argparse
import datetime as dt
import json
import random
import subprocess
import sys
from collections.abc import Callable
from fractions import Fraction
from itertools import product
from typing import Any

import pytest
from pydantic import TypeAdapter

from node.broker.quantities import normalize_arguments
from node.broker.queue_arguments import AGE_MS_MAX, age_ms, rate_interval_ns
from node.cli import quantities
from node.cli.times import parse_time_ms
from node.config.quantities import BytesPerSecondField, MillisecondsField, SecondsField, SizeField
from node.fatal_errors import ConfigError
from node.runtime.rabbitmq_compat import conf_keys
from node.units import parse_duration_ms, parse_rate
from tests.compatibility.releases import NEWEST, check_out_or_skip

NOW = dt.datetime(2026, 3, 1, 12, tzinfo=dt.UTC)
NUMBERS = [
    "",
    "0",
    "1",
    "007",
    "10",
    "90",
    "1.5",
    ".5",
    "60.0",
    "1_000",
    "+5",
    "-5",
    "1e3",
    "1,5",
    "9" * 12,
    "9" * 25,
]
UNITS = [
    "", "ms", "s", "m", "min", "h", "H", "d", "D", "w", "M", "mo", "y", "Y", "B", "k", "KB", "Ki", "MB", "MiB", "g",
    "GiB", "T", "PiB", "E", "Mbit", "GB free", "MB/s", "h ago", "hago", ":30", "Z",
]  # fmt: skip
RELEASE_PROGRAM = f"""
import argparse, datetime, json, sys
sys.path.insert(0, sys.argv[1])
from pydantic import TypeAdapter
from node.broker.queue_arguments import age_ms, rate_interval_ns
from node.cli import quantities
from node.cli.times import parse_time_ms
from node.config.quantities import MillisecondsField, SecondsField
from node.fatal_errors import ConfigError
from node.runtime.rabbitmq_compat import conf_keys
from node.units import parse_bytes_per_s, parse_size

places = {{
    "stored age": age_ms, "stored rate": rate_interval_ns, "--in": quantities.duration_ms,
    "--older": quantities.duration_s, "--max-bytes": quantities.size_bytes, "--max-age": quantities.age,
    "--since": lambda text: parse_time_ms(text, {NOW!r}),
    "_s": TypeAdapter(SecondsField).validate_python, "_ms": TypeAdapter(MillisecondsField).validate_python,
    "_bytes": parse_size, "_bytes_per_s": parse_bytes_per_s,
    "rabbitmq.conf": lambda text: conf_keys.parse_size(conf_keys.ConfEntry("", text, "", "")),
}}
def read(parse, text):
    try:
        return parse(text)
    except (ValueError, argparse.ArgumentTypeError, ConfigError):
        return None
texts = json.load(sys.stdin)
json.dump({{place: {{text: read(parse, text) for text in texts}} for place, parse in places.items()}}, sys.stdout)
"""
PLACES: dict[str, Callable[[str], object]] = {
    "--in": quantities.duration_ms,
    "--older": quantities.duration_s,
    "--max-bytes": quantities.size_bytes,
    "--max-age": quantities.age,
    "--since": lambda text: parse_time_ms(text, NOW),
    "_s": TypeAdapter(SecondsField).validate_python,
    "_ms": TypeAdapter(MillisecondsField).validate_python,
    "_bytes": TypeAdapter(SizeField).validate_python,
    "_bytes_per_s": TypeAdapter(BytesPerSecondField).validate_python,
    "rabbitmq.conf": lambda text: conf_keys.parse_size(conf_keys.ConfEntry("", text, "", "")),
}
Readings = dict[str, dict[str, Any]]
"""By place and text. None: it is refused."""


def make_texts() -> list[str]:
    rng = random.Random(1)
    singles = [number + gap + unit for number, gap, unit in product(NUMBERS, ("", " "), UNITS)]
    times = [number + unit for number, unit in product(NUMBERS[:7], UNITS[:14])]
    sums = [rng.choice(("", " ")).join(rng.choices(times, k=rng.randint(2, 3))) for _ in range(1500)]
    rates = [f"{number}/{period}" for number in (*NUMBERS, "1000000000", "1000000001") for period in times]
    return [*singles, *sums, *rates, "now", "31D", "1/31D", "1/32D", "1/2678400s", "1s\n", "٣s", "1/٣s"]


TEXTS = make_texts()


def stored(name: str, text: str) -> Any:
    return normalize_arguments({name: text})[name]


@pytest.fixture(scope="module")
def release(tmp_path_factory: pytest.TempPathFactory) -> Readings:
    sources = check_out_or_skip(NEWEST, tmp_path_factory.mktemp("release"))
    rewritten = [stored(name, text) for name in ("x-max-age", "x-delivery-rate") for text in TEXTS]
    texts = json.dumps([*TEXTS, *rewritten, f"{'0' * 5000}1s", f"{'9' * 5000}Y", f"1/{'0' * 5000}1s"])
    command = [sys.executable, "-P", "-c", RELEASE_PROGRAM, str(sources)]
    readings: Readings = json.loads(subprocess.check_output(command, input=texts, text=True))
    return readings


def read(parse: Callable[[str], object], text: str) -> object:
    try:
        return parse(text)
    except ValueError, argparse.ArgumentTypeError, ConfigError:
        return None


@pytest.mark.parametrize("place", PLACES)
def test_what_the_release_took_keeps_its_meaning(release: Readings, place: str) -> None:
    taken = {text: release[place][text] for text in TEXTS if release[place][text] is not None}
    assert len(taken) >= 5
    now = {text: read(PLACES[place], text) for text in taken}
    assert now == taken


def test_apply_reads_every_text_as_the_release_does(release: Readings) -> None:
    """Also those that it refuses: replicas of both releases apply the same log."""
    for place, parse in (("stored age", age_ms), ("stored rate", rate_interval_ns)):
        assert {text: parse(text) for text in release[place]} == release[place]


def test_what_the_release_stored_is_stored_as_it_is(release: Readings) -> None:
    for place, name in (("stored age", "x-max-age"), ("stored rate", "x-delivery-rate")):
        taken = [text for text, meaning in release[place].items() if meaning]
        assert [stored(name, text) for text in taken] == taken


def test_the_release_reads_what_is_rewritten_as_it_was_meant(release: Readings) -> None:
    ages = {text: new for text in TEXTS if (new := stored("x-max-age", text)) != text}
    for text, new in ages.items():
        assert release["stored age"][new] == min(parse_duration_ms(text, is_age=True), AGE_MS_MAX), text
    rates = {text: new for text in TEXTS if (new := stored("x-delivery-rate", text)) != text}
    rates = {text: new for text, new in rates.items() if rate_interval_ns(new)}
    for text, new in rates.items():
        count, period_ms = parse_rate(text)
        assert 0 <= release["stored rate"][new] - Fraction(period_ms * 10**6) / count < 1, text
    assert min(len(ages), len(rates)) > 100
