"""x-random and x-local-random: a message follows one binding, which is chosen at random.

In RabbitMQ, x-local-random prefers queues on the node of the publisher. In Warren every node serves every queue, so
both types do the same.
"""

from collections.abc import Collection, Sequence

from node.broker.argument_tables import Arguments
from node.broker.exchanges.exchange_type import BindingView, ExchangeType
from node.broker.exchanges.routable import RoutableMessage


class Random[BindingT: BindingView](ExchangeType[BindingT], name="x-random"):
    """Keeps the bindings in a list, to pick one in constant time."""

    __slots__ = ("_binding_list",)
    picks_one = True
    uses_message = True

    def __init__(self, arguments: Arguments, bindings: Collection[BindingT]) -> None:
        super().__init__(arguments, bindings)
        self._binding_list: list[BindingT] = []

    def add(self, binding: BindingT) -> None:
        if self._binding_list:
            self._binding_list.append(binding)

    def remove(self, binding: BindingT) -> None:
        """The next message lists them anew. To search the list for each of many would take quadratic time."""
        self._binding_list.clear()

    def match(self, routing_keys: Sequence[str], message: RoutableMessage) -> Collection[BindingT]:
        bound = self._list_bindings()
        return (bound[message.random_below(len(bound))],) if bound else ()

    def _list_bindings(self) -> list[BindingT]:
        self._binding_list = self._binding_list or list(self.bindings)
        return self._binding_list


class LocalRandom[BindingT: BindingView](Random[BindingT], name="x-local-random"):
    __slots__ = ()
