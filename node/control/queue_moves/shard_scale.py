"""Turns the weights of a shard's queues (weights.py) into bytes on disk.

The bytes that the shard stores are divided among its queues. But those of a queue that has left are freed only later,
by hollowing. Until then the other queues must not seem to have grown, or too many of them would follow.
"""

from collections.abc import Callable, Generator, Hashable

from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.states import MoveStates
from node.broker.queues.moves.weights import Weights, weigh

WEIGH_INTERVAL_MS = 5_000
PAUSE_FACTOR = 5
"""Between two weighings lie `WEIGH_INTERVAL_MS`, and so many times the duration of the last one."""


class ShardSizeEstimator:
    """Of a shard that this node leads.

    Attributes:
        as_of_ms: when the `weights` were true. None: there are none yet.
        factor: the bytes of a unit of weight.
    """

    def __init__(self, machine: QueueMachine, unit_of: Callable[[int], Hashable]) -> None:
        self._move_unit_of = unit_of
        self.machine = machine
        self.weights = Weights()
        self.as_of_ms: int | None = None
        self.factor = 0.0
        self._weighing_steps: Generator[int, None, Weights] | None = None
        self._began_ms = self._due_ms = 0
        self._weighed_change_count = -1  # of the machine, when the last weighing began

    def is_weighed_since(self, time_ms: int) -> bool:
        return self.as_of_ms is not None and self.as_of_ms >= time_ms

    def step(self, budget: int, *, now_ms: int, moved_ms: int) -> int:
        """Returns the rest of the budget. `moved_ms`: when a backlog has last come or gone."""
        if self._weighing_steps is None:
            if self.machine.changes == self._weighed_change_count:
                self.as_of_ms = now_ms
            if self.as_of_ms == now_ms or (now_ms < self._due_ms and self.is_weighed_since(moved_ms)):
                return budget
            self._weighing_steps, self._began_ms, self._weighed_change_count = (
                weigh(self.machine, self._move_unit_of),
                now_ms,
                self.machine.changes,
            )
        try:
            while budget > 0:
                budget -= next(self._weighing_steps)
        except StopIteration as end:
            self.weights, self.as_of_ms, self._weighing_steps = end.value, self._began_ms, None
            self._due_ms = now_ms + WEIGH_INTERVAL_MS + PAUSE_FACTOR * (now_ms - self._began_ms)
        return budget

    def calibrate(self, *, stored_bytes: int, last_bytes: int, is_shrinking: bool) -> int:
        """Returns the bytes of all queues. `last_bytes`: the previous result, perhaps of another leader."""
        if not (total := self.weights.total):
            return 0
        incoming = self.machine.state_of(MoveStates).incoming.by_uid.values()
        own_bytes = max(stored_bytes - sum([copy.head.size_bytes for copy in incoming]), 0)
        factor = min(own_bytes, self.weights.bytes_max) / total
        self.factor = min(factor, max(self.factor or last_bytes / total, 1)) if is_shrinking else factor
        return round(self.factor * total)
