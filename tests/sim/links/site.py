"""One of the two clusters of a run with links: its nodes have the real `LinkManager`."""

import random
from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Any

from cluster.multiraft.host import TASK_PERIOD_TICKS
from cluster.replication.turn import Turn
from cluster.types import METADATA_GROUP
from node.broker.queues.books_summary import BooksSummary
from node.core import NodeCore
from node.links.manager import LinkManager, ManagerOptions, Report, Row
from node.management.interfaces import Command
from node.session.interfaces import Abort, QueueMoved
from tests.sim.checks.history import History, Violation
from tests.sim.cluster import SimCluster
from tests.sim.links.network import Network, SimDialer
from tests.sim.world import SimNode

TICK_MS = 25


class Claimant:
    """A core as its manager sees it. While it is among `usurpers`, it takes itself for the leader of each shard."""

    def __init__(self, core: NodeCore, usurpers: set[int]) -> None:
        self.core, self._usurpers = core, usurpers

    def leads(self, group: int) -> bool:
        return self.core.node_id in self._usurpers or self.core.leads(group)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.core, name)


class Site:
    """To actors and to `Faults`, it is their run. What happens is counted in `seen`."""

    has_fixed_members = True
    is_calm = False
    calm_checks = None
    traits: frozenset[str] = frozenset()

    def __init__(
        self, name: str, cluster: SimCluster, network: Network, history: History, seen: Counter[str]
    ) -> None:
        self.name, self.limits, self.history = name, cluster.limits, history
        self.seed = network.rng.getrandbits(32)
        self.rng = random.Random(self.seed)
        self.cluster, self.world, self.seen = cluster, cluster.world, seen
        self.usurpers: set[int] = set()
        self.moved_queues: set[str] = set()
        self._managers: dict[int, LinkManager] = {}
        self._network = network
        network.add(name, self.cluster)
        self.world.on_crash.append(lambda sim: self._managers.pop(sim.id, None))
        self.world.on_turn.append(self._on_turn)
        self._tick()

    def violate(self, name: str, text: str) -> None:
        raise Violation(name, text)

    def cores(self) -> list[NodeCore]:
        return [self.cluster.cores[node] for node in self.cluster.running()]

    def change(self, command_of: Callable[[NodeCore], Command]) -> None:
        """Any running node submits a command to the metadata. It may get lost."""
        if cores := self.cores():
            core = self.rng.choice(cores)
            core.submit(METADATA_GROUP, command_of(core)(0))
            self.world.wake(self.world.nodes[core.node_id])

    def rows(self) -> list[Row]:
        return [row for manager in self._managers.values() for row in manager.rows()]

    def is_cleaning_up(self) -> bool:
        """A deleted link has no row, and between two of its connections no socket either."""
        return any(manager._leftovers.instances() for manager in self._managers.values())

    def length(self, queue: str) -> int | None:
        """Its messages, wherever they wait. None: no leader has applied all that is committed."""
        record = self.cores()[0].metadata.topology.queue("/", queue) if self.cores() else None
        if record is None or not (replicas := self.cluster.replicas(record.group).values()):
            return None
        leader = max(replicas, key=lambda each: (each.raft.term, each.leads))
        log, machine = leader.raft.log, leader.machine
        is_current = (
            leader.leads and leader.applied == log.commit and log.term(log.commit) == leader.raft.term
        )
        if not (is_current and machine.has_queue(record.uid)):
            return None
        return sum(machine.counts(record.uid)[:2]) + sum(machine.waiting(record.uid))

    def books(self, queue: str) -> BooksSummary | None:
        """As the replica has them that is furthest."""
        record = self.cores()[0].metadata.topology.queue("/", queue)
        assert record is not None
        machine = max(self.cluster.replicas(record.group).values(), key=lambda each: each.applied).machine
        return machine.books(record.uid) if machine.has_queue(record.uid) else None

    def are_empty(self, prefixes: str | tuple[str, ...]) -> bool:
        """Whether all queues are whose names begin so."""
        names = [each.name for core in self.cores()[:1] for each in core.metadata.topology.queues()]
        return {self.length(name) for name in names if name.startswith(prefixes)} <= {0} and bool(
            self.cores()
        )

    def _tick(self) -> None:
        for core in self.cores():
            sim = self.world.nodes[core.node_id]
            if sim.id not in self._managers:
                self._managers[sim.id] = LinkManager(
                    Claimant(core, self.usurpers),
                    SimDialer(self._network, self.cluster, sim),
                    ManagerOptions(self.name, check_lease=partial(self.world.rouse, sim)),
                    partial(self._report, sim.id),
                )
            if sim.is_asleep and core.clock.ticks % TASK_PERIOD_TICKS:
                continue
            self._managers[sim.id].tick()
            if core.has_pending_work():
                self.world.wake(sim)
        self.world.after(TICK_MS, self._tick)

    def _report(self, node: int, report: Report) -> None:
        self.world.note(f"n{node}", "reports", report.text)
        self.seen["reports of a full queue"] += "is it full" in report.text
        self.seen["reports of no route"] += "nothing takes" in report.text
        self.seen["reports of a fenced owner"] += "cancelled the consumer" in report.text
        if report.fault is not None:
            raise report.fault

    def _on_turn(self, sim: SimNode, turn: Turn) -> None:
        for found in turn.divergences:
            raise Violation("replicas differ", f"n{sim.id} of {self.name} finds {found}")
        metadata = self.cluster.cores[sim.id].metadata
        for record in filter(None, map(metadata.topology.queue_by_uid, metadata.moves.active)):
            self.moved_queues.add(record.name)
        for output in turn.outputs:
            if isinstance(output, QueueMoved):
                self.seen["moved queues of a chain"] += output.is_done and output.queue.startswith("c")
            elif isinstance(output, Abort) and (client := self.cluster.clients.get((sim.id, output.conn))):
                self.world.after(0, client.drop)
