"""Warns of the parts of an exchange, a binding or a message that are valid, but do not do what they seem to."""

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final

from node.broker.argument_tables import Arguments
from node.broker.metadata.policies.definition import ALTERNATE
from node.broker.queue_arguments import Settings
from node.management.effects.names import nearest_name
from node.message.properties import BasicProperties
from node.session.publishing.directives import parse_integer

EXAMINED_NAMES_MAX: Final = 32
_UNIQUE_HEADER: Final = "x-deduplication-header"
_DIRECTIVES: Final = ("x-delay", "x-deliver-at", "x-dedup-id", _UNIQUE_HEADER, "x-stream-filter-value")
_PROPERTY_BY_HEADER: Final = {
    "expiration": "expiration",
    "x-expiration": "expiration",
    "x-message-ttl": "expiration",
    "x-ttl": "expiration",
    "x-priority": "priority",
}
_YEAR_2001_MS: Final = 10**12
"""A time below it was most likely meant as seconds, or as a duration."""


def warn_of_misspelt_alternate(arguments: Arguments) -> Iterator[str]:
    """Of an exchange. Its other arguments without `x-` are labels of the application."""
    for name in islice(arguments, EXAMINED_NAMES_MAX):
        if name != ALTERNATE and not name.startswith("x-") and nearest_name(name, [ALTERNATE]):
            yield f"the argument {name!r} has no effect: did you mean {ALTERNATE}?"


def warn_of_binding(exchange_type: str, routing_key: str, arguments: Arguments) -> Iterator[str]:
    if exchange_type == "direct" and not {"*", "#"}.isdisjoint(routing_key.split(".")):
        yield "a direct exchange compares the key letter by letter: * and # need a topic exchange"
    if exchange_type in ("fanout", "headers") and routing_key:
        yield f"the key has no effect: a {exchange_type} exchange ignores it"
    has_conditions = any(name == "x-match" or not name.startswith("x-") for name in arguments)
    if exchange_type in ("direct", "fanout", "topic") and has_conditions:
        yield f"the arguments have no effect on a {exchange_type} exchange: matching them needs a headers exchange"


def warn_of_message(properties: BasicProperties, queues: Sequence[Settings]) -> Iterator[str]:
    """`queues` are those that it has reached."""
    headers = properties.headers or {}
    if "x-delay" in headers and parse_integer(headers["x-delay"]) is None:
        yield "x-delay has no effect: it takes milliseconds, or a duration such as 30s or 1h30m"
    if "x-deliver-at" in headers and (parse_integer(headers["x-deliver-at"]) or 0) < _YEAR_2001_MS:
        yield "x-deliver-at has no effect: it takes milliseconds since 1970; for a duration, use x-delay"
    for name in islice(headers, EXAMINED_NAMES_MAX):
        if name in _PROPERTY_BY_HEADER:
            yield f"the header {name} has no effect: did you mean the property {_PROPERTY_BY_HEADER[name]}?"
        elif name.lower().startswith(("x-", "x_")) and (meant := nearest_name(name, _DIRECTIVES)) not in (
            None,
            name,
        ):
            yield f"the header {name!r} has no effect: did you mean {meant}?"
    if not queues:
        return
    if properties.priority and not any(each.priority_max or each.has_quorum_priorities for each in queues):
        yield "the priority has no effect: it needs a queue with x-max-priority or x-quorum-priorities"
    if _UNIQUE_HEADER in headers and not any(each.is_unique for each in queues):
        yield f"{_UNIQUE_HEADER} has no effect: it needs a queue with x-message-deduplication"
