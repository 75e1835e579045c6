"""Messages of a burst that become one enqueue command for each of their groups."""

from node.broker.queues import commands
from node.session.publishing.route_cache import RoutePlan


class Bundle:
    """Messages of a burst that go to the same queues and have the same options."""

    __slots__ = ("count", "dedup_ids", "packed", "packed_bytes", "plan")

    def __init__(self, plan: RoutePlan) -> None:
        self.plan = plan
        self.dedup_ids: list[bytes] = []  # one for each message, or none
        self.count = 0
        self.packed: list[bytes] = []
        self.packed_bytes = 0

    def command(self, request_id: int, position: int) -> commands.Parts:
        """The enqueue command for the group at this position of the plan."""
        target, options = self.plan.targets[position], self.plan.options
        if options is None:
            return commands.enqueue(request_id, target, self.count, self.packed)
        options = options._replace(dedup_ids=tuple(self.dedup_ids))
        return commands.enqueue_with(request_id, target, self.count, self.packed, options)
