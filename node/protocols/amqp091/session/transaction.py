"""Transactions (tx.select, tx.commit, tx.rollback): messages and acks of a channel take effect together, or not at all.

A message is routed when it is published, and then kept here until the commit. So are acks. A commit sends each group
all that concerns it, the messages first, as part of one log entry. A transaction is atomic for each group, but not over
several groups: see docs/concepts/transactions.md. The protocol core keeps the delivery tags
(`node.protocols.amqp091.connection.unacked`).
"""

from typing import TYPE_CHECKING

from node.broker.effects import Overflowed
from node.broker.queues import commands
from node.errors import ContentTooLarge, PreconditionFailed
from node.protocols.amqp091.session.settle import by_consumer, command, release, resume_deliveries
from node.protocols.amqp091.wire import methods
from node.session.sequencer import Script

if TYPE_CHECKING:
    from node.protocols.amqp091.connection.events import Settle
    from node.protocols.amqp091.session.channel import ChannelSession
    from node.session.client import ClientSession
    from node.session.publishing.bundler import Bundle

SETTLEMENT_BYTES = 64
"""In the bounds, a kept range of deliveries counts as so many bytes."""


class Transaction:
    """What a channel has published and settled since tx.select, or since the last commit or rollback.

    Attributes:
        size_bytes: how many bytes it counts for in the bounds.
    """

    __slots__ = ("_bundles", "_is_too_large", "_returned", "_session", "_settled", "size_bytes")

    def __init__(self, session: "ClientSession") -> None:
        self._session = session
        self._bundles: list[Bundle] = []
        self._returned: list[tuple[int, bytes]] = []  # count, packed
        self._settled: list[Settle] = []
        self._is_too_large = False
        self.size_bytes = 0

    @property
    def message_count(self) -> int:
        """Messages that were published and not committed."""
        return sum([bundle.count for bundle in self._bundles]) + sum([count for count, _ in self._returned])

    @property
    def ack_count(self) -> int:
        """Deliveries that were settled, which is not committed."""
        settled = [delivery for event in self._settled for delivery in event.deliveries]
        return sum([last - first + 1 for _, first, last in settled])

    def keep(self, bundles: "list[Bundle]", size_bytes: int) -> None:
        """Keep messages that go to queues."""
        self._bundles += bundles
        self._keep(size_bytes)

    def keep_returned(self, count: int, packed: bytes) -> None:
        """Keep mandatory messages that no queue takes."""
        self._returned.append((count, packed))
        self._keep(len(packed))

    def keep_settled(self, event: "Settle") -> None:
        """Keep what the client has settled."""
        self._settled.append(event)
        self._keep(SETTLEMENT_BYTES * len(event.deliveries))

    def check(self) -> None:
        """Raise 311 if the transaction has become too large."""
        if self._is_too_large:
            bytes_max = self._session.shared.options.connection_bytes_max
            raise ContentTooLarge(f"the transactions of this connection hold more than {bytes_max} bytes")

    def forget(self) -> None:
        """Drop all that is kept."""
        self._bundles, self._returned, self._settled = [], [], []
        self._session.release_transaction(self.size_bytes)
        self.size_bytes = 0

    def commit(self, channel: "ChannelSession") -> "Commit | None":
        """Submit everything to the groups. Returns None if no group has to answer.

        Args:
            channel: the channel of the transaction. It is no attribute, because two objects that hold each other stay
                in memory for a while.
        """
        session = self._session
        bundles, returned, settled = self._bundles, self._returned, self._settled
        size_bytes = self.size_bytes
        self.forget()
        for count, packed in returned:
            channel.send_returned(count, packed)
        committed = Commit(channel, size_bytes)
        by_group: dict[int, list[bytes]] = {}
        for bundle in bundles:
            for position, group in enumerate(bundle.plan.groups):
                by_group.setdefault(group, []).extend(bundle.command(committed.request_id(group), position))
        settled_in = _add_settled(channel, settled, by_group)
        for group, parts in by_group.items():
            if group in settled_in:
                parts.extend(commands.fence(committed.request_id(group)))
            session.node.submit(group, tuple(parts))
        for event in settled:
            release(channel, event.deliveries, event.outcome)
        for event in settled:
            resume_deliveries(channel, event.deliveries)
        if not by_group:
            return None
        session.charge(size_bytes)
        return committed

    def _keep(self, size_bytes: int) -> None:
        self.size_bytes += size_bytes
        if not self._session.charge_transaction(size_bytes):
            self._is_too_large = True


class Commit:
    """Waits until all groups have answered that take part in a commit."""

    __slots__ = ("_awaited", "_channel", "_is_partial", "_size_bytes", "session")

    def __init__(self, channel: "ChannelSession", size_bytes: int) -> None:
        self.session = channel.session
        self._channel = channel
        self._size_bytes = size_bytes
        self._awaited = 0
        self._is_partial = False

    def request_id(self, group: int) -> int:
        """Make a ticket for one more answer. It has no deadline, because a late commit is still a commit."""
        self._awaited += 1
        return self.session.requests.issue(self, group, has_deadline=False)

    def answered(self, value: object) -> None:
        """Count the answer of a group. After the last one, tell the channel whether queues have refused messages."""
        if not self._awaited:
            return
        self._is_partial = self._is_partial or isinstance(value, Overflowed)
        self._awaited -= 1
        if not self._awaited:
            self.session.release(self._size_bytes)
            if self._channel.is_busy:
                self._channel.answered(self._is_partial)

    def expired(self) -> None:
        """Never called, because there is no deadline."""
        raise AssertionError

    def abandoned(self) -> None:
        """Give up: no answer will come, and for this reason the connection is about to be closed."""
        if self._awaited:
            self._awaited = 0
            self.session.release(self._size_bytes)


def select(channel: "ChannelSession", _method: methods.TxSelect) -> None:
    """tx.select: from now on, the channel works in transactions."""
    if channel.transaction is None:
        channel.transaction = Transaction(channel.session)
    channel.send(methods.TxSelectOk())


def commit(channel: "ChannelSession", _method: methods.TxCommit) -> Script:
    """tx.commit. The client gets its answer when every group has its part on a majority of disks.

    Raises:
        PreconditionFailed: 406, full queues have refused messages. Everything else is committed.
    """
    assert channel.transaction is not None, "the protocol core knows that the channel is transactional"
    channel.transaction.check()
    if channel.transaction.commit(channel) is not None:
        is_partial = yield
        if is_partial:
            raise PreconditionFailed("partial tx completion")
    channel.send(methods.TxCommitOk())


def rollback(channel: "ChannelSession", _method: methods.TxRollback) -> None:
    """tx.rollback: forget what was published and settled. The protocol core has made the deliveries unacked again."""
    assert channel.transaction is not None, "the protocol core knows that the channel is transactional"
    channel.transaction.forget()
    channel.send(methods.TxRollbackOk())


def _add_settled(
    channel: "ChannelSession", settled: "list[Settle]", by_group: dict[int, list[bytes]]
) -> dict[int, None]:
    """Add commands for what was settled to `by_group`. Returns the groups that have such commands."""
    groups: dict[int, None] = {}
    for event in settled:
        for consumer, ranges in by_consumer(event.deliveries).items():
            holder = channel.holders.get(consumer)
            if holder is not None:
                groups[holder.group] = None
                by_group.setdefault(holder.group, []).extend(command(event.outcome, consumer, ranges))
    return groups
