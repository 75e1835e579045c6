"""The part that moves the queues of all others between shards, with crashes at each step of a move."""

import math
import random
from typing import Any
from unittest import mock

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.metadata.records import MovePlan, MoveReason, QueueRecord
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.states import MoveStates
from node.broker.queues.state.queue import Queue
from node.control.queue_moves import busy_queues, coordinator, copy_sender, policy, traffic, transfers
from node.core import NodeCore
from node.message.field_types import Table
from node.session.interfaces import QueueMoved
from tests.node.parts import backups_of, groups_of, health_of, roster_at
from tests.sim.checks.history import Violation, require
from tests.sim.clients.actors import Consumer
from tests.sim.part import Part
from tests.sim.run import Run
from tests.sim.world import SimNode

BEGIN_MS_MAX = 30
PLANS_MAX = 3
LAST_MOVES_MS = 300
"""Moves go on for so long after the faults, because only then an upgrade is sure to be over."""
PASS_MS = 40
CONSTANTS: tuple[tuple[Any, str, tuple[int, ...]], ...] = (
    (coordinator, "DRAIN_MS_MAX", (100, 200, 200, 1000)),
    (copy_sender, "COMMAND_BYTES_MAX", (100, 2_000, 20_000, copy_sender.COMMAND_BYTES_MAX)),
    (copy_sender, "COMMAND_SPANS_MAX", (3, 1024)),
    (copy_sender, "WINDOW_BYTES", (2_000, 20_000, 1 << 20)),
    (copy_sender, "STEP_RUNS_MAX", (8, 1024)),
    (transfers, "RUNNING_MAX", (1, 8, 8)),
    (transfers, "SHORT_ROUND_MS", (20, 200)),
    (transfers, "RETRY_MS_MIN", (50,)),
    (transfers, "RETRY_MS_MAX", (400,)),
)
MAY_CANCEL = ("slow", "brief")
"""The queues that cancel consumers by themselves."""
MAY_REJECT = ("refuse", "online")


