"""fanout: a message follows every binding (AMQP 3.1.3.2)."""

from collections.abc import Collection, Sequence

from node.broker.exchanges.exchange_type import BindingView, ExchangeType
from node.broker.exchanges.routable import RoutableMessage


class Fanout[BindingT: BindingView](ExchangeType[BindingT], name="fanout"):
    __slots__ = ()
    uses_routing_key = False

    def key_indexes(self) -> tuple[()]:
        return ()

    def match(self, routing_keys: Sequence[str], message: RoutableMessage) -> Collection[BindingT]:
        return self.bindings
