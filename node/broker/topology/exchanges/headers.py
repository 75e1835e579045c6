"""headers: a message follows the bindings whose arguments its headers match (AMQP 3.1.3.4)."""

from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from node.broker.topology.exchanges.exchange_type import ExchangeType
from node.broker.topology.message import Message
from node.broker.values import Arguments, decode_table, term
from node.errors import PreconditionFailed
from node.wire.primitives import type_name

if TYPE_CHECKING:
    from node.broker.topology.graph import Binding

X_MATCH_MODES = ("all", "any", "all-with-x", "any-with-x")


class Headers(ExchangeType, name="headers"):
    """Keeps a pattern for each binding."""

    __slots__ = ("_patterns",)
    uses_message = True

    def __init__(self, arguments: Arguments, bindings: Collection["Binding"]) -> None:
        super().__init__(arguments, bindings)
        self._patterns: dict[int, tuple[Binding, HeadersPattern]] = {}

    def check_binding(self, routing_key: str, arguments: Arguments) -> None:
        """Raise 406 if x-match has an unknown value."""
        mode = arguments.get("x-match", "all")
        if not isinstance(mode, str):
            kind = type_name(mode)
            raise PreconditionFailed(
                f"Invalid x-match field type {kind} (value {term(mode)}); expected longstr"
            )
        if mode not in X_MATCH_MODES:
            raise PreconditionFailed(
                f"Invalid x-match field value {term(mode)}; expected all, any, all-with-x, or any-with-x"
            )

    def add(self, binding: "Binding") -> None:
        """Note a new binding."""
        self._patterns[binding.uid] = (binding, HeadersPattern(decode_table(binding.arguments)))

    def remove(self, binding: "Binding") -> None:
        """Forget a binding."""
        del self._patterns[binding.uid]

    def match(self, routing_keys: Sequence[str], message: Message) -> Collection["Binding"]:
        """The bindings whose pattern matches the headers."""
        if not self._patterns:
            return ()
        table = message.headers()
        return [binding for binding, pattern in self._patterns.values() if pattern.matches(table)]


class HeadersPattern:
    """What a binding of a headers exchange asks of the headers of a message.

    Without any condition, a binding with x-match `all` matches every message, and one with `any` matches none. If a
    condition has no value (void), the header must only be there. Conditions whose names begin with x- count only in the
    modes all-with-x and any-with-x. x-match itself never counts.
    """

    __slots__ = ("_conditions", "_is_any")

    def __init__(self, arguments: Mapping[str, Any]) -> None:
        mode = arguments.get("x-match", "all")
        self._is_any = mode in ("any", "any-with-x")
        with_x = mode in ("all-with-x", "any-with-x")
        self._conditions = {
            key: _comparable(value)
            for key, value in arguments.items()
            if key != "x-match" and (with_x or not key.startswith("x-"))
        }

    def matches(self, headers: Mapping[str, Any]) -> bool:
        """Whether the headers meet the conditions. The steps are bounded by the smaller of the two tables."""
        is_any, conditions = self._is_any, self._conditions
        is_wider = is_any and len(conditions) > len(headers)
        for key in conditions.keys() & headers.keys() if is_wider else conditions:
            value = conditions[key]
            met = key in headers and (value is None or _comparable(headers[key]) == value)
            if met == is_any:
                return is_any
        return not is_any


def _comparable(value: Any) -> Any:
    """Make a value comparable. Numbers are compared by value and texts by their bytes, whatever their types in AMQP. A
    boolean is never equal to a number.
    """
    if isinstance(value, bool):
        return (value,)
    return value.encode("utf-8", "surrogateescape") if isinstance(value, str) else value
