"""Every option, setting, argument and field of the API that takes a duration, a size or a rate uses `node.units`."""

import argparse
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from pydantic import BeforeValidator, TypeAdapter

import node.management.api.resources  # noqa: F401  # registers the models
from node.broker.metadata.accounts.limits import LIMIT_NAMES, normalize_limits
from node.broker.quantities import normalize_arguments
from node.broker.queue_arguments import QUEUE_ARGUMENTS
from node.cli import quantities
from node.cli.main import _parser
from node.cli.times import parse_time_ms
from node.config.model import Config
from node.links.quantities import PARSERS_BY_KEY
from node.management.api.parsing.models import INPUTS_BY_HANDLER

NODE = Path(__file__).parents[2] / "node"
QUANTITY_WORDS = (
    "s|ms|seconds|milliseconds|minutes|duration|age|ttl|timeout|interval|delay|window|expiry|expires|alive"
    "|bytes|size|truncate|rate"
)
QUANTITY_NAME = re.compile(rf"(?<![a-z])({QUANTITY_WORDS})(?![a-z])", re.IGNORECASE)
OPTION_TYPES = (
    quantities.duration_ms,
    quantities.duration_s,
    quantities.age,
    quantities.size_bytes,
    parse_time_ms,
)
SETTING_FLAGS = {f"--{name.replace('_', '-')}" for name in Config.model_fields}
INSTANTS = {"since_ms", "until_ms", "before_ms", "time_ms", "instant_ms", "deliver_at_ms"}
"""Fields of the API that count from 1970."""
PLAIN_NUMBERS = {"age_ms_max", "size"}
"""Only nodes send the first, and the second counts messages."""


def takes(parse: Callable[[str], object], text: str) -> bool:
    try:
        parse(text)
    except ValueError, argparse.ArgumentTypeError:
        return False
    return True


def options_of(parser: argparse.ArgumentParser) -> Iterator[tuple[str, argparse.Action]]:
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for command in action.choices.values():
                yield from options_of(command)
        elif action.nargs != 0 and SETTING_FLAGS.isdisjoint(action.option_strings):
            yield f"{parser.prog} {'/'.join(action.option_strings) or action.dest}", action


def test_options() -> None:
    """An option is found by its name, or because it takes a unit and yet is no free text."""
    found = {}
    for name, action in options_of(_parser()):
        parse: Any = action.type or str
        is_named = QUANTITY_NAME.search(f"{' '.join(action.option_strings)} {action.dest} {action.metavar}")
        has_units = any(takes(parse, each) for each in ("10s", "1h", "1KB", "1KiB", "1/s"))
        if is_named or (has_units and not takes(parse, "word")):
            found[name] = parse
    assert {"warren browse --older", "warren streams truncate --before"} <= found.keys()
    assert [name for name, parse in found.items() if parse not in OPTION_TYPES] == []


def test_settings() -> None:
    """The name of a setting says its unit."""
    expected = {"_bytes_per_s": ("60KiB/min", 1024), "_bytes": ("10GiB", 10 << 30)}
    expected |= {"_ms": ("1h30m", 5_400_000), "_s": ("1h30m", 5400)}
    for name, field in Config.model_fields.items():
        if field.annotation in (int, float, int | None) and QUANTITY_NAME.search(name):
            unit = next((each for each in expected if f"{each}_" in f"{name}_"), None)
            assert unit is not None, f"{name} needs its unit in its name"
            text, number = expected[unit]
            readers: list[Any] = [each.func for each in field.metadata if isinstance(each, BeforeValidator)]
            assert [read(text) for read in readers] == [number], (
                f"{name} needs a type of config/quantities.py"
            )


def test_queue_arguments() -> None:
    given = {"ms": "1h30m", "age": "1h30m", "bytes": "0.25KB", "rate": "600/min"}
    stored = {"ms": 5_400_000, "age": "90m", "bytes": 250, "rate": "600/m"}
    for name, row in QUEUE_ARGUMENTS.items():
        kind = row.values.kind
        if kind in given:
            assert normalize_arguments({name: given[kind]}) == {name: stored[kind]}
            assert row.values.check(stored[kind], {}) is None
        elif kind in ("count", "text"):
            assert not QUANTITY_NAME.search(re.sub("(group|cluster)-size", "", name)), (
                f"{name} has the wrong kind"
            )


def test_limits() -> None:
    for name in {name for names in LIMIT_NAMES.values() for name in names if QUANTITY_NAME.search(name)}:
        assert 10 in [normalize_limits({name: text})[name] for text in ("10B", "600/min")], name


def test_keys_of_links() -> None:
    sources = "".join(file.read_text() for file in (NODE / "links").rglob("*.py"))
    numbers = re.findall(r'values\.number\(\s*"([\w-]+)"', sources)
    assert {key for key in numbers if QUANTITY_NAME.search(key)} <= PARSERS_BY_KEY.keys()
    assert "message-ttl" in numbers


def test_fields_of_the_api() -> None:
    models = {
        model for inputs in INPUTS_BY_HANDLER.values() for model in (inputs.body, inputs.query) if model
    }
    found = {
        f"{model.__name__}.{name}": TypeAdapter(field.rebuild_annotation()).validate_python
        for model in models
        for name, field in model.model_fields.items()
        if QUANTITY_NAME.search(name) and name not in INSTANTS | PLAIN_NUMBERS
    }
    assert "RescheduleBody.delay_ms" in found
    assert [
        name for name, parse in found.items() if not (takes(parse, "1h30m") or takes(parse, "1KiB"))
    ] == []


def test_no_other_module_has_a_table_of_units() -> None:
    table = re.compile(
        r"""["'](h|min|d|k|kb|mb|[km]ib)["']: *\(?[0-9]|\[kmgt?\w*\]|\bs\|(min|m)\|h\b""", re.IGNORECASE
    )
    assert [file.name for file in NODE.rglob("*.py") if table.search(file.read_text())] == []
