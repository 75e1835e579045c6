"""The commit of a transaction: messages and acks of a channel take effect together, or not at all.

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
from node.session.channels.settle import by_consumer, command, release, resume_deliveries
from node.session.channels.transaction import Transaction
from node.session.pending_requests import NoReply, Runner, Script


def commit(channel: ClientChannel, transaction: Transaction) -> Script:
    """It ends when every group has its part on a majority of disks.

    Raises 406 if full queues have refused messages. Everything else is committed then.
    """
    transaction.check()
    request_ids: list[int] = []
    channel.session.requests.run(_await_groups, channel, transaction, request_ids, session=channel.session)
    if request_ids and (yield):
        raise PreconditionFailed("partial tx completion")


def _await_groups(
    runner: Runner, channel: ClientChannel, transaction: Transaction, request_ids: list[int]
) -> Script:
    """Submit, and fill `request_ids`. After their replies, resume the channel with whether queues refused messages.

    It is a script of its own, because the bytes stay charged until then, even if the channel ends.
    """

    def request(group: int) -> int:
        request_ids.append(runner.request(group))  # no deadline: a late commit is still a commit
        return request_ids[-1]

    size_bytes, is_partial = transaction.size_bytes, False
    marks = [mark for bundle in transaction.bundles if bundle.marks for mark in bundle.marks.values()]
    submit(channel, transaction, request)
    if not request_ids:
        return
    channel.session.charge(size_bytes)
    try:
        for _ in request_ids:
            is_partial |= isinstance((yield), Overflowed)
    except NoReply:
        channel.session.release(size_bytes)
        return
    channel.session.release(size_bytes)
    for mark in marks:
        channel.session.context.publish_notes.answered(channel.session, mark, ok=not is_partial)
    if channel.is_busy:
        channel.answered(is_partial)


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
    settled_in = _add_settled(channel, settled, by_group)
    for group, parts in by_group.items():
        if group in settled_in:
            parts.extend(commands.sync_point(request(group)))
        session.node.submit(group, tuple(parts))
    for event in settled:
        release(channel, event.deliveries, event.outcome)
    for event in settled:
        resume_deliveries(channel, event.deliveries)


def _add_settled(
    channel: ClientChannel, settled: list[Settle], by_group: dict[int, list[bytes]]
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
