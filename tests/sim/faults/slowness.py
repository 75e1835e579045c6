"""Slow nodes: they stand still for most of the time, each in a rhythm of its own."""

import random
from collections.abc import Iterable
from functools import partial

from tests.sim.world import World

RUN_MS = (50, 100)
"""At least one tick: a real process has one after each pause."""


class Slowness:
    """Until `stop`, these nodes pause again and again, each time for between half of `pause_ms` and all of it."""

    def __init__(self, world: World, chance: random.Random, nodes: Iterable[int], pause_ms: int) -> None:
        self._world, self._chance, self._pause_ms = world, chance, pause_ms
        self._nodes = list(nodes)
        for node in self._nodes:
            self._run(node)

    def stop(self) -> None:
        while self._nodes:
            self._world.resume(self._nodes.pop())

    def _run(self, node: int) -> None:
        if node in self._nodes:
            self._world.resume(node)
            self._world.after(self._chance.randint(*RUN_MS), partial(self._pause, node))

    def _pause(self, node: int) -> None:
        if node in self._nodes:
            if self._world.machines[node].process is not None:
                self._world.pause(node)
            self._world.after(
                self._chance.randint(self._pause_ms // 2, self._pause_ms), partial(self._run, node)
            )
