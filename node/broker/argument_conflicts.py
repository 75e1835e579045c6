"""Words for valid arguments that have no effect in their combination, as `read_settings` resolves it."""

from collections.abc import Iterator
from typing import NamedTuple

from node.broker.argument_tables import Arguments
from node.broker.queue_arguments import QUEUE_ARGUMENTS, declares_stream

PER_KEY_LIMIT_ARGUMENTS = ("x-key-max-unacked", "x-key-delivery-rate")


class Conflict(NamedTuple):
    """The argument `loser` has no effect beside `winner`, or for lack of a key if that is empty."""

    loser: str
    winner: str
    advice: str


def find_conflicts(arguments: Arguments) -> Iterator[Conflict]:
    if declares_stream(arguments):
        return
    given = {
        name: value
        for name in ("x-order-by", "x-fair-by", "x-max-priority", *PER_KEY_LIMIT_ARGUMENTS)
        if (value := arguments.get(name)) and QUEUE_ARGUMENTS[name].values.check(value, arguments) is None
    }
    key = next((name for name in ("x-order-by", "x-fair-by") if name in given), "")
    if not key:
        advice = "a limit for each key needs a key: set x-fair-by, by an argument or a policy"
        yield from (Conflict(name, "", advice) for name in PER_KEY_LIMIT_ARGUMENTS if name in given)
        return
    if "x-max-priority" in given:
        yield Conflict(
            "x-max-priority", key, f"{key} excludes x-max-priority: use one queue for each priority"
        )
    if given.get("x-fair-by", given[key]) != given[key]:
        yield Conflict("x-fair-by", key, "a queue has one key: give x-fair-by and x-order-by the same value")
    if key == "x-order-by" and "x-key-max-unacked" in given:
        advice = "x-order-by allows each key one unacked message: use x-key-max-unacked with x-fair-by alone"
        yield Conflict("x-key-max-unacked", key, advice)
