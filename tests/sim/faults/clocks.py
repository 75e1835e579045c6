"""Clocks that are wrong: in each run that of one node in three or more; in some runs all, which are then set right.

One wrong clock moves the time in no log. Where all were wrong, what is due comes due all the same, a little late.
"""

import random
from typing import TYPE_CHECKING

from cluster.cluster_time import SKEW_TOLERANCE_MS
from cluster.roster import Roster, State
from tests.sim.checks.history import Violation

if TYPE_CHECKING:
    from tests.sim.run import Run

ERRORS_MS = (-3_600_000, -7_000, -500, 500, 7_000, 3_600_000)
ALL_WRONG = 0.2
"""How often the whole cluster has a wrong past."""


class Clocks:
    """What the wall clocks of a run show, as an offset from the world's time."""

    def __init__(self, run: Run) -> None:
        self._run = run
        self._rng = rng = random.Random(f"clocks of {run.seed}")
        nodes = range(1, run.node_count + 1)
        # Among fewer than three clocks, no majority outvotes a wrong one. A cluster that changes may shrink to that.
        self.are_all_wrong = run.node_count < 3 or rng.random() < ALL_WRONG
        self.are_all_wrong &= "spared stores" not in run.traits  # `set_right` ends processes: see damage.py
        self.wrong = list(nodes) if self.are_all_wrong else [rng.choice(nodes)]
        error_ms = 0 if run.is_calm else rng.choice(ERRORS_MS)
        self.walls_ms = {node: error_ms if node in self.wrong else 0 for node in nodes}
        self.steps = 0  # how often the clock of a running process has leapt
        self._roster: Roster | None = None  # the last one whose clocks were counted

    def jump(self, jump_ms: int) -> None:
        """Somebody sets the clock of a node. Its process follows slowly, but may as well miss time."""
        node = self._rng.choice(self.wrong)
        sim = self._run.world.machines[node]
        self._run.world.note(f"n{node}", "clock jump", jump_ms)
        sim.wall_ms += jump_ms
        if jump_ms > 0:
            sim.clock_ms += jump_ms
            self.steps += 1
            self._run.cluster.metadata_checks.on_clock_step()

    def set_wrong(self, jump_ms: int) -> None:
        """The time server of all wrong clocks jumps. A process follows slowly, or at once when it restarts."""
        for node in self.wrong:
            self._run.world.note(f"n{node}", "clock is set", jump_ms)
            self._run.world.machines[node].wall_ms += jump_ms

    def check(self, group: int, ts: int) -> None:
        """An entry with this time is known to be committed: no clock but the wrong one can have gone so far.

        Clocks agree if they are a second apart, and a node believes a step of another second until it sees other
        clocks.
        """
        ahead_ms = ts - self._run.world.now_ms
        if (roster := self._run.model.roster) is not self._roster:
            self._roster, joined = roster, roster.members.keys() - roster.ids(State.JOINING)
            self.are_all_wrong |= len(roster.node_names_of(joined)) < 3
        if ahead_ms > 2 * SKEW_TOLERANCE_MS and not self.are_all_wrong:
            raise Violation("time is ahead", f"g{group} by {ahead_ms} ms")

    def set_right(self) -> None:
        """Where all clocks were wrong they are set, and the nodes start again, which makes them notice at once."""
        if self.are_all_wrong and not self._run.is_calm:
            for sim in self._run.world.machines.values():
                self._run.world.crash(sim.id)
                sim.wall_ms = 0
