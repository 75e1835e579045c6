"""Flow control for consumers without a prefetch, so that they do not take a long queue into memory.

A message that waits in a queue is packed. Once it is assigned, its run takes some hundred bytes on every replica. A
consumer without a prefetch would be assigned all messages at once. So this node closes its window in the group

- while many assigned messages are not sent yet. The client cannot notice that, because it has enough to read;
- while a node is low on memory. The client gets more when it has settled what it holds.

The window is not closed to 0, so a client that settles its messages goes on. Nothing that is assigned goes back.
"""

from node.broker.queues import commands
from node.session.delivery.consumer import ClientConsumer, Consumers
from node.session.flow_control.backpressure import BackPressure

SLICES_MAX = 20_000
"""A window is closed when so many slices wait to be sent, and opened again at half as many."""
NARROW_WINDOW = 10_000
"""How many messages a consumer may hold meanwhile."""


class UnlimitedWindows:
    """Closes and opens the windows of this node's consumers that have no prefetch."""

    __slots__ = ("_consumers", "_narrowed", "_pressure")

    def __init__(self, consumers: Consumers, pressure: BackPressure) -> None:
        self._consumers = consumers
        self._pressure = pressure
        self._narrowed: dict[ClientConsumer, None] = {}

    def tick(self) -> None:
        """Submit the windows that must change. Call this a few times a second."""
        consumers, is_low = self._consumers, self._pressure.is_low_on_memory
        for consumer in list(self._narrowed):
            if not self._is_unlimited(consumer):
                del self._narrowed[consumer]  # it has ended, or has submitted a window of its own
            elif not is_low and consumer.read_ahead.slice_count * 2 <= SLICES_MAX:
                del self._narrowed[consumer]
                self._resize(consumer, commands.UNLIMITED_WINDOW)
        for consumer in consumers.by_id.values() if is_low else consumers.waiting:
            if consumer.window or consumer in self._narrowed or not self._is_unlimited(consumer):
                continue
            if is_low or consumer.read_ahead.slice_count > SLICES_MAX:
                self._narrowed[consumer] = None
                self._resize(consumer, NARROW_WINDOW)

    def _is_unlimited(self, consumer: ClientConsumer) -> bool:
        return not consumer.window and consumer.id in self._consumers.by_id

    def _resize(self, consumer: ClientConsumer, window: int) -> None:
        self._consumers.node.submit(consumer.group, commands.resize(consumer.id, window))
