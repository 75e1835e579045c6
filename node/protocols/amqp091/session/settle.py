"""Acks, rejects and requeues of a client. They reach the group of the queue as ranges of delivery ids."""

from typing import TYPE_CHECKING

from node.broker.queues import commands
from node.protocols.amqp091.connection.events import ACKED, Disposition

if TYPE_CHECKING:
    from node.protocols.amqp091.connection.events import Settle
    from node.protocols.amqp091.session.channel import ChannelSession

Delivered = tuple[int, int, int]
"""The id of a consumer, and the first and last delivery id."""


def settle(channel: "ChannelSession", event: "Settle") -> None:
    """Submit a settlement, or buffer it if the channel is transactional."""
    if channel.transaction is not None:
        channel.transaction.add_settled(event)
    elif event.outcome is ACKED:
        _ack(channel, event.deliveries)
    else:
        for consumer, ranges in by_consumer(event.deliveries).items():
            if (holder := channel.holders.get(consumer)) is not None:
                channel.session.node.submit(holder.group, command(event.outcome, consumer, ranges))
        release(channel, event.deliveries, event.outcome)
        resume_deliveries(channel, event.deliveries)


def _ack(channel: "ChannelSession", deliveries: list[Delivered]) -> None:
    """Free the prefetch credit at once. The acks reach the groups later, in batches."""
    consumers, limit = channel.session.context.consumers, channel.limit
    for consumer_id, first_id, last_id in deliveries:
        holder = channel.holders.get(consumer_id)
        if holder is None:
            continue
        count = last_id - first_id + 1
        for traffic in holder.traffic:
            traffic.ack += count
        consumer = consumers.by_id.get(consumer_id)
        if consumer is None:
            consumers.ack_batcher.add(holder.group, consumer_id, first_id, last_id)
            if holder.getter is not None:
                holder.getter.unacked -= count
        else:
            consumer.ack(first_id, last_id)
        if limit is not None:
            limit.settled(consumer_id, count)
        elif consumer is not None and consumer.read_ahead.count:
            consumer.flush()
    if limit is not None:
        limit.flush()


def command(outcome: Disposition, consumer: int, ranges: list[tuple[int, int]]) -> commands.Parts:
    if outcome is Disposition.ACK:
        return commands.settle(consumer, ranges)
    if outcome is Disposition.REJECT:
        return commands.discard(consumer, ranges)
    return commands.requeue(consumer, ranges, failed=True)


def release(channel: "ChannelSession", deliveries: list[Delivered], outcome: Disposition) -> None:
    """Free the credit of deliveries whose settlement is submitted. Call `resume_deliveries` next."""
    consumers = channel.session.context.consumers
    for consumer_id, first_id, last_id in deliveries:
        count = last_id - first_id + 1
        holder = channel.holders.get(consumer_id)
        if outcome is Disposition.ACK and holder is not None:
            for traffic in holder.traffic:
                traffic.ack += count
        if channel.limit is not None:
            channel.limit.settled(consumer_id, count)
        if (consumer := consumers.by_id.get(consumer_id)) is not None:
            consumer.settled(count, is_returned=outcome is Disposition.REQUEUE)
        elif holder is not None and holder.getter is not None:
            holder.getter.unacked -= count
            if outcome is Disposition.REQUEUE:
                holder.getter.return_read_ahead()  # the next basic.get finds what was returned


def resume_deliveries(channel: "ChannelSession", deliveries: list[Delivered]) -> None:
    """Deliver read-ahead messages with the credit that `release` has freed."""
    if channel.limit is not None:
        channel.limit.flush()
        return
    for consumer_id, _, _ in deliveries:
        consumer = channel.session.context.consumers.by_id.get(consumer_id)
        if consumer is not None and consumer.read_ahead.count:
            consumer.flush()


def by_consumer(deliveries: list[Delivered]) -> dict[int, list[tuple[int, int]]]:
    """Sort deliveries by consumer. Each consumer has its ranges in the order of delivery."""
    grouped: dict[int, list[tuple[int, int]]] = {}
    for consumer, first, last in deliveries:
        ranges = grouped.get(consumer)
        if ranges is None:
            grouped[consumer] = [(first, last)]
        else:
            ranges.append((first, last))
    return grouped
