"""The commit of a transaction: messages and acks of a channel take effect together, or not at all.

A message is routed when it is published, and then buffered until the commit. So are acks. A commit sends each group
all that concerns it, the messages first, as part of one log entry. A transaction is atomic for each group, but not over
several groups: see docs/concepts/transactions.md.
"""

from typing import TYPE_CHECKING

from node.broker.effects import Overflowed
from node.broker.queues import commands
from node.errors import PreconditionFailed
from node.session.channels.settle import by_consumer, command, release, resume_deliveries
from node.session.channels.transaction import Transaction
from node.session.sequencer import Script

if TYPE_CHECKING:
    from node.message.channel_events import Settle
    from node.session.channels.channel import ClientChannel


class Commit:
    """Waits for the replies of all groups that take part in a commit."""

    __slots__ = ("_awaited", "_channel", "_is_partial", "_size_bytes", "session")

    def __init__(self, channel: "ClientChannel", size_bytes: int) -> None:
        self.session = channel.session
        self._channel = channel
        self._size_bytes = size_bytes
        self._awaited = 0
        self._is_partial = False

    def request_id(self, group: int) -> int:
        """Issue a request id for one more reply. It has no deadline, because a late commit is still a commit."""
        self._awaited += 1
        return self.session.requests.issue(self, group, has_deadline=False)

    def answered(self, value: object) -> None:
        """Count a group's answer. After the last one, resume the channel with whether queues have refused messages."""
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


def commit(channel: "ClientChannel", transaction: Transaction) -> Script:
    """It ends when every group has its part on a majority of disks.

    Raises 406 if full queues have refused messages. Everything else is committed then.
    """
    transaction.check()
    if submit(channel, transaction) is not None and (yield):
        raise PreconditionFailed("partial tx completion")


def submit(channel: "ClientChannel", transaction: Transaction) -> Commit | None:
    """Submit the transaction to its groups. Returns None if no group has to answer."""
    session = channel.session
    bundles, returned, settled = transaction.bundles, transaction.returned, transaction.settled
    size_bytes = transaction.size_bytes
    transaction.clear()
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
            parts.extend(commands.sync_point(committed.request_id(group)))
        session.node.submit(group, tuple(parts))
    for event in settled:
        release(channel, event.deliveries, event.outcome)
    for event in settled:
        resume_deliveries(channel, event.deliveries)
    if not by_group:
        return None
    session.charge(size_bytes)
    return committed


def _add_settled(
    channel: "ClientChannel", settled: "list[Settle]", by_group: dict[int, list[bytes]]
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
