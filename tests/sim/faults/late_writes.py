"""The writes of a group become durable after later ones of other groups, as when they bypass the journal."""

import random
from typing import Any

from tests.sim.part import Part
from tests.sim.world import SimNode


class LateWrites(Part):
    """Any write may be late, because the core must not rely on which ones a store chooses."""

    def watch(self) -> None:
        self._chance = random.Random(f"late writes of {self.run.seed}")
        self.run.world.on_turn.append(self._on_turn)

    def _on_turn(self, sim: SimNode, _: Any) -> None:
        sim.disk.lateness = self._chance  # the disk may be a new one
        self.run.changes["overtaken writes"] += len(sim.disk.late)
