"""direct: a message follows the bindings whose key is its routing key (AMQP 3.1.3.1)."""

from collections.abc import Collection, Hashable, Sequence

from node.broker.argument_tables import Arguments
from node.broker.compact import SmallSet, with_item, without_item
from node.broker.exchanges.exchange_type import BindingView, ExchangeType, KeyIndex, signature_of
from node.broker.exchanges.routable import RoutableMessage


class Direct[BindingT: BindingView](ExchangeType[BindingT], name="direct"):
    __slots__ = ("_by_key", "_signatures")

    def __init__(self, arguments: Arguments, bindings: Collection[BindingT]) -> None:
        super().__init__(arguments, bindings)
        self._by_key: dict[str, SmallSet[BindingT]] = {}
        self._signatures: dict[str, Hashable] = {}

    def add(self, binding: BindingT) -> None:
        key = binding.routing_key
        bound = self._by_key[key] = with_item(self._by_key.get(key, ()), binding)
        self._signatures[key] = signature_of(key, bound)

    def remove(self, binding: BindingT) -> None:
        key = binding.routing_key
        if bound := without_item(self._by_key[key], binding):
            self._by_key[key], self._signatures[key] = bound, signature_of(key, bound)
        else:
            del self._by_key[key], self._signatures[key]

    def key_indexes(self) -> tuple[KeyIndex, ...]:
        return (self._signatures,)

    def match(self, routing_keys: Sequence[str], message: RoutableMessage) -> Collection[BindingT]:
        by_key = self._by_key
        return [binding for key in routing_keys if key in by_key for binding in by_key[key]]
