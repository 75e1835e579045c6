"""The commit of a transaction: its messages and acks take effect together, or not at all.

A message is routed when it is published, and then buffered until the commit. So are acks. A commit sends each group
all that concerns it, the messages first, as part of one log entry. A transaction is atomic for each group, but not over
several groups: see docs/concepts/transactions.md.
"""

from collections.abc import Callable

from node.broker.effects import Overflowed
from node.broker.queues import commands
from node.errors import PreconditionFailed
from node.message.channel_events import Settle
from node.session.channels.channel import ClientChannel
from node.session.channels.settle import Settler, by_consumer, command, release, resume_deliveries
from node.session.channels.transaction import Transaction
from node.session.pending_requests import Script


def commit(channel: ClientChannel, transaction: Transaction) -> Script:
    """It ends when every group has its part on a majority of disks.

    Raises 406 if full queues have refused messages. Everything else is committed then.
    """
    transaction.check()
    replies = _Replies(channel, transaction)
    submit(channel, transaction, replies.request)
    if replies.awaited:
        channel.session.charge(replies.size_bytes)
        is_partial = yield
        if not channel.session.node.lease.is_valid:  # like a confirm; see `Receipt`
            yield from channel.session.context.metadata_sync.await_current(channel)
        if is_partial:
            raise PreconditionFailed("partial tx completion")


class _Replies:
    """The `Waiter` of a commit. After the last reply, it resumes the channel with whether queues refused messages.

    The channel does not wait for them itself, because the bytes stay charged until then, even if it ends.
    """

    __slots__ = ("_channel", "_is_partial", "_marks", "awaited", "session", "size_bytes")

    def __init__(self, channel: ClientChannel, transaction: Transaction) -> None:
        self._channel = channel
        self.session = channel.session
        self.size_bytes = transaction.size_bytes
        self.awaited = 0
        self._is_partial = False
        self._marks: list[commands.Mark] = []
        for bundle in transaction.bundles:
            if bundle.marks:
                self._marks += bundle.marks.values()

    def request(self, group: int) -> int:
        self.awaited += 1
        return self.session.requests.issue(self, group, has_deadline=False)

    def answered(self, value: object) -> None:
        self._is_partial |= isinstance(value, Overflowed)
        self.awaited -= 1
        if self.awaited == 0:
            session = self.session
            session.release(self.size_bytes)
            for mark in self._marks:
                session.context.publish_notes.answered(session, mark, ok=not self._is_partial)
            if self._channel.is_busy:
                self._channel.answered(self._is_partial)

    def expired(self) -> None:
        """There is no deadline: a late commit is still a commit."""
        raise AssertionError

    def abandoned(self) -> None:
        """Release the bytes once. The replies of other groups no longer count."""
        if self.awaited > 0:
            self.awaited = 0
            self.session.release(self.size_bytes)


def submit(channel: ClientChannel, transaction: Transaction, request: Callable[[int], int]) -> None:
    """Submit the transaction to its groups. `request` opens a request to a group."""
    session = channel.session
    bundles, returned, settled = transaction.bundles, transaction.returned, transaction.settled
    transaction.clear()
    for count, packed in returned:
        channel.send_returned(count, packed)
    by_group: dict[int, list[bytes]] = {}
    for bundle in bundles:
        for position, group in enumerate(bundle.plan.groups):
            by_group.setdefault(group, []).extend(bundle.command(request(group), position))
    settled_in = _add_settled(settled, by_group) if settled else ()
    for group, parts in by_group.items():
        if group in settled_in:
            parts.extend(commands.sync_point(request(group)))
        session.node.submit(group, tuple(parts))
    for settler, events in settled.items():
        for event in events:
            release(settler, event.deliveries, event.outcome)
        for event in events:
            resume_deliveries(settler, event.deliveries)


def _add_settled(settled: dict[Settler, list[Settle]], by_group: dict[int, list[bytes]]) -> dict[int, None]:
    """Add commands for what was settled to `by_group`. Returns the groups that have such commands."""
    groups: dict[int, None] = {}
    for channel, events in settled.items():
        for event in events:
            for consumer, ranges in by_consumer(event.deliveries).items():
                holder = channel.holders.get(consumer)
                if holder is not None:
                    groups[holder.group] = None
                    by_group.setdefault(holder.group, []).extend(command(event.outcome, consumer, ranges))
    return groups
