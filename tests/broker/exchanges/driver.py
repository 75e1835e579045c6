"""One exchange with queues, without a machine around it: for what a type of exchange does by itself."""

from typing import Any

from node.broker.argument_tables import EMPTY
from node.broker.metadata.graph import Binding, ExchangeNode, QueueNode
from node.broker.metadata.records import ExchangeRecord, QueueRecord
from tests.broker.metadata.driver import message


class LoneExchange:
    """An exchange of a type with the queues q0, q1 ..., each bound with one of the keys."""

    def __init__(self, exchange_type: str, *keys: str, arguments: dict[str, Any] | None = None) -> None:
        self.node = ExchangeNode(ExchangeRecord(1, "/", "x", exchange_type, arguments=arguments or {}))
        self.matcher = self.node.matcher
        self._bound: list[Binding] = []
        for key in keys:
            self.bind(key)

    def bind(self, key: str) -> None:
        """Bind one queue more."""
        number = len(self._bound)
        queue = QueueNode(
            QueueRecord(number, "/", f"q{number}", 1, durable=True, auto_delete=False, table=EMPTY)
        )
        binding = Binding(100 + number, self.node, queue, key, EMPTY)
        self.node.outgoing[binding.key] = binding
        self.matcher.add(binding)
        self._bound.append(binding)

    def unbind_last(self) -> None:
        """Take the newest binding away."""
        binding = self._bound.pop()
        del self.node.outgoing[binding.key]
        self.matcher.remove(binding)

    def match(self, *routing_keys: str, **properties: Any) -> list[str]:
        """The queues that a message with these keys and properties reaches."""
        matched = self.matcher.match(routing_keys, message(**properties))
        return [binding.destination.record.name for binding in matched]
