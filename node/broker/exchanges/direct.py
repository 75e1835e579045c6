"""direct: a message follows the bindings whose key is its routing key (AMQP 3.1.3.1)."""

from collections.abc import Collection, Sequence

from node.broker.argument_tables import Arguments
from node.broker.exchanges.exchange_type import BindingT, ExchangeType
from node.broker.exchanges.routable import RoutableMessage


class Direct(ExchangeType[BindingT], name="direct"):
    __slots__ = ("_by_key",)

    def __init__(self, arguments: Arguments, bindings: Collection[BindingT]) -> None:
        super().__init__(arguments, bindings)
        self._by_key: dict[str, dict[int, BindingT]] = {}

    def add(self, binding: BindingT) -> None:
        self._by_key.setdefault(binding.routing_key, {})[binding.uid] = binding

    def remove(self, binding: BindingT) -> None:
        bound = self._by_key[binding.routing_key]
        del bound[binding.uid]
        if not bound:
            del self._by_key[binding.routing_key]

    def match(self, routing_keys: Sequence[str], message: RoutableMessage) -> Collection[BindingT]:
        by_key = self._by_key
        return [binding for key in routing_keys if key in by_key for binding in by_key[key].values()]
