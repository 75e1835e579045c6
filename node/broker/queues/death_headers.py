"""The headers that record how a dead letter died (x-death and others), and cycle detection by them.

Names and rules are those of RabbitMQ (docs/dlx). As in RabbitMQ 4, a death ignores an x-death that a client wrote, and
continues only what a broker wrote.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from node.broker.queues.state.dead_letter_outbox import DeadLetter, DeathReason
from node.message.field_types import (
    LONG_MAX,
    FieldValue,
    Long,
    LongstrBytes,
    Table,
    Timestamp,
    cut_to_shortstr,
)
from node.message.properties import BasicProperties
from node.message.records import Record

REASONS = {
    DeathReason.REJECTED: "rejected",
    DeathReason.EXPIRED: "expired",
    DeathReason.MAXLEN: "maxlen",
    DeathReason.DELIVERY_LIMIT: "delivery_limit",
}

Deaths = list[Any]
"""The value of x-death: a table for each queue and reason, the newest first."""


def routing_keys_of(routing_key: str, properties: BasicProperties) -> list[str]:
    """The keys by which a message was routed: its routing key and those in the header CC."""
    copies = (properties.headers or {}).get("CC")
    return [routing_key, *routing_keys_in(copies)] if isinstance(copies, list) else [routing_key]


def routing_keys_in(header: Sequence[FieldValue]) -> list[str]:
    """The routing keys in the array of a header CC or BCC. An entry that is no longstr is ignored."""
    return [
        key if isinstance(key, str) else key.decode("utf-8", "surrogateescape")
        for key in header
        if isinstance(key, (str, LongstrBytes))
    ]


def with_death_headers(
    properties: BasicProperties,
    dead_letter: DeadLetter,
    *,
    queue: str,
    exchange: str,
    routing_keys: Sequence[str],
    is_dead_letter: bool,
    has_key: bool,
) -> BasicProperties:
    """Return the properties of a message after its death.

    Args:
        dead_letter: why and when the message died.
        queue: the queue in which it died.
        exchange, routing_keys: how it came into that queue.
        is_dead_letter: the message was a dead letter before. So a broker wrote its x-death.
        has_key: the queue gives its dead letters a routing key, which replaces the keys in CC.
    """
    headers: Table = dict(properties.headers or {})
    reason = REASONS[dead_letter.reason]
    death: dict[str, Any] = {
        "count": Long(1),
        "reason": reason,
        "queue": queue,
        "time": Timestamp(dead_letter.ts // 1000),
        "exchange": exchange,
        "routing-keys": list(routing_keys),
    }
    if properties.expiration is not None:
        death["original-expiration"] = properties.expiration
    earlier: Any = headers.get("x-death") if is_dead_letter else None
    others: Deaths = []
    for table in earlier or ():
        if table.get("queue") == queue and table.get("reason") == reason:
            death = {**table, "count": Long(table["count"] + 1)}
        else:
            others.append(table)
    if not earlier:
        headers |= {
            "x-first-death-reason": reason,
            "x-first-death-queue": queue,
            "x-first-death-exchange": exchange,
        }
    headers |= {"x-last-death-reason": reason, "x-last-death-queue": queue, "x-last-death-exchange": exchange}
    headers["x-death"] = [death, *others]
    if has_key:
        headers.pop("CC", None)
    return replace(properties, headers=headers, expiration=None)


def as_unrouted_letter(
    message: Record, dead_letter: DeadLetter, *, queue: str, is_dead_letter: bool
) -> BasicProperties:
    """The properties with which a waiting dead letter is shown, dumped and moved; see `with_death_headers`.

    They say why it died, and lack the `expiration` by which it would expire again. It keeps its exchange and its keys.
    """
    properties = message.properties
    return with_death_headers(
        properties,
        dead_letter,
        queue=queue,
        exchange=message.exchange,
        routing_keys=routing_keys_of(message.routing_key, properties),
        is_dead_letter=is_dead_letter and queues_of_deaths(properties.headers or {}) is not None,
        has_key=False,
    )


def route_before_death(properties: BasicProperties, queue: str) -> tuple[str, str, str] | None:
    """Return the queue from which a dead letter came to `queue`, and the exchange and key by which it was there.

    None: it died nowhere else, or its x-death is malformed.
    """
    deaths = (properties.headers or {}).get("x-death")
    for table in deaths if isinstance(deaths, list) else ():
        if not isinstance(table, dict):
            return None
        origin, exchange, keys = table.get("queue"), table.get("exchange"), table.get("routing-keys")
        if origin == queue:
            continue
        names = routing_keys_in([origin, exchange, keys[0]]) if isinstance(keys, list) and keys else []
        match names:
            case [origin_name, exchange_name, key]:
                return origin_name, cut_to_shortstr(exchange_name), cut_to_shortstr(key)
            case _:
                return None
    return None


def without_deaths(properties: BasicProperties) -> BasicProperties:
    """For a message with a client's x-death that will pass for a dead letter in its next queue."""
    if properties.headers is None:
        return properties
    return replace(
        properties, headers={name: value for name, value in properties.headers.items() if name != "x-death"}
    )


def queues_of_deaths(headers: Table) -> list[str] | None:
    """The queues that their x-death names. None: no broker could have written it, so nothing here may trust it."""
    deaths: Any = headers.get("x-death")
    if not (isinstance(deaths, list) and all(map(_is_valid_death, deaths))):
        return None
    return [table["queue"] for table in deaths]


def _is_valid_death(table: FieldValue) -> bool:
    match table:
        case {
            "count": int(count),
            "reason": str(),
            "queue": str(),
            "exchange": str(),
            "routing-keys": list([str() | LongstrBytes(), *_]),
        }:
            return 0 <= count < LONG_MAX // 2
        case _:
            return False


def is_cycle(queue: str, properties: BasicProperties) -> bool:
    """Whether a dead letter that goes to `queue` was there before, and no client has rejected it since."""
    deaths: Any = (properties.headers or {}).get("x-death")
    for table in deaths or ():
        if table["reason"] == REASONS[DeathReason.REJECTED]:
            return False
        if table["queue"] == queue:
            return True
    return False
