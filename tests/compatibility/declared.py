"""Prints what a program declares: commands, flags, settings, the values that they accept, alarms and log areas.

    python -P declared.py SOURCES

It runs in a process of its own, because the modules of a release have the same names as the present ones. So it must
work with the modules of the last release too, and imports nothing else of this repository.
"""

import argparse
import ast
import importlib
import os
import runpy
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, get_args
from unittest import mock

SIZES = (
    *("134217728", "128MiB", "128 mib", "128Mi", "128MB", "128M", "0.125GiB", ".125GiB", "1.28e+08"),
    *(
        "134_217_728",
        "+134217728",
        "134217728.5",
        "134217728B",
        "1Gibit",
        "1TiB",
        "1PB",
        "1EiB",
        "128MiB # note",
    ),
)
ADDRESSES = ("5000", "localhost:5000", "0.0.0.0:5000", "[::]:5000", "::1:5000")
FORMS = {
    "amqp": ADDRESSES,
    "http": ADDRESSES,
    "cluster": ADDRESSES,
    "peers": ("", "n1=host:7672", "n1=7672,"),
    "loopback_users": ("", "one, two"),
    "default_password": ("",),
    "name": ("A-b_c.9",),
}
"""Ways to write a value, beyond the bounds and choices that a setting declares."""
FOREIGN = (
    *(
        "PORT=5672",
        "PORT=tcp://10.0.0.1:5672",
        "AMQP_PORT=5672",
        "SERVICE_HOST=10.0.0.1",
        "SERVICE_PORT=5672",
    ),
    *("SERVICE_PORT_AMQP=5672", "PORT_5672_TCP=tcp://10.0.0.1:5672", "PORT_5672_TCP_ADDR=10.0.0.1"),
    *("NODES_PORT_53_UDP=udp://10.0.0.1:53", "URL=http://host:15672", "IMAGE=warren:dev", "PORT_AMQP_1=5672"),
)
"""Variables with our prefix that Kubernetes, Docker or a shell may set."""


def commands() -> Iterator[str]:
    """The tree of parsers, caught where `warren` hands it its arguments."""
    with mock.patch.object(
        argparse.ArgumentParser, "parse_args", autospec=True, side_effect=SystemExit
    ) as parse:
        try:
            runpy.run_module("node", run_name="__main__")
        except SystemExit:
            yield from _command("warren", parse.call_args.args[0])


def _command(words: str, parser: argparse.ArgumentParser) -> Iterator[str]:
    yield f"command {words}"
    places = 0
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for word, below in action.choices.items():
                yield from _command(f"{words} {word}", below)
        elif not isinstance(action, argparse._HelpAction):
            places += not action.option_strings
            for name in action.option_strings or [f"ARGUMENT{places}"]:
                takes_value = action.option_strings and action.nargs != 0
                yield f"flag {words} {name}{' VALUE' if takes_value else ''}"
                yield from (f"choice {words} {name} {choice}" for choice in action.choices or ())


def settings() -> Iterator[str]:
    config = importlib.import_module("node.config.settings")
    fields = config.Config.model_fields
    yield from (f"setting {name}" for name in config.setting_names())
    tried = [f"{name.upper()}={value}" for name, field in fields.items() for value in _values(name, field)]
    for assignment in (*tried, *FOREIGN):
        name, _, value = f"WARREN_{assignment}".partition("=")
        with mock.patch.dict(os.environ, {name: value}, clear=True):
            try:
                config.load(None, {})
            except config.ConfigError:
                continue
        yield f"value {name}={value}"


def _values(name: str, field: Any) -> Iterator[object]:
    yield from (
        getattr(limit, side) for limit in field.metadata for side in ("ge", "le") if hasattr(limit, side)
    )
    yield from (choice for choice in get_args(field.annotation) if isinstance(choice, str))
    yield from ("yes", "no", "true", "0") if field.annotation is bool else ()
    yield from SIZES if "_bytes_" in name else FORMS.get(name, ())


def alarms(sources: Path) -> Iterator[str]:
    """Most alarms need a fault to be seen. So this reads the text that is first in each call that makes an alarm."""
    for file in (sources / "node").rglob("*.py"):
        text = file.read_text()
        for call in ast.walk(ast.parse(text if "alarm" in text.lower() else "")):
            match call:
                case ast.Call(ast.Attribute(attr="get")):
                    pass  # it reads a field of an alarm
                case ast.Call(function, [ast.Constant(name), *_]) if "alarm" in ast.unparse(function).lower():
                    yield f"alarm {name}"


def log_areas() -> Iterator[str]:
    yield from (f"log-area {area}" for area in importlib.import_module("node.system.logs").AREAS)


if __name__ == "__main__":
    sys.path.insert(0, sys.argv[1])
    print(*commands(), *settings(), *alarms(Path(sys.argv[1])), *log_areas(), sep="\n")
