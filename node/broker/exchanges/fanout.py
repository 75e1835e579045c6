"""fanout: a message follows every binding (AMQP 3.1.3.2)."""

from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING

from node.broker.exchanges.exchange_type import ExchangeType
from node.broker.exchanges.routable import RoutableMessage

if TYPE_CHECKING:
    from node.broker.metadata.graph import Binding


class Fanout(ExchangeType, name="fanout"):
    """Every binding matches every message."""

    __slots__ = ()
    uses_routing_key = False

    def match(self, routing_keys: Sequence[str], message: RoutableMessage) -> Collection["Binding"]:
        """All bindings."""
        return self.bindings
