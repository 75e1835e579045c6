"""The filters of a source: where a stream is read from, and which of its messages are sent.

A filter that would not be applied refuses the link. The specification would only have it left out of the answer, but
clients do not look there, and would consume what they have excluded.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Final, NamedTuple

from node.protocols.amqp10.session.addresses import invalid_field
from node.protocols.amqp10.wire.errors import Amqp10Error, Condition
from node.protocols.amqp10.wire.sections import Properties, filterable_properties
from node.protocols.amqp10.wire.types import Described
from node.session.clients.connection import ClientConnection
from node.session.delivery.filtered_reader import SKIP_COST_BYTES, RecordFilter

FIELDS_MAX: Final = 16
"""In one filter, as in RabbitMQ."""
PROPERTY_COST_BYTES: Final = SKIP_COST_BYTES // 16
"""Decoding an application property takes so much of the connection's budget for a turn."""

PROPERTIES_FILTER: Final = "amqp:properties-filter"
APP_PROPERTIES_FILTER: Final = "amqp:application-properties-filter"
STREAM_ARGUMENTS: Final = {
    "rabbitmq:stream-offset-spec": "x-stream-offset",
    "rabbitmq:stream-filter": "x-stream-filter",
    "rabbitmq:stream-match-unfiltered": "x-stream-match-unfiltered",
}
_KINDS: Final[dict[str | int, str]] = {
    0x173: PROPERTIES_FILTER,
    0x174: APP_PROPERTIES_FILTER,
    **{kind: kind for kind in (PROPERTIES_FILTER, APP_PROPERTIES_FILTER, *STREAM_ARGUMENTS)},
}
_PROPERTY_POSITIONS: Final = {
    name.replace("_", "-"): position for position, name in enumerate(Properties._fields)
}

Predicate = Callable[[Any], bool]


class Filters(NamedTuple):
    """`arguments` are those of a consumer, which checks them. `expression` tests the properties."""

    arguments: dict[str, Any]
    expression: RecordFilter | None


def read_filters(session: ClientConnection, filter_set: dict[Any, Any]) -> Filters:
    """Raises amqp:not-implemented or amqp:invalid-field."""
    values = _values_by_kind(filter_set)
    arguments = {name: values[kind] for kind, name in STREAM_ARGUMENTS.items() if kind in values}
    properties, application = (
        _field_predicates(kind, values[kind]) if kind in values else {}
        for kind in (PROPERTIES_FILTER, APP_PROPERTIES_FILTER)
    )
    for name in properties:
        if name not in _PROPERTY_POSITIONS:
            raise invalid_field(f"{PROPERTIES_FILTER}: a message has no property '{name}'")
    matches = partial(_matches, properties, application)
    expression = partial(_match_records, session, matches) if properties or application else None
    return Filters(arguments, expression)


def _values_by_kind(filter_set: dict[Any, Any]) -> dict[str, Any]:
    """The descriptor tells the kind. Older clients send a plain value, and then its name does."""
    values = {}
    for name, entry in filter_set.items():
        if entry is None:
            continue
        described = entry if isinstance(entry, Described) else Described(name, entry)
        kind = _KINDS.get(described.descriptor) if isinstance(described.descriptor, str | int) else None
        if kind is None:
            raise Amqp10Error(
                Condition.NOT_IMPLEMENTED,
                f"the filter '{name}' is not supported: there is no SQL and no selector, "
                f"but streams have {PROPERTIES_FILTER} and {APP_PROPERTIES_FILTER}",
            )
        if kind in values:
            raise invalid_field(f"a source can have only one {kind}")
        if described.value is None:
            raise invalid_field(f"{kind} needs a value")
        values[kind] = described.value
    return values


def _field_predicates(kind: str, fields: Any) -> dict[str, Predicate]:
    if not isinstance(fields, dict) or len(fields) > FIELDS_MAX:
        raise invalid_field(f"{kind} must be a map of at most {FIELDS_MAX} fields")
    for name, wanted in fields.items():
        if not isinstance(name, str) or isinstance(wanted, list | dict | Described):
            raise invalid_field(f"{kind} must map names to simple values")
    return {name: _predicate_for(wanted) for name, wanted in fields.items()}


def _predicate_for(wanted: Any) -> Predicate:
    if type(wanted) is not str or not wanted.startswith("&"):
        return partial(_equals, wanted)
    if wanted.startswith("&&"):
        return partial(_equals, wanted[1:])
    has_affix, affix = {"&p:": str.startswith, "&s:": str.endswith}.get(wanted[:3]), wanted[3:]
    if has_affix is None:
        raise invalid_field(f"a filter's value can begin with &p:, &s: or &&, but not with '{wanted[:3]}'")
    return lambda value: isinstance(value, str) and has_affix(value, affix)


def _equals(wanted: Any, value: Any) -> bool:
    """Null matches any value. Numbers match whatever their types, but true is not 1."""
    return wanted is None or (wanted == value and isinstance(wanted, bool) == isinstance(value, bool))


def _matches(
    of_properties: dict[str, Predicate],
    of_application: dict[str, Predicate],
    properties: Properties,
    application: dict[Any, Any],
) -> bool:
    if not all(test(properties[_PROPERTY_POSITIONS[name]]) for name, test in of_properties.items()):
        return False
    return all(name in application and test(application[name]) for name, test in of_application.items())


def _match_records(
    session: ClientConnection, matches: Callable[..., bool], data: bytes, offset: int, count: int
) -> bytes:
    """Each message is decoded, so this stops when the connection has used up its turn."""
    verdicts = bytearray()
    for _ in range(count):
        properties, application, offset = filterable_properties(data, offset)
        verdicts.append(matches(properties, application))
        session.budget_bytes -= SKIP_COST_BYTES + PROPERTY_COST_BYTES * len(application)
        if session.budget_bytes <= 0:
            break
    return bytes(verdicts)
