"""The uncommitted publishes and settlements of a transactional channel. `commit.py` commits them.

Open transactions are bounded for each connection and for the node. They cannot wait for room, because the node would
then never read their commits. So when the node's budget is used up, the largest holder is rolled back.
"""

from collections.abc import Callable

from node.errors import AmqpError, ContentTooLarge
from node.message.channel_events import Settle
from node.session.channels.settle import Settler
from node.session.clients.client import ClientSession
from node.session.flow_control.charges import UNCOMMITTED
from node.session.publishing.bundle import Bundle

SETTLEMENT_BYTES = 64
"""What a buffered range of deliveries is charged."""


class _UncommittedBundles(list[Bundle]):
    """By this class, a survey of the memory knows them for a transaction's, whatever else refers to them."""

    __slots__ = ()


class Transaction:
    """What channels of a client have published and settled for a commit.

    Args:
        on_abort: tells the client that it must give way to the transactions of other connections.
    """

    __slots__ = ("_on_abort", "_too_large_reason", "bundles", "returned", "session", "settled", "size_bytes")

    def __init__(self, session: ClientSession, on_abort: Callable[[AmqpError], None]) -> None:
        self.session = session
        self._on_abort = on_abort
        self.bundles: list[Bundle] = _UncommittedBundles()
        self.returned: list[tuple[int, bytes]] = []  # count, packed
        self.settled: dict[Settler, list[Settle]] = {}
        self._too_large_reason = ""
        self.size_bytes = 0

    @property
    def message_count(self) -> int:
        return sum([bundle.count for bundle in self.bundles]) + sum([count for count, _ in self.returned])

    @property
    def ack_count(self) -> int:
        events = [event for events in self.settled.values() for event in events]
        return sum([last - first + 1 for event in events for _, first, last in event.deliveries])

    def keep(self, bundles: list[Bundle], size_bytes: int) -> None:
        self.bundles += bundles
        self.session.context.moves.transactions[self] = self.bundles
        self._charge(size_bytes)
        if bundles:
            self.session.context.memory.pace(self.session, UNCOMMITTED.times(len(bundles)))

    def add_returned(self, count: int, packed: bytes) -> None:
        """Buffer unroutable mandatory messages."""
        self.returned.append((count, packed))
        self._charge(len(packed))

    def add_settled(self, channel: Settler, event: Settle) -> None:
        self.settled.setdefault(channel, []).append(event)
        self._charge(SETTLEMENT_BYTES * len(event.deliveries))

    def check(self) -> None:
        """Raise 311 if the transaction has become too large."""
        if self._too_large_reason:
            raise ContentTooLarge(self._too_large_reason)

    def clear(self) -> None:
        session = self.session
        self.bundles, self.returned, self.settled = _UncommittedBundles(), [], {}
        session.context.moves.transactions.pop(self, None)
        session.context.transactions.set(self, session, 0)
        session.transaction_bytes -= self.size_bytes
        self.size_bytes, self._too_large_reason = 0, ""

    def _charge(self, size_bytes: int) -> None:
        """Each bound may be exceeded by one charge, so that a message of any size fits."""
        session = self.session
        budget, bytes_max = session.context.transactions, session.context.options.connection_bytes_max
        if session.transaction_bytes > bytes_max:
            self._too_large_reason = f"the transactions of this connection hold more than {bytes_max} bytes"
        session.transaction_bytes += size_bytes
        self.size_bytes += size_bytes
        budget.set(self, session, self.size_bytes)
        while budget.size_bytes - size_bytes > budget.bytes_max and not self._too_large_reason:
            largest: Transaction = budget.largest()
            text = (
                f"open transactions fill the {budget.bytes_max} bytes that this node has for them (memory_bytes_max "
                "sets it), and this user's hold most: commit sooner"
            )
            if largest.session is session:
                self._too_large_reason = text
            else:
                budget.set(largest, largest.session, 0)
                largest._on_abort(ContentTooLarge(text))
