"""headers: a message follows the bindings whose arguments its headers match (AMQP 3.1.3.4)."""

from collections.abc import Collection, Hashable, Mapping, Sequence
from typing import Any

from node.broker.argument_tables import Arguments, decode_table, erlang_term
from node.broker.exchanges.exchange_type import BindingView, ExchangeType
from node.broker.exchanges.routable import RoutableMessage
from node.errors import PreconditionFailed
from node.message.field_types import type_name

X_MATCH_MODES = ("all", "any", "all-with-x", "any-with-x")
_ANY_VALUE = None
"""Stands in the index for a void condition, and for a table or array, which cannot be hashed."""

_IndexKey = tuple[str, Hashable]
"""The name and the value of a header."""


class Headers[BindingT: BindingView](ExchangeType[BindingT], name="headers"):
    """Keeps a pattern for each binding, and an index, so that a message is not compared with all of them.

    Invariant: a message that matches a pattern has one of the (header, value) pairs under which the pattern is
    indexed, or the pattern is in `_unconditional`. The index is no part of the replicated state: it only narrows the
    search.
    """

    __slots__ = ("_index", "_index_keys", "_patterns", "_unconditional")
    uses_message = True

    def __init__(self, arguments: Arguments, bindings: Collection[BindingT]) -> None:
        super().__init__(arguments, bindings)
        self._patterns: dict[int, tuple[BindingT, HeadersPattern]] = {}
        self._index: dict[str, dict[Hashable, set[int]]] = {}  # uids by header and value
        self._index_keys: dict[int, list[_IndexKey]] = {}
        self._unconditional: set[int] = set()

    def check_binding(self, routing_key: str, arguments: Arguments) -> None:
        mode = arguments.get("x-match", "all")
        if not isinstance(mode, str):
            kind = type_name(mode)
            raise PreconditionFailed(
                f"Invalid x-match field type {kind} (value {erlang_term(mode)}); expected longstr"
            )
        if mode not in X_MATCH_MODES:
            raise PreconditionFailed(
                f"Invalid x-match field value {erlang_term(mode)}; expected all, any, all-with-x, or any-with-x"
            )

    def add(self, binding: BindingT) -> None:
        pattern = HeadersPattern(decode_table(binding.arguments))
        index_keys = pattern.index_keys()
        if not pattern.is_any:
            if not index_keys:
                self._unconditional.add(binding.uid)
            # One condition is enough, because all must be met. The rarest one narrows the search most.
            index_keys = sorted(index_keys, key=lambda key: len(self._index.get(key[0], {}).get(key[1], ())))[
                :1
            ]
        for name, value in index_keys:
            self._index.setdefault(name, {}).setdefault(value, set()).add(binding.uid)
        self._patterns[binding.uid] = (binding, pattern)
        self._index_keys[binding.uid] = index_keys

    def remove(self, binding: BindingT) -> None:
        del self._patterns[binding.uid]
        self._unconditional.discard(binding.uid)
        for name, value in self._index_keys.pop(binding.uid):
            by_value = self._index[name]
            by_value[value].remove(binding.uid)
            if not by_value[value]:
                del by_value[value]
            if not by_value:
                del self._index[name]

    def match(self, routing_keys: Sequence[str], message: RoutableMessage) -> Collection[BindingT]:
        if not self._patterns:
            return ()
        table = message.headers()
        uids = set(self._unconditional)
        for name in self._index.keys() & table.keys():
            by_value = self._index[name]
            uids.update(
                by_value.get(_ANY_VALUE, ()), by_value.get(_index_value(_comparable(table[name])), ())
            )
        candidates = [self._patterns[uid] for uid in sorted(uids)]
        return [binding for binding, pattern in candidates if pattern.matches(table)]


class HeadersPattern:
    """The conditions that a binding puts on the headers of a message.

    Without any condition, a binding with x-match `all` matches every message, and one with `any` matches none. If a
    condition has no value (void), the header must only be there. Conditions whose names begin with x- count only in the
    modes all-with-x and any-with-x. x-match itself never counts.
    """

    __slots__ = ("_conditions", "is_any")

    def __init__(self, arguments: Mapping[str, Any]) -> None:
        mode = arguments.get("x-match", "all")
        self.is_any = mode in ("any", "any-with-x")
        with_x = mode in ("all-with-x", "any-with-x")
        self._conditions = {
            key: _comparable(value)
            for key, value in arguments.items()
            if key != "x-match" and (with_x or not key.startswith("x-"))
        }

    def index_keys(self) -> list[_IndexKey]:
        return [(name, _index_value(value)) for name, value in self._conditions.items()]

    def matches(self, headers: Mapping[str, Any]) -> bool:
        """Whether the headers meet the conditions. The steps are bounded by the smaller of the two tables."""
        is_any, conditions = self.is_any, self._conditions
        is_wider = is_any and len(conditions) > len(headers)
        for key in conditions.keys() & headers.keys() if is_wider else conditions:
            value = conditions[key]
            met = key in headers and (value is None or _comparable(headers[key]) == value)
            if met == is_any:
                return is_any
        return not is_any


def _index_value(value: Any) -> Hashable:
    return _ANY_VALUE if isinstance(value, (dict, list)) else value


def _comparable(value: Any) -> Any:
    """Make a value comparable. Numbers are compared by value and strings by their bytes, whatever their types in
    AMQP. A boolean is never equal to a number.
    """
    if isinstance(value, bool):
        return (value,)
    return value.encode("utf-8", "surrogateescape") if isinstance(value, str) else value
