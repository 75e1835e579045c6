"""The limits that users and vhosts can have, and the errors for reaching them.

The metadata group counts connections, because only there do all nodes agree on a number. That costs a log entry for
each connection, so a connection is counted only if its user or its vhost has a limit.
"""

from collections.abc import Mapping
from contextlib import suppress
from fractions import Fraction
from typing import Any

from node.broker.metadata.records import Limits, Scope
from node.broker.quantities import write_rate
from node.broker.queue_arguments import rate_interval_ns
from node.errors import NotAllowed, PreconditionFailed
from node.units import format_rate, format_size, has_unit, parse_rate, parse_size

CONNECTIONS = "max-connections"
CHANNELS = "max-channels"
QUEUES = "max-queues"
PUBLISH_RATE = "max-publish-rate"
STORED_BYTES = "max-stored-bytes"
"""Only for a group that has reached `Behaviour.RELEASE_0_3`."""
LIMIT_NAMES: dict[Scope, tuple[str, ...]] = {
    Scope.USER: (CONNECTIONS, CHANNELS, PUBLISH_RATE),
    Scope.VHOST: (CONNECTIONS, QUEUES, PUBLISH_RATE, STORED_BYTES),
}
LIMIT_MAX = (1 << 63) - 1


def normalize_limits(limits: Mapping[str, Any]) -> dict[str, Any]:
    """Turn 10GiB and 600/min into the integers that the log holds. `check_limits` refuses what cannot be read.

    A rate that is no whole number in a second stays a text, in the stored form of a queue's rate: `100/m`.
    """
    normalized = dict(limits)
    for name, value in limits.items():
        with suppress(ValueError):
            normalized[name] = _read_limit(name, value)
    return normalized


def _read_limit(name: str, value: Any) -> Any:
    if name == STORED_BYTES and has_unit(value):
        return parse_size(value)
    if name == PUBLISH_RATE and has_unit(value):
        if (per_s := _per_second(value)).denominator == 1:
            return int(per_s)
        if not rate_interval_ns(written := write_rate(value)):
            raise ValueError("a rate has up to a billion messages, in a period of up to 31d")
        return written
    return value


def _per_second(rate: str) -> Fraction:
    count, period_ms = parse_rate(rate)
    return count * 1000 / period_ms


def _is_stored_rate(name: str, value: Any) -> bool:
    return name == PUBLISH_RATE and isinstance(value, str) and rate_interval_ns(value) > 0


def publish_rate_per_s(limits: Limits) -> int | Fraction:
    """Negative: there is no such limit."""
    value: int | str = limits.get(PUBLISH_RATE, -1)
    return _per_second(value) if isinstance(value, str) else value


def has_any_limit(limits: Limits) -> bool:
    return any(isinstance(value, str) or value >= 0 for value in limits.values())


def spell_limit(name: str, value: Any) -> str:
    """What a valid size or rate means, in words. Else empty."""
    number = normalize_limits({name: value})[name]
    if _is_stored_rate(name, number):
        return format_rate(parse_rate(number))
    if type(number) is not int or not 0 <= number <= LIMIT_MAX:
        return ""
    return {STORED_BYTES: format_size(number), PUBLISH_RATE: f"{number} per second"}.get(name, "")


def check_limits(scope: Scope, limits: Mapping[str, Any]) -> None:
    """Raise 406 for a limit that a user or a vhost does not have, and for a value that is not normalized."""
    for name, value in limits.items():
        if name not in LIMIT_NAMES[scope]:
            raise PreconditionFailed(
                f"unknown limit '{name}': a {scope.value} has {', '.join(LIMIT_NAMES[scope])}"
            )
        if value is None or _is_stored_rate(name, value):
            continue
        if not isinstance(value, int) or isinstance(value, bool) or abs(value) > LIMIT_MAX:
            raise PreconditionFailed(f"limit '{name}' {_describe_error(name, value)}")
        if name == PUBLISH_RATE and value == 0:
            raise PreconditionFailed(
                f"limit '{name}' must not be 0: take away the permission to write instead"
            )


def _describe_error(name: str, value: Any) -> str:
    try:
        _read_limit(name, value)
    except ValueError as error:
        return f"is not valid: {error}"
    return "must be a whole number"


def is_reached(limits: Mapping[str, int], name: str, count: int) -> bool:
    """Whether one more would exceed the limit. A negative limit is none."""
    return 0 <= limits.get(name, -1) <= count


def check_connection_limit(
    user: str,
    vhost: str,
    limits: tuple[Mapping[str, int], Mapping[str, int]],
    counts: tuple[int, int],
) -> None:
    """Raise 530 if a further connection is one too many. Args: limits, counts: of the user, and of the vhost."""
    of_user, of_vhost = limits
    if is_reached(of_user, CONNECTIONS, counts[0]):
        limit = of_user[CONNECTIONS]
        raise NotAllowed(f"connection refused for user '{user}': user connection limit ({limit}) is reached")
    if is_reached(of_vhost, CONNECTIONS, counts[1]):
        limit = of_vhost[CONNECTIONS]
        raise NotAllowed(
            f"access to vhost '{vhost}' refused for user '{user}': connection limit ({limit}) is reached"
        )


def too_many_channels(user: str, limit: int) -> NotAllowed:
    return NotAllowed(
        f"number of channels opened for user '{user}' has reached the maximum allowed user limit of ({limit})"
    )


def too_many_queues(vhost: str, name: str, limit: int) -> PreconditionFailed:
    return PreconditionFailed(
        f"cannot declare queue '{name}': queue limit in vhost '{vhost}' ({limit}) is reached"
    )
