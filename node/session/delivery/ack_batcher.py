"""Gathers the acks of a node's consumers and getters, so that many share a command."""

from node.broker.queues import commands
from node.broker.queues.commands.consuming import UNPORTIONED_MAX
from node.session.tracing.deliveries import DeliveryTracer

BULK_ACKS_MIN = 4
"""The acks of so many holders share a command."""


class AckBatcher:
    """The unsubmitted acks of a node, as ranges of delivery ids, by group and holder.

    An ack has no reply, so nobody waits for it. The acks for a group leave together: when a consumer would otherwise
    run out of messages, before a client's request to the group, or with the next tick. Those of a tick leave as a
    background batch, which shares a round with the next batch of the group.
    """

    __slots__ = ("_notes", "by_group")

    def __init__(self, notes: DeliveryTracer) -> None:
        self._notes = notes
        self.by_group: dict[int, dict[int, list[commands.Range]]] = {}

    def add(self, group: int, holder: int, first_id: int, last_id: int) -> None:
        """Add settled deliveries. `holder` is the id of the consumer or getter that holds them."""
        if holder in self._notes.by_holder:
            self._notes.acked(holder, first_id, last_id)
        holders = self.by_group.get(group)
        if holders is None:
            holders = self.by_group[group] = {}
        ranges = holders.get(holder)
        if ranges is None:
            holders[holder] = [(first_id, last_id)]
        elif ranges[-1][1] + 1 == first_id:
            ranges[-1] = (ranges[-1][0], last_id)
        else:
            ranges.append((first_id, last_id))

    def take(self, group: int) -> commands.Parts:
        """Remove the acks for a group, and return them as commands. There may be none."""
        parts: list[bytes] = []
        if group in self.by_group:
            holders = self.by_group.pop(group)
            is_bulk = len(holders) >= BULK_ACKS_MIN
            acks: list[int] = []
            for holder, ranges in holders.items():
                if is_bulk and len(ranges) == 1 and ranges[0][1] - ranges[0][0] < UNPORTIONED_MAX:
                    acks += (holder, *ranges[0])
                else:
                    parts += commands.settle(holder, ranges)
            if acks:
                parts += commands.settle_many(acks)
        return tuple(parts)