class Moves(Part):
    def __init__(self, run: Run) -> None:
        super().__init__(run)
        self._chance = random.Random(f"moves of {run.seed}")
        run.shards = max(run.shards, 2)
        run.limits.constants += [
            (module, name, self._chance.choice(values)) for module, name, values in CONSTANTS
        ]
        self._crash_ratio = (
            0 if run.is_calm or run.mode == "liveness" else self._chance.choice((0, 0.02, 0.1))
        )
        # The cutovers of moves for the load overlap with those of other shards.
        self._automatic_reason = MoveReason.LOAD if run.seed % 8 >= 4 else MoveReason.DISK
        self._names: dict[int, str] = {}  # by uid
        self._foremost: dict[int, int] = {}  # by group: the highest index that a replica has applied
        self._holders: dict[int, set[int]] = {}  # by uid: the groups that have the queue at that index
        self._steps: set[object] = set()
        self._plans: dict[int, MovePlan] = {}
        self._is_moving = True

    def queues(self) -> dict[str, Table]:
        """In some runs, a few queues of the other parts stay together."""
        known = self.run.arguments
        if self.run.is_upgraded or self.run.seed % 3:
            return {}
        names = self._chance.sample(list(known), min(len(known), 3))
        return {name: known[name] | {"x-colocate": "together"} for name in names}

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
        self.run.world.wake(self.run.world.nodes[core.node_id])
        plans, roll = core.metadata.moves.plans, self._chance.random()
        if plans and roll < 0.04:
            uid = self._chance.choice(list(plans))
            self.run.world.note(f"n{core.node_id}", "cancels", plans[uid])
            core.submit(METADATA_GROUP, changes.cancel_move_plan(0, uid, plans[uid].id))
        elif plans and roll < 0.1:
            self._plan(core, core.metadata.topology.queue_by_uid(self._chance.choice(list(plans))))
        elif len(plans) < PLANS_MAX and (records := self._candidates(core)):
            self._plan(core, self._chance.choice(records))

    def _candidates(self, core: NodeCore) -> list[QueueRecord]:
        """Mostly those with messages. The queues that come and go are among them."""
        records = [each for each in core.metadata.topology.queues() if not each.exclusive]
        filled = [each for each in records if not _is_drained(core, each)]
        return filled if filled and self._chance.random() < 0.8 else records

    def _plan(self, core: NodeCore, record: QueueRecord) -> None:
        target, reason = (
            self._target(core, record),
            self._chance.choice((MoveReason.OPERATOR, self._automatic_reason)),
        )
        self.run.world.note(f"n{core.node_id}", "plans to move", record.name, record.group, target)
        core.loops.moves.coordinator.begin(record.uid, source=record.group, target=target, reason=reason)

    def _target(self, core: NodeCore, record: QueueRecord) -> int:
        shards = range(1, roster_at(core).shard_count + 1)
        return self._chance.choice([gid for gid in shards if gid != record.group])

    def _count_moves(self, sim: SimNode, turn: Any) -> None:
        for output in turn.outputs:
            if isinstance(output, QueueMoved):
                self.run.world.note(f"n{sim.id}", "moved", output)
                self.run.changes["queues moved" if output.is_done else "moves aborted"] += 1

    def _count_contents(self, queue: Queue) -> None:
        """At its seal, after which it always arrives."""
        self.run.changes.update(self._counts_for(queue))

    def _counts_for(self, queue: Queue) -> list[str]:
        """Each kind of its contents, alone and with each circumstance."""
        cores = [self.run.cluster.cores[node] for node in self.run.cluster.running()]
        requests = [backup.request for core in cores for backup in backups_of(core).running]
        circumstances = {
            "": True,
            " during a backup": None in requests,
            " during a standby's round": any(each is not None for each in requests),
            " after an upgrade": self.run.is_upgraded,
        }
        return [
            f"queues moved with {what}{when}"
            for what in self._contents(queue)
            for when, holds in circumstances.items()
            if holds
        ]

    def _contents(self, queue: Queue) -> list[str]:
        history = queue.kind.history
        messages = {
            "ready messages": queue.ready_count,
            "unacked messages": queue.unacked_count,
            "returned messages": any(lane.returned for lane in queue.in_order),
            "delayed messages": queue.delayed.count,
            "dead letters": queue.outbox.run_count,
            "a stream's messages" if queue.settings.is_stream else "retained messages": history
            and history.count,
        }
        traits = {
            "messages": True,
            "priorities": queue.by_priority,
            "keys": queue.settings.order_by,
            "a group": "x-colocate" in self.run.arguments.get(self._names.get(queue.uid, ""), ()),
            "ids": queue.dedup_window,
            "a link": any(each.link for each in queue.consumers.by_key.values()),
        }
        return [what for what, has in (messages | traits).items() if has] if any(messages.values()) else []

    def _on_step_of_move(self, sim: SimNode, name: str, step: object) -> None:
        """Some node has applied a step. If it is the first, it or another node may crash now."""
        if step in self._steps:
            return
        self._steps.add(step)
        self.run.world.note(f"n{sim.id}", "move", name, step)
        may_crash = self.run.is_failing and "spared stores" not in self.run.traits  # see faults/damage.py
        if may_crash and self._chance.random() < self._crash_ratio:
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
        for gid, group in groups_of(core).items():
            if group.applied <= self._foremost.get(gid, 0) or group.installing or group.is_mid_apply:
                continue
            self._foremost[gid] = group.applied
            if isinstance(group.machine, QueueMachine):
                self._observe_shard(sim, gid, group.machine)
            else:
                self._observe_plans(sim, core)
                if len({move.source for move in core.metadata.moves.active.values()}) > 1:
                    self.run.changes["steps with cutovers of several shards"] += 1
                for move in core.metadata.moves.active.values():
                    self._on_step_of_move(sim, move.phase.name.lower(), move)

    def _observe_plans(self, sim: SimNode, core: NodeCore) -> None:
        before, self._plans = self._plans, dict(core.metadata.moves.plans)
        for uid, plan in before.items():
            if (record := core.metadata.topology.queue_by_uid(uid)) is None:
                self.run.changes["plans whose queue has ended"] += 1
            elif record.group == plan.source and self._plans.get(uid) != plan:
                self.run.changes["plans replaced" if uid in self._plans else "plans cancelled"] += 1
        for plan in self._plans.values():
            self._on_step_of_move(sim, "plan", plan)

    def _observe_shard(self, sim: SimNode, gid: int, machine: QueueMachine) -> None:
        for uid, name in self._names.items():
            holders = self._holders.setdefault(uid, set())
            if not machine.has_queue(uid):
                holders.discard(gid)
                continue
            holders.difference_update([each for each in holders if self._has_just_left(uid, each)])
            holders.add(gid)
            if len(holders) > 1:
                raise Violation("two serving shards", f"{name} is in {sorted(holders)}")
            if self.run.groups[name] != gid:
                self._follow(name, gid)
        for uid, state in machine.state_of(MoveStates).by_uid.items():
            step = (gid, uid, *state[:3])
            if machine.is_sealed(uid) and step not in self._steps:
                self._count_contents(machine.stored_queues()[uid])
            self._on_step_of_move(sim, state.stage.name.lower(), step)
        for uid, copy in machine.state_of(MoveStates).incoming.by_uid.items():
            progress = (len(copy.places.blocks).bit_length(), bool(copy.rows))
            self._on_step_of_move(sim, "copying", (gid, uid, copy.head.plan, progress))

    def _has_just_left(self, uid: int, gid: int) -> bool:
        """Whether a replica has sealed the queue in an entry that is not observed yet, because it has paused."""
        groups = [groups_of(core).get(gid) for core in self.run.cluster.cores.values()]
        return any(
            group.applied >= self._foremost[gid] and group.is_mid_apply and not group.machine.has_queue(uid)
            for group in groups
            if group is not None
        )

    def _follow(self, name: str, gid: int) -> None:
        """The checks of order and arrival go on across shards."""
        old, new = self.run.model.groups[self.run.groups[name]], self.run.model.groups[gid]
        uid = next(uid for uid, each in self._names.items() if each == name)
        new.last |= {key: number for key, number in old.last.items() if key[1] == uid}
        new.enqueued[uid] = old.enqueued.pop(uid, [])
        for message, arrival in old.arrivals.items():
            if name in self.run.history.targets[message]:
                new.arrivals.setdefault(message, arrival._replace(place=len(new.arrivals)))
        self.run.groups[name] = gid
        self.run.homes[name].append(gid)
        for actor in self.run.actors:
            if isinstance(actor, Consumer) and actor.queue == name:
                actor.group = gid

    def settle(self) -> None:
        self.run.wait(LAST_MOVES_MS)
        self._is_moving = False
        self.run.until(self._have_ended, "the moves end")
        homes = {gid for name, gid in self.run.groups.items() if "x-colocate" in self.run.arguments[name]}
        require(len(homes) <= 1, "group is split", f"among the shards {sorted(homes)}")
        for message in self.run.history.refused:
            if message in self.run.history.rolled_back:
                continue
            queues = self.run.history.targets[message]
            if all(queue in self.run.groups and queue not in MAY_REJECT for queue in queues):
                raise Violation("nacked", f"{message} of {queues}")

    def _have_ended(self) -> bool:
        if self.run.faults.members is not None:
            self.run.faults.members.help()  # a cutover needs every member
        return all(map(self._has_followed, self.run.cluster.cores.values()))

    def _has_followed(self, core: NodeCore) -> bool:
        """Whether a node waits for no move, and the shards know its consumers as it does."""
        if (
            core.node_id not in self.run.cluster.running()
            or health_of(core).availability.readiness.is_cut_off
        ):
            return True
        if core.frontend.moves.has_work or core.metadata.moves.active or core.metadata.moves.plans:
            return False
        for consumer in core.frontend._context.consumers.by_id.values():
            name = self._names.get(consumer.uid)
            if name is not None and consumer.writer is not None and consumer.group != self.run.groups[name]:
                return False
        return True


