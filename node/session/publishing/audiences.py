"""Wide plans, each derived from a recent one. In a fleet, some device has always come or gone since the last message.

Only the queues in which two plans differ cost a step in Python. A plan that has no predecessor takes several turns.
"""

from collections.abc import Callable, Sequence
from typing import Final

from node.broker.metadata.records import QueueRecord
from node.session.interfaces import NodeInterface
from node.session.publishing.route_cache import NOWHERE, RoutePlan, new_plan

WIDE_PLANS_MAX: Final = 8
QUEUES_PER_STEP = 16_384
"""So many queues are added in one attempt."""
ATTEMPTS_PER_STEP_DOUBLING: Final = 8
"""After so many attempts in a row the steps grow: changes of the metadata may keep undoing them."""
SURPLUS_QUEUES_DIVISOR: Final = 8
"""A plan succeeds another if that has at most one queue too many in so many."""


class WidePlanCache:
    """The recent wide plans of a node, without inboxes.

    Args:
        prepare: gets queues before they join a plan, and may refuse them by an exception.
    """

    __slots__ = (
        "_attempts",
        "_is_used_since_sweep",
        "_last_partial_step_ms",
        "_node",
        "_plans",
        "_prepare_queues",
        "_queues_version",
        "_remaining_queues",
    )

    def __init__(self, node: NodeInterface, prepare: Callable[[Sequence[QueueRecord]], None]) -> None:
        self._node = node
        self._prepare_queues = prepare
        self._plans: list[RoutePlan] = []  # the one used last comes first
        self._remaining_queues: list[int] = []  # the queues that it still lacked
        self._queues_version = -1
        self._attempts = 0
        self._last_partial_step_ms = -1  # when an attempt last fell short
        self._is_used_since_sweep = False

    def plan_for(self, uids: frozenset[int]) -> RoutePlan | None:
        """The plan for these queues of the metadata. None: it is not complete yet, so ask again in a later turn."""
        if len(uids) > QUEUES_PER_STEP and self._last_partial_step_ms == self._node.clock.now_ms:
            return None  # else publishers that wait together would take all steps in one turn
        metadata, self._is_used_since_sweep = self._node.metadata, True
        if self._queues_version != metadata.queues_version:
            self._queues_version = metadata.queues_version
            self.clear()
        step = QUEUES_PER_STEP << self._attempts // ATTEMPTS_PER_STEP_DOUBLING
        if (
            min(len(uids), len(self._remaining_queues)) > step
        ):  # only the first and the last step compare all queues
            earlier = plan = self._plans[0]
            missing = self._remaining_queues
        else:
            earlier, gone = self._closest_plan(uids)
            plan = earlier.without(gone) if gone else earlier
            missing = sorted(uids - plan.uids) if len(plan.uids) < len(uids) else []
        if missing:
            queues = list(filter(None, map(metadata.topology.queue_by_uid, missing[:step])))
            self._prepare_queues(queues)
            plan = plan.joined(new_plan(queues)) if plan.uids else new_plan(queues)
        self._plans = [plan, *[each for each in self._plans if each is not earlier]][:WIDE_PLANS_MAX]
        self._remaining_queues = missing[step:]
        if self._remaining_queues:
            self._attempts, self._last_partial_step_ms = self._attempts + 1, self._node.clock.now_ms
            return None
        self._attempts = 0
        return plan

    def _closest_plan(self, uids: frozenset[int]) -> tuple[RoutePlan, frozenset[int]]:
        """The largest plan that is of use, and its queues that are not wanted."""
        for plan in sorted(self._plans, key=lambda each: -len(each.uids)):
            gone_max = len(plan.uids) // SURPLUS_QUEUES_DIVISOR
            if len(plan.uids) - gone_max <= len(uids) and len(gone := plan.uids - uids) <= gone_max:
                return plan, gone
        return NOWHERE, frozenset()

    def sweep(self) -> bool:
        """Drop the plans, unless one was used since the last call. Returns whether none is left."""
        if not self._is_used_since_sweep:
            self.clear()
        self._is_used_since_sweep = False
        return not self._plans

    def clear(self) -> None:
        self._plans, self._remaining_queues = [], []
