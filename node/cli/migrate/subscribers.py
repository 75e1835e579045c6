"""The bindings by which a relay queue on the old broker gets the messages for subscribers. Pure.

A subscriber has an exclusive or auto-delete queue, or is a client of MQTT. Its queue does not move, so once it is on
the new broker, nothing on the old one takes its messages. The relay queue is bound in its place. It may get too much,
because the new broker routes each message again.
"""

import json
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

from node.cli.output import Item

TOPIC_KEYS_MAX: Final = 500
"""Of one topic exchange. With more, the relay takes all its messages by one binding."""
LINGER_S: Final = 60
"""A binding outlasts its last subscriber by so long, which leaves no gap while that goes to the new broker."""
_COPYING_TYPES: Final = ("direct", "fanout", "topic", "headers", "x-rtopic", "x-recent-history")
"""A further binding at an exchange of any other type would take messages away from its queues."""


class Route(NamedTuple):
    """A binding, without its destination. `arguments` are in JSON."""

    exchange: str
    key: str
    arguments: str = "{}"

    @classmethod
    def of(cls, binding: Item) -> Route:
        arguments = json.dumps(binding.get("arguments") or {}, sort_keys=True)
        return cls(binding["source"], binding["routing_key"], arguments)


@dataclass(slots=True, frozen=True)
class Side:
    """A vhost of one broker.

    Args:
        queues: the names of its subscribers' queues.
        topic_routes: those of the subscriptions that are no bindings, as Warren's are for MQTT.
    """

    queues: Collection[str] = ()
    bindings: Collection[Item] = ()
    topic_routes: Collection[Route] = ()

    def routes(self) -> Iterator[Route]:
        yield from self.topic_routes
        for row in self.bindings:
            if row["source"] and row["destination_type"] == "queue" and row["destination"] in self.queues:
                yield Route.of(row)


def wanted_routes(*, old: Side, new: Side, exchanges: Mapping[str, Item], relay: str) -> list[Route]:
    """Those of the new broker's subscribers come first. `exchanges` are the old broker's, by name."""
    moved = list(new.routes())
    routes = dict.fromkeys([*moved, *_missing_upstream(moved, old=old, new=new), *old.routes()])
    bound = {row["source"] for row in old.bindings if row["destination"] != relay}
    usable = [
        each
        for each in routes
        if each.exchange in exchanges
        and (_type_of(exchanges[each.exchange]) in _COPYING_TYPES or each.exchange not in bound)
    ]
    counts = Counter(each.exchange for each in usable)

    def widened(route: Route) -> Route:
        exchange = exchanges[route.exchange]
        has_too_many = counts[route.exchange] > TOPIC_KEYS_MAX and _type_of(exchange) == "topic"
        return Route(route.exchange, "#") if has_too_many and may_take_more(exchange) else route

    return list(dict.fromkeys(map(widened, usable)))


def may_take_more(exchange: Item) -> bool:
    """Whether a binding without a subscriber is harmless. It would keep messages from an alternate exchange."""
    return not ("alternate-exchange" in (exchange.get("arguments") or {}) or exchange.get("policy"))


def _missing_upstream(routes: Iterable[Route], *, old: Side, new: Side) -> Iterator[Route]:
    """The bindings between exchanges that lead to these routes, and that only the new broker has."""
    on_old = {
        (Route.of(row), row["destination"]) for row in old.bindings if row["destination_type"] == "exchange"
    }
    leading_to: dict[str, list[Route]] = {}
    for row in new.bindings:
        if row["destination_type"] == "exchange":
            leading_to.setdefault(row["destination"], []).append(Route.of(row))
    unvisited = [each.exchange for each in routes]
    while unvisited:
        exchange = unvisited.pop()
        for route in leading_to.pop(exchange, ()):
            unvisited.append(route.exchange)
            if (route, exchange) not in on_old:
                yield route


def _type_of(exchange: Item) -> str:
    """An exchange that delays routes like another type."""
    return str((exchange.get("arguments") or {}).get("x-delayed-type", exchange["type"]))
