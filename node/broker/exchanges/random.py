"""x-random and x-local-random: a message follows one binding, which is chosen at random.

In RabbitMQ, x-local-random prefers queues on the node of the publisher. In Warren every node serves every queue, so
both types do the same.
"""

from collections.abc import Collection, Sequence

from node.broker.argument_tables import Arguments
from node.broker.exchanges.exchange_type import BindingT, ExchangeType
from node.broker.exchanges.routable import RoutableMessage


class Random(ExchangeType[BindingT], name="x-random"):
    """Keeps the bindings in a list, to pick one in constant time."""

    __slots__ = ("_bound",)
    uses_message = True

    def __init__(self, arguments: Arguments, bindings: Collection[BindingT]) -> None:
        super().__init__(arguments, bindings)
        self._bound: list[BindingT] = []

    def add(self, binding: BindingT) -> None:
        self._bound.append(binding)

    def remove(self, binding: BindingT) -> None:
        self._bound.remove(binding)

    def match(self, routing_keys: Sequence[str], message: RoutableMessage) -> Collection[BindingT]:
        return (self._bound[message.random_below(len(self._bound))],) if self._bound else ()


class LocalRandom(Random[BindingT], name="x-local-random"):
    __slots__ = ()
