"""The random runs with queues that move all the time, and crashes at each step of a move.

Odd seeds have fixed members.
"""

import random
from typing import Any

from cluster.types import METADATA_GROUP
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.marks import MoveMarks
from node.broker.version import Behaviour
from node.control.queue_moves import coordinator
from node.core import NodeCore
from node.session.interfaces import QueueMoved
from tests.sim.checks.history import Message, Violation
from tests.sim.clients.actors import Consumer
from tests.sim.run import Report, Run
from tests.sim.world import SimNode

EVENTS = 2_000
BEGIN_MS_MAX = 30
QUIET_MS = 700
"""Queues move for so long before the faults begin. No move succeeds while a node is away."""
MAY_CANCEL = ("slow", "brief")
"""The queues that cancel consumers by themselves."""
MAY_REJECT = ("refuse", "online")


class MovingRun(Run):
    def __init__(self, seed: int, mode: str = "safety", *, keep_trace: bool = False) -> None:
        super().__init__(seed, EVENTS, mode, keep_trace=keep_trace, has_fixed_members=seed % 2 == 1)
        self._chance = random.Random(f"moves of {seed}")
        self.shards = max(self.shards, 2)
        self.limits.constants.append((coordinator, "DRAIN_MS_MAX", self._chance.choice((60, 200, 200, 1000))))
        self._crash_ratio = 0 if self.is_calm or mode == "liveness" else self._chance.choice((0, 0.02, 0.1))
        self._names: dict[int, str] = {}  # by uid
        self._homes: dict[str, list[int]] = {}  # all groups that have had a queue
        self._foremost: dict[int, int] = {}  # by group: the highest index that a replica has applied
        self._holders: dict[int, set[int]] = {}  # by uid: the groups that have the queue at that index
        self._steps: set[object] = set()
        self._is_moving = True

    # -- moves, and crashes between their steps --------------------------------------------------------

    def _create_clients(self) -> None:
        super()._create_clients()
        for name, group in self.groups.items():
            record = self.cluster.cores[1].metadata.topology.queue("/", name)
            assert record is not None
            self._names[record.uid], self._homes[name] = name, [group]
        for actor in self.actors:
            if isinstance(actor, Consumer) and actor.queue not in MAY_CANCEL:
                actor.taken_from = lambda _tag, name=actor.name: self.violate("cancelled", name)  # type: ignore[method-assign,misc]
        self.history.is_known = self._is_known
        self.world.on_turn.append(self._count_moves)
        self._begin_move()
        self.world.run(until_ms=self.world.now_ms + QUIET_MS)

    def _begin_move(self) -> None:
        if not self._is_moving:
            return
        self.world.after(self._chance.randint(1, BEGIN_MS_MAX), self._begin_move)
        if not (running := self.cluster.running()):
            return
        core = self.cluster.cores[self._chance.choice(running)]
        record = core.metadata.topology.queue_by_uid(self._chance.choice(list(self._names)))
        target = self._chance.randint(1, core.host.roster.shard_count)
        groups = (METADATA_GROUP, target, record.group if record else 0)
        if record is None or not self._is_promising(core, record.group, record.uid):
            return
        if all(core.has_group(gid) and core.has_version(gid, Behaviour.RELEASE_0_4) for gid in groups):
            self.world.note(f"n{core.node_id}", "begins to move", record.name, record.group, target)
            core.mover.begin(record.uid, source=record.group, target=target)
            self.world.wake(self.world.nodes[core.node_id])

    def _is_promising(self, core: NodeCore, group: int, uid: int) -> bool:
        """Mostly short queues are chosen, as by the policy: a move that is aborted keeps others waiting."""
        machine = core.shards.get(group)
        is_short = machine is not None and (
            machine.is_drained(uid) or machine.counts(uid)[0] < 3 * machine.counts(uid)[2]
        )
        return is_short or self._chance.random() < 0.05

    def _count_moves(self, sim: SimNode, turn: Any) -> None:
        for output in turn.outputs:
            if isinstance(output, QueueMoved):
                self.world.note(f"n{sim.id}", "moved", output)
                self.changes["queues moved" if output.is_done else "moves aborted"] += 1

    def _on_step_of_move(self, sim: SimNode, name: str, step: object) -> None:
        """Some node has applied a step. If it is the first, it or another node may crash now."""
        if step in self._steps:
            return
        self._steps.add(step)
        self.world.note(f"n{sim.id}", "move", name, step)
        if hasattr(self, "faults") and self._chance.random() < self._crash_ratio:
            victim = self._chance.choice((sim.id, self._chance.choice(list(self.world.nodes))))
            self.changes[f"crashes at {name}"] += 1
            self.world.after(self._chance.choice((0, 0, 1, 5)), lambda: self._crash(victim))

    def _crash(self, node: int) -> None:
        if not self.faults.stopped and node in self.world.nodes:
            self.faults.crash(node)

    # -- checks ----------------------------------------------------------------------------------------

    def _check_node(self, sim: SimNode) -> None:
        super()._check_node(sim)
        if sim.process is None or not self._homes:
            return
        core = self.cluster.cores[sim.id]
        for gid, group in core.host.groups.items():
            if group.applied <= self._foremost.get(gid, 0) or group.installing:
                continue
            self._foremost[gid] = group.applied
            if isinstance(group.machine, QueueMachine):
                self._observe_shard(sim, gid, group.machine)
            else:
                for move in core.metadata.moves.active.values():
                    self._on_step_of_move(sim, move.phase.name.lower(), move)

    def _observe_shard(self, sim: SimNode, gid: int, machine: QueueMachine) -> None:
        for uid, name in self._names.items():
            holders = self._holders.setdefault(uid, set())
            if not machine.has_queue(uid):
                holders.discard(gid)
                continue
            holders.add(gid)
            if len(holders) > 1:
                raise Violation("two serving shards", f"{name} is in {sorted(holders)}")
            if self.groups[name] != gid:
                self._follow(name, gid)
        for uid, mark in machine.state_of(MoveMarks).by_uid.items():
            self._on_step_of_move(sim, mark.stage.name.lower(), (gid, uid, *mark[:3]))

    def _follow(self, name: str, gid: int) -> None:
        """The checks of order and arrival go on across shards."""
        old, new = self.model.groups[self.groups[name]], self.model.groups[gid]
        uid = next(uid for uid, each in self._names.items() if each == name)
        new.last |= {key: number for key, number in old.last.items() if key[1] == uid}
        for message, arrival in old.arrivals.items():
            if name in self.history.targets[message]:
                new.arrivals.setdefault(message, arrival._replace(place=len(new.arrivals)))
        self.groups[name] = gid
        self._homes[name].append(gid)
        for actor in self.actors:
            if isinstance(actor, Consumer) and actor.queue == name:
                actor.group = gid

    def _is_known(self, queue: str, message: Message) -> bool:
        return any(self.model.has_message(gid, message) for gid in self._homes[queue])

    def _check_exclusive_queues(self) -> None:
        """The faults have stopped, and the clients are still there."""
        self._is_moving = False
        super()._check_exclusive_queues()
        self._until(lambda: all(map(self._has_followed, self.cluster.cores.values())), "the moves end")
        for message in self.history.refused:
            queues = self.history.targets[message]
            if all(queue in self.groups and queue not in MAY_REJECT for queue in queues):
                raise Violation("nacked", f"{message} of {queues}")

    def _has_followed(self, core: NodeCore) -> bool:
        """Whether a node waits for no move, and the shards know its consumers as it does."""
        if core.node_id not in self.cluster.running() or core.host.health.availability.readiness.is_cut_off:
            return True
        if core.frontend.moves.has_work or core.metadata.moves.active:
            return False
        for consumer in core.frontend._context.consumers.by_id.values():
            name = self._names.get(consumer.uid)
            if name is not None and consumer.writer is not None and consumer.group != self.groups[name]:
                return False
        return True


def run(seed: int, mode: str = "safety") -> Report:
    return MovingRun(seed, mode).execute()


def failure(seed: int) -> str:
    return run(seed).failure
