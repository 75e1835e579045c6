"""A standby follows the cluster of a run through its faults, and is promoted.

Invariants: each instant of the copy is what was committed at one moment, which is not before the reported time; a
promotion has each confirmed message and each dead letter once; a retired cluster confirms nothing; once the faults
end, the standby catches up and drops its dead entries, and the primary holds nothing for it.
"""

import random
from collections.abc import Callable, Generator, Iterator
from contextlib import AbstractContextManager
from itertools import islice
from typing import Any

from cluster.backup import export, manager
from cluster.replication import compactor, cut_changes
from cluster.replication.envelope import Envelope
from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.metadata.sites import Retirement
from node.broker.queues.commands import Parts
from node.session.pending_requests import Script, Task
from tests.node.parts import backups_of, groups_of, requests_of
from tests.sim.backups import Commits, Taken, check_restored, holds_nothing
from tests.sim.checks.history import Violation, require
from tests.sim.checks.hollow import serves
from tests.sim.clients.actors import Actor, Consumer
from tests.sim.features.base import FeaturePublisher, Plain
from tests.sim.links.part import Links
from tests.sim.part import Part
from tests.sim.run import Run
from tests.sim.standby.cuts import Cuts
from tests.sim.standby.site import NO_CUT, Held, Site, promoted
from tests.sim.world import SimNode

BOUNDS = (
    (manager, "ROUND_STALLED_MS_MAX", (700, 1_500)),
    (cut_changes, "CHANGED_BYTES_MAX", (2_000, 16 << 20, 16 << 20)),
    (compactor, "GATHERED_ROWS_MAX", (3, 4_096)),
    (export, "RECORD_ENTRIES_MAX", (3, 256)),
    (export, "STEP_INDEXES_MAX", (5, 16_384)),
    (export, "RECORD_BYTES_MAX", (500, 256 * 1024)),
)
SWITCH_MS_MAX = 600
POLL_MS = 20
ANSWER_MS_MAX = 2_000
QUIET_MS = (0, 0, 300, 5_000)
"""How long the operator waits for the nodes to close their clients. One that it does not reach gets no time."""


class WorkQueue(Plain):
    """Its entries live for a while, so a copy gets them and drops them."""

    name = "work"

    def clients(self) -> list[Actor]:
        return [FeaturePublisher(self), Consumer(self.run, "worker", self.name)]


class Standby(Part):
    """In the end it is promoted as it was at a random step, as if both sides had died then."""

    def __init__(self, run: Run, pause_ms_max: int) -> None:
        super().__init__(run)
        self._rng = random.Random(f"standby of {run.seed}")
        self._pause_ms_max = pause_ms_max
        self._cuts, self._commits = Cuts(), Commits(run)
        self._promotion: tuple[Taken, int] | None = None
        self._steps = 0
        run.limits.constants += [(module, name, self._rng.choice(values)) for module, name, values in BOUNDS]

    def patches(self) -> AbstractContextManager[object]:
        return self._cuts.noting()

    def watch(self) -> None:
        self._cuts.watch(self.run.world)
        self._commits.watch()

    def begin(self) -> None:
        run = self.run
        self._site = site = Site(run.cluster, self._cuts, self._rng, run.changes, self._pause_ms_max)
        site.is_failing, site.confirmed = lambda: run.is_failing, run.history.confirmed
        site.on_commit, site.on_step = self._check_instant, self._choose_promotion

    def _check_instant(self, held: Held) -> None:
        commits = self._commits
        commits.check_instant(held.instant.groups, held.before.step)
        for group, (position, machine) in enumerate(zip(held.instant.groups, held.machines, strict=True)):
            require(
                commits.has_state(group, position, machine), NO_CUT, f"state of g{group} at {position.index}"
            )
            for index, entry in held.live[group].items():
                require(
                    serves(entry, commits.entry(group, index), machine), NO_CUT, f"entry {index} of g{group}"
                )

    def _choose_promotion(self) -> None:
        """Each step has the same chance."""
        self._steps += 1
        if self._rng.randrange(self._steps) == 0 and self._site.held is not None:
            self._keep_promotion(self._site.held.before.confirmed, 0)

    def _keep_promotion(self, confirmed: int, retirement_id: int) -> None:
        if (taken := self._site.promote()) is not None:
            taken.confirmed = set(islice(self.run.history.confirmed, confirmed))
            self._promotion = taken, retirement_id

    def finish(self) -> None:
        """During the drain, a promotion would lack dead letters."""
        self._catch_up()
        self._site.on_step = lambda: None

    def _catch_up(self) -> None:
        step = self.run.world.steps
        self.run.until(lambda: self._site.has_round_since(step), "the standby catches up")

    def check(self) -> None:
        run, site = self.run, self._site
        if dead := site.dead_entries():  # a replica learns of deaths at its checkpoints
            for node, core in run.cluster.cores.items():
                for group in [each for each in groups_of(core).values() if each.applied]:
                    group.compactor.request_checkpoint()
                run.world.wake(run.world.nodes[node])
            run.until(lambda: dead.isdisjoint(site.dead_entries()), "the copy drops dead entries", 10_000)
        site.is_stopped = True
        managers = [backups_of(core) for core in run.cluster.cores.values()]
        run.until(
            lambda: holds_nothing(run.cluster) and not any(each.running for each in managers),
            "all rounds are released",
            20_000,
        )

    def conclude(self) -> None:
        if self._promotion is None:
            return
        run, (taken, retirement_id) = self.run, self._promotion
        cuts = dict(enumerate(taken.header.groups))
        for message in taken.confirmed:
            for queue in run.homes.keys() & run.history.targets[message]:
                places = {gid: run.model.groups[gid].messages.get(message) for gid in run.homes[queue]}
                if not any(
                    each and gid in cuts and each[0][0] <= cuts[gid].index for gid, each in places.items()
                ):
                    raise Violation("lost", f"{message} of {queue} was confirmed, and the promotion lacks it")
        parts = [part for part in run.parts if not isinstance(part, Links)]  # those restore only once
        check_restored(promoted(taken, retirement_id), taken, parts)
        run.changes["planned promotions" if retirement_id else "forced promotions"] += 1


