"""Acks wait here until their group is told of many at once.

An ack has no answer, so nobody waits for it. The acks for a group leave together: when a consumer would otherwise run
out of messages, when a client asks the group something, or with the next tick.
"""

from node.broker.queues import commands


class AckBatcher:
    """See the module. A node has one object of this class."""

    __slots__ = ("_by_group",)

    def __init__(self) -> None:
        self._by_group: dict[int, dict[int, list[commands.Range]]] = {}

    def add(self, group: int, holder: int, first_id: int, last_id: int) -> None:
        """Add settled deliveries. `holder` is the id of the consumer or getter that holds them."""
        holders = self._by_group.get(group)
        if holders is None:
            holders = self._by_group[group] = {}
        known = holders.get(holder)
        if known is None:
            holders[holder] = [(first_id, last_id)]
        elif known[-1][1] + 1 == first_id:
            known[-1] = (known[-1][0], last_id)
        else:
            known.append((first_id, last_id))

    def take(self, group: int) -> commands.Parts:
        """Return the commands that tell a group of all its acks. There may be none."""
        holders = self._by_group.pop(group, None)
        if holders is None:
            return ()
        return tuple([part for holder, ranges in holders.items() for part in commands.settle(holder, ranges)])

    def groups(self) -> list[int]:
        """The groups for which acks wait."""
        return list(self._by_group)