def _is_drained(core: NodeCore, record: QueueRecord) -> bool:
    return record.group in core.shards and core.shards[record.group].is_drained(record.uid)


class Tour(Moves):
    """It prefers the queue with the contents that have moved least often in the present circumstances."""

    def _candidates(self, core: NodeCore) -> list[QueueRecord]:
        records = [each for each in super()._candidates(core) if each.uid not in core.metadata.moves.plans]
        self._chance.shuffle(records)
        return sorted(records, key=self._times_moved)[:1]

    def _times_moved(self, record: QueueRecord) -> float:
        queues = [each.machine.stored_queues() for each in self.run.cluster.replicas(record.group).values()]
        counts = [
            name for each in queues if record.uid in each for name in self._counts_for(each[record.uid])
        ]
        return min([self.run.changes[name] for name in counts], default=math.inf)


class BusyMoves(Moves):
    """The product's policy begins the moves, at a pace that fits into a run. All leaders decide in the same instant."""

    def __init__(self, run: Run) -> None:
        super().__init__(run)
        choose = self._chance.choice
        run.limits.constants += [
            (traffic, "WINDOW_PASSES", choose((2, 4))),
            (traffic, "BUSY_WINDOWS_MIN", choose((1, 1, 2))),
            (traffic, "BUSY_PER_S", 1),
            (busy_queues, "LOCALITY_GAIN_MIN", choose((0.05, 0.25))),
            (busy_queues, "MEAN_LOAD_MIN", choose((1, 2_500))),
            (busy_queues, "SETTLING_MS", choose((0, 100))),
            (policy, "STEADY_PASSES", 2),
            (policy, "ABORT_COOLDOWN_MS", 0),
            (policy, "BACKOFF_MS_MIN", 20),
        ]
        if self._chance.random() < 0.8:  # the moves that even out the numbers would take most of the time
            run.limits.constants.append((policy, "choose_moves", lambda *_: {}))  # type: ignore[arg-type]  # no number

    def _begin_move(self) -> None:
        if not self._is_moving:
            return
        world = self.run.world
        world.after(PASS_MS, self._begin_move)
        with mock.patch.object(busy_queues.QueueBalancer, "choose_moves", self._counted()):
            for node in self.run.cluster.running():
                move_policy = self.run.cluster.cores[node].loops.moves.policy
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
        self._is_moving = False
        for core in self.run.cluster.cores.values():
            core.loops.moves.policy.is_enabled = False
        super().settle()
