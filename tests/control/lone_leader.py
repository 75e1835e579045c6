"""Steps the jobs of one kind for a bare queue machine. The test applies what they submit."""

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

from cluster.cluster_time import TICK_MS
from cluster.types import Entry
from node.broker.queues.commands import Parts
from node.broker.queues.machine import QueueMachine
from node.control.jobs import JobKind, Jobs
from node.session.clients.closes import ClosePacer
from node.session.clients.timers import Timers
from node.session.faults import Faults
from node.session.flow_control.memory_guard import MemoryGuard
from node.session.pending_requests import PendingRequests


class LoneLeader:
    """It stands in for the directory and for the group. `read` returns the entry with an index."""

    def __init__(self, kind: JobKind, read: Callable[[int], Entry]) -> None:
        self._read = read
        self._now_ms = 0
        self._submitted: list[Parts] = []
        self.pipeline = SimpleNamespace(epoch=1, submitted=0, applied=0)
        stand_in: Any = self
        self.requests = PendingRequests(stand_in, Timers(stand_in, ClosePacer(Faults(int, []))), 0)
        self.memory = MemoryGuard(stand_in, self.requests)
        self.jobs = Jobs(kind, self.requests, stand_in, self.memory)

    def step(self, machine: QueueMachine) -> list[Parts]:
        """One tick, before which all earlier commands count as applied. Returns the new ones."""
        self._now_ms += TICK_MS
        self._submitted, self.pipeline.applied = [], self.pipeline.submitted
        self.requests.timers.tick()
        self.memory.tick()
        self.jobs.step({1: machine})
        return self._submitted

    def now_ms(self) -> int:
        return self._now_ms

    def log_time(self, _group: int) -> int:
        return self._now_ms

    def entry(self, _group: int, index: int) -> Entry:
        return self._read(index)

    def __getitem__(self, _group: int) -> LoneLeader:
        return self

    def submit(self, command: Parts) -> None:
        self._submitted.append(command)
        self.pipeline.submitted += 1
