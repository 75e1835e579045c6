"""A simulated cluster with the status of each node."""

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from functools import partial

from cluster.membership import roster_changes
from node.core import NodeCore
from node.management.interfaces import MoveStatus
from node.management.status import CoreStatus
from tests.management.advice import advice_of
from tests.management.simulated_status import status_of
from tests.sim.cluster import SimCluster
from tests.sim.limits import Limits


class Watched:
    """A simulated cluster, whose nodes are asked for their alarms after each `step_ms`."""

    def __init__(
        self,
        nodes: int,
        limits: Limits | None = None,
        walls_ms: Mapping[int, int] | None = None,
        *,
        step_ms: int = 250,
    ) -> None:
        self.cluster = SimCluster(1, nodes, shards=2, limits=limits, walls_ms=walls_ms)
        self.step_ms = step_ms
        self.refusals: dict[int, str] = {}
        self._statuses: dict[NodeCore, CoreStatus] = {}
        self.seen_alarms: set[str] = set()
        self.seen_unready: dict[int, set[str | None]] = {}
        self.run_until(lambda: all(self.status(node).unready_reason() is None for node in self.cluster.cores))
        self.run(2_000)

    def status(self, node: int) -> CoreStatus:
        """Of the node's present process."""
        core = self.cluster.cores[node]
        if core not in self._statuses:
            self._statuses[core] = status_of(self.cluster, node, self.refusals)
        return self._statuses[core]

    @property
    def first(self) -> CoreStatus:
        return self.status(min(self.cluster.running()))

    def advice_of(self, name: str, node: int = 0) -> AbstractContextManager[str]:
        """See advice.py. Without `node`, the first one that runs is asked."""
        return advice_of(name, lambda: self.alarms(node).get(name), self.run_until)

    def run(self, duration_ms: int) -> None:
        end_ms = self.cluster.world.now_ms + duration_ms
        self.run_until(lambda: self.cluster.world.now_ms >= end_ms)

    def run_until(self, condition: Callable[[], object]) -> None:
        world = self.cluster.world
        deadline_ms = world.now_ms + 60_000
        while not condition():
            assert world.now_ms < deadline_ms, (self.moves(), self.alarms())
            world.run(until_ms=world.now_ms + self.step_ms)
            for node in self.cluster.running():
                status = self.status(node)
                self.seen_alarms |= {alarm.name for alarm in status.alarms()}
                self.seen_unready.setdefault(node, set()).add(status.unready_reason())

    def moves(self) -> list[MoveStatus]:
        return self.first.status().moves

    def alarms(self, node: int = 0) -> dict[str, str]:
        return {alarm.name: alarm.text for alarm in (self.status(node) if node else self.first).alarms()}

    def note(self, name: str) -> str:
        return next(member.note for member in self.first.status().members if member.name == name)

    def drain(self, *names: str) -> None:
        self.cluster.request(1, partial(roster_changes.drain, names=names, unfit={}))
        self.run_until(self.moves)

    def settle(self) -> None:
        self.run_until(lambda: not self.moves())
