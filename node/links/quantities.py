"""Turns the durations and sizes in the parameters of links into numbers, as every release and RabbitMQ read them."""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

from node.broker.quantities import normalize_arguments, normalize_consumer_arguments
from node.links.kinds import COMPANION_PARSERS, KINDS
from node.units import has_unit, parse_duration_in, parse_duration_ms, parse_size


def _parse_delay_s(text: str) -> int | float:
    """It may have a fraction."""
    delay_ms = parse_duration_ms(text)
    return delay_ms / 1000 if delay_ms % 1000 else delay_ms // 1000


PARSERS_BY_KEY: Final[dict[str, Callable[[str], int | float]]] = {
    "reconnect-delay": _parse_delay_s,
    "src-delete-after-duration": partial(parse_duration_in, "s"),
    "session-expiry": partial(parse_duration_in, "s"),
    "keep-alive": partial(parse_duration_in, "s"),
    "expires": parse_duration_ms,
    "message-ttl": parse_duration_ms,
    "max-packet-size": parse_size,
}
_TABLES_BY_KEY: Final[dict[str, Callable[[dict[str, Any]], dict[str, Any]]]] = {
    "src-queue-args": normalize_arguments,
    "dest-queue-args": normalize_arguments,
    "src-consumer-args": normalize_consumer_arguments,
}


def normalize_parameter(component: str, value: Any) -> Any:
    """The value in its stored form. What cannot be read stays, and the link's own check refuses it."""
    if component not in KINDS and component not in COMPANION_PARSERS:
        return value
    return (
        [_normalize_object(each) for each in value] if isinstance(value, list) else _normalize_object(value)
    )


def _normalize_object(given: Any) -> Any:
    if not isinstance(given, dict):
        return given
    return {key: _normalize_value(key, value) for key, value in given.items()}


def _normalize_value(key: str, value: Any) -> Any:
    if key in _TABLES_BY_KEY and isinstance(value, dict):
        return _TABLES_BY_KEY[key](value)
    if key in PARSERS_BY_KEY and has_unit(value):
        with suppress(ValueError):
            return PARSERS_BY_KEY[key](value)
    return value
