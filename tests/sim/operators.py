"""Parts that have no queue of their own, and act on those of all other parts: upgrades, policies and hollowing."""

import random
from typing import TYPE_CHECKING, Any

from cluster.packed_rows import STAGED_INDEX_MIN
from cluster.replication import compactor
from cluster.replication.version import FLOOR
from cluster.roster import NODE_ID_MAX
from cluster.types import METADATA_GROUP, Entry, EntryKind
from node.broker.metadata import changes
from node.broker.metadata.effects import PolicyChanged
from node.broker.metadata.policies.definition import version_of_definition
from node.broker.queues.hollowing import candidates
from node.broker.version import NEWEST
from node.control import hollower
from node.core import NodeCore
from node.session.pending_requests import Script, Task
from tests.node.parts import handles_of, host_of, requests_of
from tests.sim.checks.history import Violation
from tests.sim.part import Part
from tests.sim.world import SimNode

if TYPE_CHECKING:
    from tests.sim.run import Run

UPGRADE_MS_MAX = 400
HOLD_MS_MAX = 1_500
SWITCH_MS_MAX = 200
FINISH_MS = 100
POLICY_MS_MAX = 300
HARMLESS: dict[str, Any] = {
    "max-length": 1_000_000,
    "max-length-bytes": 1 << 40,
    "message-ttl": 30 * 86_400_000,
    "delivery-limit": 1_000_000,
    "retain-acked": "1s",
    "retain-acked-bytes": 1 << 40,
}
"""No run reaches these limits, so no client may notice them. But each changes how a queue keeps messages."""
EAGER = (
    (compactor, "CHECKPOINT_ENTRIES", (3, 10, 20)),
    (hollower, "KEPT_PERCENT_MAX", (1_000,)),
    (hollower, "FREED_BYTES_MIN", (-1_000,)),
    (hollower, "ROUND_INTERVAL_MS", (0, 0, 100)),
    (hollower, "STEP_ENTRIES_MAX", (3, 256)),
    (hollower, "STEP_RUNS_MAX", (30, 16_384)),
    (candidates, "ENTRIES_MAX", (5, 4096)),
)


class RollingUpgrade(Part):
    """The founders run an older release, under which all other parts can begin, and restart one after the other."""

    def __init__(self, run: Run, rng: random.Random, since: int) -> None:
        super().__init__(run)
        self._rng = rng
        run.old_version = rng.choice([each for each in run.OLD_VERSIONS if each >= since])

    def play(self) -> None:
        self.run.model.on_commit.append(self._count)
        self._plan()

    def _plan(self) -> None:
        self.run.world.after(self._rng.randint(1, UPGRADE_MS_MAX), self._restart)

    def _restart(self) -> None:
        world = self.run.world
        if self.run.is_failing and (old := [sim.id for sim in world.nodes.values() if sim.version < NEWEST]):
            node = self._rng.choice(old)
            world.crash(node)
            self.run.faults.start(node)
            self._plan()

    def _count(self, _: int, entry: Entry) -> None:
        self.run.changes["upgrades of a group"] += entry.kind == EntryKind.VERSION

    def settle(self) -> None:
        self.run.finish_upgrade()


