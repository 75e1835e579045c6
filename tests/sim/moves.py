"""The part that moves the queues of all others between shards, with crashes at each step of a move."""

import random
from contextlib import AbstractContextManager
from typing import Any
from unittest import mock

from cluster.types import METADATA_GROUP
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.marks import MoveMarks
from node.broker.version import Behaviour
from node.control.queue_moves import busy_queues, coordinator, policy, traffic
from node.core import NodeCore
from node.session.interfaces import QueueMoved
from tests.sim.checks.history import Violation
from tests.sim.clients.actors import Consumer
from tests.sim.part import Part
from tests.sim.run import Run
from tests.sim.world import SimNode

BEGIN_MS_MAX = 30
PASS_MS = 40
MAY_CANCEL = ("slow", "brief")
"""The queues that cancel consumers by themselves."""
MAY_REJECT = ("refuse", "online")


class Moves(Part):
    def __init__(self, run: Run) -> None:
        super().__init__(run)
        self._chance = random.Random(f"moves of {run.seed}")
        run.shards = max(run.shards, 2)
        run.limits.constants.append((coordinator, "DRAIN_MS_MAX", self._chance.choice((60, 200, 200, 1000))))
        self._crash_ratio = (
            0 if run.is_calm or run.mode == "liveness" else self._chance.choice((0, 0.02, 0.1))
        )
        self._names: dict[int, str] = {}  # by uid
        self._foremost: dict[int, int] = {}  # by group: the highest index that a replica has applied
        self._holders: dict[int, set[int]] = {}  # by uid: the groups that have the queue at that index
        self._steps: set[object] = set()
        self._is_moving = True

    # -- moves, and crashes between their steps --------------------------------------------------------

    def begin(self) -> None:
        self._names = {self.run.uids[name]: name for name in self.run.groups}
        for actor in self.run.actors:
            if isinstance(actor, Consumer) and actor.queue not in MAY_CANCEL:
                actor.taken_from = lambda _tag, name=actor.name: self.run.violate("cancelled", name)  # type: ignore[method-assign,misc]
        self.run.world.on_turn.append(self._count_moves)
        self._begin_move()

    def _begin_move(self) -> None:
        if not self._is_moving:
            return
        self.run.world.after(self._chance.randint(1, BEGIN_MS_MAX), self._begin_move)
        if not (running := self.run.cluster.running()):
            return
        core = self.run.cluster.cores[self._chance.choice(running)]
        record = core.metadata.topology.queue_by_uid(self._chance.choice(list(self._names)))
        target = self._chance.randint(1, core.host.roster.shard_count)
        groups = (METADATA_GROUP, target, record.group if record else 0)
        if record is None or not self._is_promising(core, record.group, record.uid):
            return
        if all(core.has_group(gid) and core.has_version(gid, Behaviour.RELEASE_0_4) for gid in groups):
            self.run.world.note(f"n{core.node_id}", "begins to move", record.name, record.group, target)
            core.mover.begin(record.uid, source=record.group, target=target)
            self.run.world.wake(self.run.world.nodes[core.node_id])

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
                self.run.world.note(f"n{sim.id}", "moved", output)
                self.run.changes["queues moved" if output.is_done else "moves aborted"] += 1

    def _on_step_of_move(self, sim: SimNode, name: str, step: object) -> None:
        """Some node has applied a step. If it is the first, it or another node may crash now."""
        if step in self._steps:
            return
        self._steps.add(step)
        self.run.world.note(f"n{sim.id}", "move", name, step)
        if self.run.is_failing and self._chance.random() < self._crash_ratio:
            victim = self._chance.choice((sim.id, self._chance.choice(list(self.run.world.nodes))))
            self.run.changes[f"crashes at {name}"] += 1
            self.run.world.after(self._chance.choice((0, 0, 1, 5)), lambda: self._crash(victim))

    def _crash(self, node: int) -> None:
        if not self.run.faults.stopped and node in self.run.world.nodes:
            self.run.faults.crash(node)

    # -- checks ----------------------------------------------------------------------------------------

    def check_node(self, sim: SimNode) -> None:
        if not self._names:
            return
        core = self.run.cluster.cores[sim.id]
        for gid, group in core.host.groups.items():
            if group.applied <= self._foremost.get(gid, 0) or group.installing or group.is_amid_entry:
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
            if self.run.groups[name] != gid:
                self._follow(name, gid)
        for uid, mark in machine.state_of(MoveMarks).by_uid.items():
            self._on_step_of_move(sim, mark.stage.name.lower(), (gid, uid, *mark[:3]))

    def _follow(self, name: str, gid: int) -> None:
        """The checks of order and arrival go on across shards."""
        old, new = self.run.model.groups[self.run.groups[name]], self.run.model.groups[gid]
        uid = next(uid for uid, each in self._names.items() if each == name)
        new.last |= {key: number for key, number in old.last.items() if key[1] == uid}
        for message, arrival in old.arrivals.items():
            if name in self.run.history.targets[message]:
                new.arrivals.setdefault(message, arrival._replace(place=len(new.arrivals)))
        self.run.groups[name] = gid
        self.run.homes[name].append(gid)
        for actor in self.run.actors:
            if isinstance(actor, Consumer) and actor.queue == name:
                actor.group = gid

    def settle(self) -> None:
        self._is_moving = False
        self.run.until(lambda: all(map(self._has_followed, self.run.cluster.cores.values())), "the moves end")
        for message in self.run.history.refused:
            if message in self.run.history.rolled_back:
                continue
            queues = self.run.history.targets[message]
            if all(queue in self.run.groups and queue not in MAY_REJECT for queue in queues):
                raise Violation("nacked", f"{message} of {queues}")

    def _has_followed(self, core: NodeCore) -> bool:
        """Whether a node waits for no move, and the shards know its consumers as it does."""
        if (
            core.node_id not in self.run.cluster.running()
            or core.host.health.availability.readiness.is_cut_off
        ):
            return True
        if core.frontend.moves.has_work or core.metadata.moves.active:
            return False
        for consumer in core.frontend._context.consumers.by_id.values():
            name = self._names.get(consumer.uid)
            if name is not None and consumer.writer is not None and consumer.group != self.run.groups[name]:
                return False
        return True


