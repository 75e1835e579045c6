"""Turns the durations, sizes and rates in queue arguments and policies into their stored form, and into words.

Every replica checks and reads arguments in `apply`, also one of an earlier release, and RabbitMQ reads our exports. So
the log has only what all of them know: milliseconds and bytes as integers, an age as `90m`, and a rate as `600/m`. The
node that takes a request rewrites all other spellings first.
"""

from collections.abc import Callable, Mapping
from fractions import Fraction
from typing import Any, Final

from node.broker.queue_arguments import (
    QUEUE_ARGUMENTS,
    RATE_COUNT_MAX,
    QueueArgument,
    age_ms,
    argument_of_policy_key,
)
from node.units import (
    TIME_UNITS_BY_NAME,
    format_duration,
    format_rate,
    format_size,
    has_unit,
    parse_duration_ms,
    parse_rate,
    parse_size,
    spell_duration,
)

_INTEGER_MAX: Final = (1 << 63) - 1
"""Of a field table."""
_CONSUMER_ROWS: Final = {
    "x-consumer-timeout": QUEUE_ARGUMENTS["x-consumer-timeout"],
    "x-stream-offset": QUEUE_ARGUMENTS["x-max-age"],
}
"""For each argument of a consumer, one of queues that takes the same durations."""


def normalize_arguments(
    arguments: Mapping[str, Any], stored: Mapping[str, Any] | None = None
) -> dict[str, Any]:
    """The arguments of a queue in their stored form. What cannot be read stays, and `apply` refuses it.

    `stored` has those of the queue, if it exists. A redeclaration is compared letter by letter, so a value that means
    the same gets the queue's own spelling.
    """
    return {
        name: _normalize(QUEUE_ARGUMENTS.get(name), value, (stored or {}).get(name))
        for name, value in arguments.items()
    }


def normalize_definition(definition: Mapping[str, Any]) -> dict[str, Any]:
    """Like `normalize_arguments`, for the keys of a policy."""
    return {
        key: _normalize(QUEUE_ARGUMENTS.get(argument_of_policy_key(key)), value, None)
        for key, value in definition.items()
    }


def normalize_consumer_arguments(arguments: Mapping[str, Any]) -> dict[str, Any]:
    """Like `normalize_arguments`, for those of a consumer."""
    return {name: _normalize(_CONSUMER_ROWS.get(name), value, None) for name, value in arguments.items()}


def _normalize(row: QueueArgument | None, value: Any, stored: Any) -> Any:
    if row is None or row.values.kind not in _WRITERS or not has_unit(value):
        return value
    values = row.values
    try:
        written = value if values.check(value, {}) is None else _WRITERS[values.kind](value)
    except ValueError:
        return value
    is_same = isinstance(stored, str) and values.rank(stored) == values.rank(written) is not None
    return stored if is_same else written


def _write_ms(text: str) -> int:
    return _fit_integer(parse_duration_ms(text))


def _write_bytes(text: str) -> int:
    return _fit_integer(parse_size(text))


def _fit_integer(number: int) -> int:
    if number > _INTEGER_MAX:
        raise ValueError(number)
    return number


def _write_age(text: str) -> str:
    return _format_age(parse_duration_ms(text, is_age=True))


def _format_age(ms: int) -> str:
    for symbol in "Dhms":
        count, rest_ms = divmod(ms, TIME_UNITS_BY_NAME[symbol].ms)
        if count and not rest_ms:
            return f"{count}{symbol}"
    raise ValueError(ms)


def write_rate(text: str) -> str:
    """The stored form has a whole number in whole seconds: 0.5/s is 1/2s, and 5/100ms is 50/s."""
    count, period_ms = parse_rate(text)
    if count.denominator != 1 or period_ms % 1000 or count > RATE_COUNT_MAX:
        per_s = count / Fraction(period_ms, 1000)
        count, period_ms = Fraction(per_s.numerator), per_s.denominator * 1000
    period = _format_age(period_ms)
    return f"{count}/{period[1:] if period[:-1] == '1' else period}"


_WRITERS: Final[dict[str, Callable[[str], int | str]]] = {
    "ms": _write_ms,
    "bytes": _write_bytes,
    "age": _write_age,
    "rate": write_rate,
}
"""By `Values.kind`. Each raises ValueError."""


def spell_milliseconds(name: str, value: Any) -> str:
    """As `spell_argument`, but only for a duration that is stored as a bare number."""
    row = QUEUE_ARGUMENTS.get(name) or QUEUE_ARGUMENTS.get(argument_of_policy_key(name))
    return spell_argument(name, value) if row is not None and row.values.kind == "ms" else ""


def spell_argument(name: str, value: Any) -> str:
    """What a duration, size or rate means, in words: "10 months", "10 GiB", "600 per minute". Else empty.

    `name` is that of an argument or the key of a policy, and `value` has any spelling.
    """
    row = QUEUE_ARGUMENTS.get(name) or QUEUE_ARGUMENTS.get(argument_of_policy_key(name))
    stored = _normalize(row, value, None)
    if row is None or row.values.kind not in _WRITERS or row.values.check(stored, {}) is not None:
        return ""
    if row.values.kind == "bytes":
        return format_size(stored)
    try:
        if row.values.kind == "rate":
            return format_rate(parse_rate(stored))
        return spell_duration(value) if isinstance(value, str) else format_duration(stored)
    except ValueError:  # the stored form may have any number of digits
        return format_duration(age_ms(stored)) if row.values.kind == "age" else ""
