"""Reads the `NAME=VALUE` of a header, a property, an argument or a setting, and gives the value its type."""

import argparse
import json
from collections.abc import Callable
from typing import Any, Final

from node.limits import JSON_DEPTH_MAX
from node.message.nesting import is_deeper

INTEGERS: Final = range(-(1 << 63), 1 << 63)
"""Those that a table of AMQP can carry."""
_LAST_WORDS_OF_NAMES: Final = frozenset(
    (
        "address", "by", "capability", "colocate", "exchange", "header", "id", "key", "locator", "mode", "name",
        "pattern", "prefix", "property", "queue", "set", "tag", "upstream",
    )
)  # fmt: skip


def is_text_setting(name: str) -> bool:
    """Whether an argument, or a key of a policy or a link, names something, as x-dead-letter-routing-key does."""
    return name.rpartition("-")[2] in _LAST_WORDS_OF_NAMES


def is_text_header(name: str) -> bool:
    """Of a message or a binding. The meaning of the others is the application's."""
    return name == "x-stream-filter-value"


def parse_name_value(text: str, is_text: Callable[[str], bool] = is_text_setting) -> tuple[str, Any]:
    """The value is JSON, or else a text: 5 and true are no texts, "5" is one.

    It is a text too if its name needs one, or if a number would not keep its spelling, as 1.10 and 1e3.
    """
    name, equals, value = text.partition("=")
    if not name or not equals:
        raise argparse.ArgumentTypeError(f"{text!r} is not name=value")
    too_deep = argparse.ArgumentTypeError(
        f"the value of {name} is nested deeper than {JSON_DEPTH_MAX} levels"
    )
    try:
        parsed = json.loads(value, parse_constant=_reject_constant)
    except ValueError:
        return name, value
    except RecursionError:
        raise too_deep from None
    if is_text(name) and not isinstance(parsed, str | None):
        return name, value
    if isinstance(parsed, int | float) and not _is_exact(parsed, value):
        return name, value
    if is_deeper(parsed, JSON_DEPTH_MAX):
        raise too_deep
    return name, parsed


def _is_exact(number: float, spelling: str) -> bool:
    return json.dumps(number) == spelling and (not isinstance(number, int) or number in INTEGERS)


def _reject_constant(word: str) -> None:
    """Infinity and NaN are no JSON, though Python reads them."""
    raise ValueError(word)
