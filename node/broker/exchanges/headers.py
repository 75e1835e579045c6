"""headers: a message follows the bindings whose arguments its headers match (AMQP 3.1.3.4)."""

from collections.abc import Collection, Hashable, Mapping, Sequence
from typing import Any

from node.broker.argument_tables import Arguments, decode_table, erlang_term
from node.broker.compact import SmallSet, with_item, without_item
from node.broker.exchanges.exchange_type import BindingView, ExchangeType
from node.broker.exchanges.routable import RoutableMessage
from node.errors import PreconditionFailed
from node.message.field_types import type_name

X_MATCH_MODES = ("all", "any", "all-with-x", "any-with-x")
_ANY_VALUE = None
"""Stands in the index for a void condition, and for a table or array, which cannot be hashed."""

_IndexKey = tuple[str, Hashable]
"""The name and the value of a header."""


class _IndexNode:
    """The bindings that need the header values on the path to it, and perhaps more."""

    __slots__ = ("children", "uids")

    def __init__(self) -> None:
        self.children: dict[str, dict[Hashable, _IndexNode]] | None = None  # by header and value
        self.uids: SmallSet[int] = ()

    def ensure_child(self, name: str, value: Hashable) -> _IndexNode:
        if self.children is None:
            self.children = {}
        return self.children.setdefault(name, {}).setdefault(value, _IndexNode())


class Headers[BindingT: BindingView](ExchangeType[BindingT], name="headers"):
    """Keeps a pattern for each binding, and a trie of conditions, so that a message is not compared with all of them.

    A binding stands at the first vacant node of each of its paths, or else at the path's end. So a path adds at most
    one node, and a message meets at most one binding in vain at each node that it reaches.

    Invariant: a message that matches a pattern reaches a node of its binding. The trie is no part of the replicated
    state: it only narrows the search.
    """

    __slots__ = ("_patterns", "_root")
    uses_message = True

    def __init__(self, arguments: Arguments, bindings: Collection[BindingT]) -> None:
        super().__init__(arguments, bindings)
        self._patterns: dict[int, tuple[BindingT, HeadersPattern]] = {}
        self._root = _IndexNode()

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
        self._patterns[binding.uid] = (binding, pattern)
        for path in pattern.index_paths():
            node = self._root
            for name, value in path:
                node = node.ensure_child(name, value)
                if not node.uids:
                    break
            node.uids = with_item(node.uids, binding.uid)

    def remove(self, binding: BindingT) -> None:
        _, pattern = self._patterns.pop(binding.uid)
        for path in pattern.index_paths():
            self._remove_from_path(binding.uid, path)

    def _remove_from_path(self, uid: int, path: list[_IndexKey]) -> None:
        """Also prune the nodes that become empty."""
        node, steps = self._root, []
        for name, value in path:
            assert node.children is not None, "the binding stands further down"
            steps.append((node.children, name, value))
            node = node.children[name][value]
            if uid in node.uids:
                break
        node.uids = without_item(node.uids, uid)
        for children, name, value in reversed(steps):
            child = children[name][value]
            if child.uids or child.children:
                break
            del children[name][value]
            if not children[name]:
                del children[name]

    def match(self, routing_keys: Sequence[str], message: RoutableMessage) -> Collection[BindingT]:
        if not self._patterns:
            return ()
        table = message.headers()
        uids: set[int] = set()
        reached = [self._root]
        for node in reached:  # which grow meanwhile
            uids.update(node.uids)
            if not node.children:
                continue
            for name in node.children.keys() & table.keys():
                by_value, value = node.children[name], _index_value(_comparable(table[name]))
                if value in by_value:
                    reached.append(by_value[value])
                if value is not _ANY_VALUE and _ANY_VALUE in by_value:
                    reached.append(by_value[_ANY_VALUE])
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

    def index_paths(self) -> list[list[_IndexKey]]:
        """A message that matches has all the header values of one of these paths."""
        keys = [(name, _index_value(self._conditions[name])) for name in sorted(self._conditions)]
        return [[key] for key in keys] if self.is_any else [keys]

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
