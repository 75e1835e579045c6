"""Counters as RabbitMQ's management API names them: `message_stats`, with a rate beside each counter."""

from collections.abc import Callable, Iterable
from typing import Any, Final

from node.session.counters import Churn, Counted, Traffic

EXCHANGE_NAMES: Final = {"publish": "publish_in", "publish_out": "publish_out"}
"""What people are told of an exchange, and how they call it."""
DELIVERIES: Final = ("deliver", "deliver_no_ack", "get", "get_no_ack")
NONE: Final = (0, 0.0)
_KINDS: Final = {kind: kind for kind in Traffic.kinds if kind not in ("publish_out", "publish_confirm")}
_RATE: Final = "_details.rate"
_CHURN: Final = {kind: kind for kind in Churn.kinds}


def add(counted: list[Counted]) -> Counted:
    """What several nodes have counted, together."""
    if len(counted) < 2:  # most queues are used on one node
        return counted[0] if counted else {}
    kinds = dict.fromkeys([kind for each in counted for kind in each])
    return {kind: _sum([each.get(kind, NONE) for each in counted]) for kind in kinds}


def message_stats(counted: Counted) -> dict[str, Any]:
    """The `message_stats` of a queue, a channel, a vhost or the whole."""
    delivered = {"deliver_get": _sum([counted.get(kind, NONE) for kind in DELIVERIES])}
    return _told(counted, _KINDS) | _told(delivered, {"deliver_get": "deliver_get"})


def counter(name: str) -> Callable[[Counted], float] | None:
    """What reads one value of `message_stats` without making all of it, such as `publish` or `publish_details.rate`."""
    kind = name.removesuffix(_RATE)
    at = 0 if kind == name else 1
    if kind == "deliver_get":
        return lambda counted: sum([counted.get(each, NONE)[at] for each in DELIVERIES])
    return (lambda counted: counted.get(kind, NONE)[at]) if kind in _KINDS else None


def exchange_stats(counted: Counted) -> dict[str, Any]:
    """The `message_stats` of an exchange."""
    return _told(counted, EXCHANGE_NAMES)


def churn_rates(counted: Counted) -> dict[str, Any]:
    """How often things came and went."""
    return _told(counted, _CHURN)


def _sum(found: Iterable[tuple[int, float]]) -> tuple[int, float]:
    counts, rates = zip(*found, strict=True)
    return sum(counts), sum(rates)


def _told(counted: Counted, names: dict[str, str]) -> dict[str, Any]:
    stats: dict[str, Any] = {}
    for kind, name in names.items():
        count, rate = counted.get(kind, NONE)
        stats[name] = count
        stats[f"{name}_details"] = {"rate": round(rate, 2)}
    return stats
