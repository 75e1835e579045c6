"""Counters as RabbitMQ's management API names them: `message_stats`, with a rate beside each counter."""

from collections.abc import Callable, Iterable
from typing import Any, Final

from node.session.monitoring.counters import Churn, TotalsAndRates, Traffic

EXCHANGE_COUNTER_NAMES: Final = {"publish": "publish_in", "publish_out": "publish_out"}
"""The counters of an exchange, and their names in JSON."""
DELIVERY_COUNTERS: Final = ("deliver", "deliver_no_ack", "get", "get_no_ack")
ZERO_COUNT_AND_RATE: Final = (0, 0.0)
_KINDS: Final = {kind: kind for kind in Traffic.kinds if kind not in ("publish_out", "publish_confirm")}
_RATE_SUFFIX: Final = "_details.rate"
_CHURN: Final = {kind: kind for kind in Churn.kinds}


def add(counted: list[TotalsAndRates]) -> TotalsAndRates:
    """The sum of several nodes' counters."""
    if len(counted) < 2:  # most queues are used on one node
        return counted[0] if counted else {}
    kinds = dict.fromkeys([kind for each in counted for kind in each])
    return {kind: _sum([each.get(kind, ZERO_COUNT_AND_RATE) for each in counted]) for kind in kinds}


def message_stats(counted: TotalsAndRates) -> dict[str, Any]:
    """The `message_stats` of a queue, a channel, a vhost or the whole."""
    delivered = {"deliver_get": _sum([counted.get(kind, ZERO_COUNT_AND_RATE) for kind in DELIVERY_COUNTERS])}
    return _with_details(counted, _KINDS) | _with_details(delivered, {"deliver_get": "deliver_get"})


def counter_getter(name: str) -> Callable[[TotalsAndRates], float] | None:
    """A getter for one value, such as `publish` or `publish_details.rate`, that avoids building all of them."""
    kind = name.removesuffix(_RATE_SUFFIX)
    at = 0 if kind == name else 1
    if kind == "deliver_get":
        return lambda counted: sum([counted.get(each, ZERO_COUNT_AND_RATE)[at] for each in DELIVERY_COUNTERS])
    return (lambda counted: counted.get(kind, ZERO_COUNT_AND_RATE)[at]) if kind in _KINDS else None


def exchange_stats(counted: TotalsAndRates) -> dict[str, Any]:
    return _with_details(counted, EXCHANGE_COUNTER_NAMES)


def churn_rates(counted: TotalsAndRates) -> dict[str, Any]:
    """Creations and deletions of connections, channels and queues."""
    return _with_details(counted, _CHURN)


def _sum(pairs: Iterable[tuple[int, float]]) -> tuple[int, float]:
    counts, rates = zip(*pairs, strict=True)
    return sum(counts), sum(rates)


def _with_details(counted: TotalsAndRates, names: dict[str, str]) -> dict[str, Any]:
    stats: dict[str, Any] = {}
    for kind, name in names.items():
        count, rate = counted.get(kind, ZERO_COUNT_AND_RATE)
        stats[name] = count
        stats[f"{name}_details"] = {"rate": round(rate, 2)}
    return stats