class PlannedSwitch(Standby):
    """An operator retires the cluster among the faults, and promotes the next round.

    The run needs its cluster, so the retirement is then cleared. One node may miss it altogether.
    """

    def __init__(self, run: Run, pause_ms_max: int) -> None:
        super().__init__(run, pause_ms_max)
        self._fence: tuple[int, int] | None = None  # the step of the final answer, and the confirms by then
        self._is_over = False
        self._unaware = 0

    def begin(self) -> None:
        super().begin()
        world, steps = self.run.world, self._switch()

        def go_on() -> None:
            world.after(next(steps), go_on)

        world.on_receive.append(self._withhold_metadata)
        world.after(self._rng.randint(1, SWITCH_MS_MAX), go_on)

    def _switch(self) -> Iterator[int]:
        """Yields how long to wait."""
        run, rng = self.run, self._rng
        self._unaware = rng.choice((0, rng.choice(list(run.world.nodes))))
        yield from self._retire(is_final=False, on_answer=lambda: None)
        deadline_ms = run.world.now_ms + rng.choice(QUIET_MS)
        while run.world.now_ms < deadline_ms and not all(
            each.loops.retiring.is_quiet for each in self._cores()
        ):
            yield POLL_MS
        retirement = yield from self._retire(is_final=True, on_answer=self._note_fence)
        while self._fence is not None and not self._site.has_round_since(self._fence[0]):
            yield POLL_MS
        if self._fence is not None:
            self._keep_promotion(len(run.history.confirmed), retirement.id)
            self._site.on_step = lambda: None
        self._fence, self._unaware, self._is_over = None, 0, True
        while True:  # a request that was given up may yet be applied
            if retired := [core for core in self._cores() if core.metadata.standbys.retirement is not None]:
                core = rng.choice(retired)
                core.submit(METADATA_GROUP, changes.clear_retirement(0))
                run.world.wake(run.world.nodes[core.node_id])
            yield 5 * POLL_MS

    def _cores(self) -> list[Any]:
        return [self.run.cluster.cores[node] for node in self.run.cluster.running()]

    def _retire(self, *, is_final: bool, on_answer: Callable[[], None]) -> Generator[int, None, Retirement]:
        """Ask one node after the other."""
        world, answers = self.run.world, list[Retirement]()

        def command(request_id: int) -> Parts:
            return changes.retire_cluster(request_id, "standby", is_final=is_final)

        def ask(task: Task) -> Script:
            answers.append((yield from task.ask(METADATA_GROUP, command)))
            if len(answers) == 1:
                world.note("-", "is retired", answers[0])
                on_answer()

        while not answers:
            if cores := self._cores():
                core = self._rng.choice(cores)
                sim, deadline_ms = world.nodes[core.node_id], world.now_ms + ANSWER_MS_MAX
                world.wake(sim)
                requests_of(core).run(ask)
                while not answers and sim.process is core and world.now_ms < deadline_ms:
                    yield POLL_MS
            else:
                yield POLL_MS
        return answers[0]

    def _note_fence(self) -> None:
        """The fence is the metadata lease, which relies on the rates of the clocks."""
        if self.run.cluster.metadata_checks.are_leases_binding:
            self._fence = self.run.world.steps, len(self.run.history.confirmed)
            self.run.changes["retirements among faults"] += self.run.is_failing

    def _withhold_metadata(self, sim: SimNode, envelope: Envelope) -> None:
        if sim.id == self._unaware and self.run.is_failing:
            envelope.messages = [each for each in envelope.messages if each[0] != METADATA_GROUP]

    def check_node(self, sim: SimNode) -> None:
        if self._fence is not None and len(self.run.history.confirmed) > self._fence[1]:
            message = next(reversed(self.run.history.confirmed))
            raise Violation("confirmed after the retirement", f"{message}, noticed at n{sim.id}")

    def settle(self) -> None:
        self.run.until(
            lambda: self._is_over and not any(each.metadata.standbys.retirement for each in self._cores()),
            "the switch ends",
        )