class BusyMoves(Moves):
    """The product's policy begins the moves, at a pace that fits into a run. All leaders decide in the same instant."""

    def __init__(self, run: Run) -> None:
        super().__init__(run)
        choose = self._chance.choice
        run.limits.constants += [
            (traffic, "WINDOW_PASSES", choose((2, 4))),
            (traffic, "WINDOWS", choose((1, 1, 2))),
            (traffic, "BUSY_PER_S", 1),
            (busy_queues, "GAIN_MIN", choose((0.05, 0.25))),
            (busy_queues, "MEAN_LOAD_MIN", choose((1, 2_500))),
            (busy_queues, "SETTLING_MS", choose((0, 100))),
            (policy, "STEADY_PASSES", 2),
            (policy, "PAUSE_MS", 0),
            (policy, "BACKOFF_MS_MIN", 20),
        ]
        if self._chance.random() < 0.8:  # the moves that even out the numbers would take most of the time
            run.limits.constants.append((policy, "choose_moves", lambda *_: {}))  # type: ignore[arg-type]  # no number

    def patches(self) -> AbstractContextManager[object]:
        """The checks follow only the run's own queues from shard to shard."""
        is_movable = policy.MovePolicy._is_movable
        return mock.patch.object(
            policy.MovePolicy,
            "_is_movable",
            lambda own, machine, uid, rate: uid in self._names and is_movable(own, machine, uid, rate),
        )

    def _begin_move(self) -> None:
        if not self._is_moving:
            return
        world = self.run.world
        world.after(PASS_MS, self._begin_move)
        with mock.patch.object(busy_queues.QueueBalancer, "choose_moves", self._counted()):
            for node in self.run.cluster.running():
                move_policy = self.run.cluster.cores[node].move_policy
                move_policy.is_enabled = True
                move_policy.start_pass()
                world.wake(world.nodes[node])

    def _counted(self) -> Any:
        choose_moves = busy_queues.QueueBalancer.choose_moves

        def counted(*arguments: Any) -> dict[int, int]:
            chosen = choose_moves(*arguments)
            self.run.changes["busy queues chosen"] += len(chosen)
            return chosen

        return counted

    def settle(self) -> None:
        for core in self.run.cluster.cores.values():
            core.move_policy.is_enabled = False
        super().settle()