class HeldUpgrade(RollingUpgrade):
    """Each node holds the upgrade open, and changes its program back and forth, until an operator finishes it."""

    def __init__(self, run: Run, rng: random.Random) -> None:
        super().__init__(run, rng, FLOOR)
        self._is_finishing = False

    def watch(self) -> None:
        self.run.cluster.holders = range(NODE_ID_MAX)
        self.run.world.on_flush.append(self._check_way_back)

    def play(self) -> None:
        super().play()
        if self._rng.random() < 0.5:
            self.run.world.after(self._rng.randint(1, HOLD_MS_MAX), self._begin_finish)

    def _restart(self) -> None:
        run = self.run
        if self._is_finishing:
            super()._restart()
        elif run.is_failing:
            sim = self._rng.choice(list(run.world.nodes.values()))
            run.cluster.programs[sim.id] = self._rng.choice((FLOOR, NEWEST, NEWEST))
            run.changes["returns to the last release"] += run.cluster.programs[sim.id] < sim.version
            run.world.crash(sim.id)
            run.faults.start(sim.id)
            run.world.after(self._rng.randint(1, SWITCH_MS_MAX), self._restart)

    def _check_way_back(self, sim: SimNode, turn: Any) -> None:
        if self._is_finishing:
            return
        if sim.reached() > FLOOR:
            raise Violation("no way back", f"n{sim.id} has come to version {sim.reached()}")
        if sim.version == NEWEST:
            for write in turn.writes:
                if write.install_staged or any(entry.index >= STAGED_INDEX_MIN for entry in write.live_rows):
                    raise Violation("no way back", f"n{sim.id} stages a snapshot of group {write.group}")

    def _begin_finish(self) -> None:
        if not self._is_finishing:
            self._is_finishing = True
            self.run.cluster.programs.clear()
            self._finish()

    def _finish(self) -> None:
        """The operator repeats the command until it has worked."""
        world = self.run.world
        hosts = {node: host_of(self.run.cluster.cores[node]) for node in self.run.cluster.running()}
        if not any(host.upgrade.reached == NEWEST for host in hosts.values()):
            for node, host in hosts.items():
                host.upgrade.finish()
                world.wake(world.nodes[node])
            world.after(FINISH_MS, self._finish)

    def settle(self) -> None:
        self.run.cluster.programs.clear()
        super().settle()
        with self.run.step_of_its_own():
            self._begin_finish()


class Policies(Part):
    """A policy for all queues comes, changes and goes. Any other policy displaces it."""

    def __init__(self, run: Run, rng: random.Random) -> None:
        super().__init__(run)
        self._rng = rng
        self._is_calm = False

    def begin(self) -> None:
        run, rng = self.run, self._rng
        if self._is_calm:
            return
        run.world.after(rng.randint(1, POLICY_MS_MAX), self.begin)
        definition = dict(rng.sample(sorted(HARMLESS.items()), rng.randint(1, 3)))
        if running := run.cluster.running():
            core, version = run.cluster.cores[rng.choice(running)], version_of_definition(definition)
            if all(core.has_version(gid, version) for gid in handles_of(core)):
                requests_of(core).run(self._set, core, definition)
                run.world.wake(run.world.nodes[core.node_id])

    def _set(self, task: Task, core: NodeCore, definition: dict[str, Any]) -> Script:
        """The leaders make the queues' groups follow."""
        is_for_all = self._rng.choice((True, True, True, False))
        pattern = self._pattern_for_all(definition) if is_for_all else "^none$"
        self.run.world.note(f"n{core.node_id}", "policy", pattern, definition)
        options = {"pattern": pattern, "definition": definition, "apply_to": "queues", "priority": -1}
        core.submit(METADATA_GROUP, changes.set_policy(task.request(METADATA_GROUP), "/", "all", **options))
        reply = yield
        self.run.changes["policies for all queues"] += isinstance(reply, PolicyChanged) and is_for_all

    def _pattern_for_all(self, definition: dict[str, Any]) -> str:
        """A policy overrides the arguments of a stream, so it spares those whose own limit it would lift."""
        spared = [
            name
            for name, own in self.run.arguments.items()
            if own.get("x-queue-type") == "stream" and any(f"x-{key}" in own for key in definition)
        ]
        return f"^(?!(?:{'|'.join(spared)})$)" if spared else ".*"

    def calm_down(self) -> None:
        self._is_calm = True


class Hollowing(Part):
    """Logs are short, and every compacted entry is hollowed, whether that frees anything or not.

    Not for a calm run, which needs a log of the usual length.
    """

    def __init__(self, run: Run, rng: random.Random) -> None:
        super().__init__(run)
        run.limits.constants += [(module, name, rng.choice(values)) for module, name, values in EAGER]

    def watch(self) -> None:
        self.run.world.on_turn.append(self._count)

    def _count(self, _: SimNode, turn: Any) -> None:
        self.run.changes["hollowed entries"] += sum(
            len(each.live_rows) for each in turn.writes if each.replaced
        )
