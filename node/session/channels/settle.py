"""Acks, rejects and requeues of a client. They reach the group of the queue as ranges of delivery ids."""

from typing import Final, Protocol

from node.broker.queues import commands
from node.message.channel_events import Deliveries, Disposition
from node.session.channels.holder import Holder
from node.session.clients.client import ClientSession
from node.session.delivery.client_credit import ClientCredit
from node.session.delivery.shared_prefetch import SharedPrefetch
from node.session.publishing.directives import DELIVER_AT_MS_MAX

REQUEUE_DISPOSITIONS: Final = (Disposition.REQUEUE, Disposition.NACK, Disposition.RELEASE, Disposition.UNSENT)
_TRACE_EVENTS: Final = {Disposition.ACK: "acked", Disposition.REJECT: "rejected"} | dict.fromkeys(
    REQUEUE_DISPOSITIONS, "returned"
)


class Settler(Protocol):
    """What these functions need of a `ClientChannel`, which calls them."""

    session: ClientSession
    holders: dict[int, Holder]
    limit: SharedPrefetch | ClientCredit | None


def ack(channel: Settler, deliveries: Deliveries) -> None:
    """Free the prefetch credit at once. The acks reach the groups in batches, also the urgent ones."""
    consumers, limit = channel.session.context.consumers, channel.limit
    urgent: dict[int, None] = {}  # groups
    for consumer_id, first_id, last_id in deliveries:
        holder = channel.holders.get(consumer_id)
        if holder is None:
            continue
        count = last_id - first_id + 1
        for traffic in holder.traffic:
            traffic.ack += count
        consumer = consumers.by_id.get(consumer_id)
        consumers.ack_batcher.add(holder.group, consumer_id, first_id, last_id)
        if holder.progress.batches:
            holder.progress.settled(first_id, last_id)
        if consumer is not None:
            if consumer.limits.settle(count, consumer.read_ahead.count) or consumer.is_ordered:
                urgent[holder.group] = None
        elif holder.getter is not None:
            holder.getter.unacked -= count
            if holder.getter.is_urgent:
                urgent[holder.group] = None
        if limit is not None:
            limit.settled(consumer_id, count)
        elif consumer is not None and consumer.read_ahead.count:
            consumer.flush()
    for group in urgent:
        consumers.submit_settlements(group, is_deferred=False)
    if limit is not None:
        limit.flush()


def submit(channel: Settler, deliveries: Deliveries, outcome: Disposition, due_ms: int = 0) -> None:
    """Submit a settlement at once, and free its credit. Call `resume_deliveries` next."""
    for consumer, ranges in by_consumer(deliveries).items():
        if (holder := channel.holders.get(consumer)) is not None:
            channel.session.node.submit(holder.group, command(outcome, consumer, ranges, due_ms))
    release_credit(channel, deliveries, outcome)


def command(
    outcome: Disposition, consumer: int, ranges: list[tuple[int, int]], due_ms: int
) -> commands.Parts:
    if outcome is Disposition.ACK:
        return commands.settle(consumer, ranges)
    if outcome is Disposition.REJECT:
        return commands.discard(consumer, ranges)
    if outcome is Disposition.NACK:
        return commands.nack(consumer, ranges)
    if outcome is Disposition.UNSENT:
        return commands.requeue_unsent(consumer, ranges)
    due_ms = min(due_ms, DELIVER_AT_MS_MAX)
    return commands.requeue(consumer, ranges, failed=outcome is Disposition.REQUEUE, due_ms=due_ms)


def release_credit(channel: Settler, deliveries: Deliveries, outcome: Disposition) -> None:
    """Free the credit of deliveries whose settlement is submitted. Call `resume_deliveries` next."""
    consumers = channel.session.context.consumers
    is_returned = outcome in REQUEUE_DISPOSITIONS
    for consumer_id, first_id, last_id in deliveries:
        count = last_id - first_id + 1
        holder = channel.holders.get(consumer_id)
        if holder is not None:
            holder.progress.settled(first_id, last_id, is_returned=is_returned)
        if consumer_id in consumers.notes.by_holder:
            consumers.notes.end_stream_deliveries(consumer_id, first_id, last_id, _TRACE_EVENTS[outcome])
        if outcome is Disposition.ACK and holder is not None:
            for traffic in holder.traffic:
                traffic.ack += count
        if channel.limit is not None:
            channel.limit.settled(consumer_id, count)
        if (consumer := consumers.by_id.get(consumer_id)) is not None:
            consumer.settled(count, is_returned=is_returned)
        elif holder is not None and holder.getter is not None:
            holder.getter.unacked -= count
            if is_returned:
                holder.getter.return_read_ahead()  # the next get finds what was returned


def resume_deliveries(channel: Settler, deliveries: Deliveries) -> None:
    """Deliver read-ahead messages with the credit that `release_credit` has freed."""
    if channel.limit is not None:
        channel.limit.flush()
        return
    for consumer_id, _, _ in deliveries:
        consumer = channel.session.context.consumers.by_id.get(consumer_id)
        if consumer is not None and consumer.read_ahead.count:
            consumer.flush()


def by_consumer(deliveries: Deliveries) -> dict[int, list[tuple[int, int]]]:
    """Sort deliveries by consumer. Each consumer has its ranges in the order of delivery."""
    grouped: dict[int, list[tuple[int, int]]] = {}
    for consumer, first, last in deliveries:
        ranges = grouped.get(consumer)
        if ranges is None:
            grouped[consumer] = [(first, last)]
        else:
            ranges.append((first, last))
    return grouped
