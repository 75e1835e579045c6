"""The types of all options that take a duration or a size, and how an answer spells one out."""

import argparse
from collections.abc import Callable, Mapping
from functools import partial

from node import units
from node.cli.output import print_note
lazy from node.broker.metadata.accounts.limits import spell_limit
lazy from node.broker.quantities import spell_argument


def duration_ms(text: str) -> int:
    """It needs its unit, and may be 0s."""
    return _read(units.parse_duration_ms, text, minimum=0)


def duration_s(text: str) -> int:
    """A bare number is seconds."""
    return _read(partial(units.parse_duration_in, "s"), text, minimum=1)


def age(text: str) -> str:
    """It stays as it is written, so that the answer can spell out its units."""
    if _read(partial(units.parse_duration_ms, is_age=True), text, minimum=1) % 1000:
        raise argparse.ArgumentTypeError(f"{text!r} is not a whole number of seconds")
    return text


def size_bytes(text: str) -> int:
    return _read(units.parse_size, text, minimum=1)


def _read(parse: Callable[[str], int], text: str, *, minimum: int) -> int:
    try:
        number = parse(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
    if number < minimum:
        raise argparse.ArgumentTypeError(f"{text!r} is not more than 0")
    return number


def print_meanings(arguments: Mapping[str, object]) -> None:
    """Say in words what the durations, sizes and rates among these queue arguments or limits mean."""
    for name, value in arguments.items():
        if words := spell_argument(name, value) or spell_limit(name, value):
            print_note(f"{name} is {words}")
