"""A spill file in memory, whose writes and first reads take simulated time."""

import itertools
import random
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from cluster.interfaces import ReadPending
from tests.sim.world import SimNode, World

type Schedule = Callable[[Callable[[], None]], None]


class SimSpillFile:
    """Implements `SpillFile`.

    Args:
        later: makes a call when the disk is done, and then tells the core. Without it, nothing waits for the disk.

    Attributes:
        extents: the parts of each. A test may damage them.
        error: set it to let writes fail.
        is_stalled: set it to let writes wait. Call `resume` to end either.
        has_slow_reads: set it, and what is not cached never comes.
    """

    def __init__(self, later: Schedule | None = None) -> None:
        self.extents: dict[int, list[bytes]] = {}
        self.error = ""
        self.is_stalled = self.has_slow_reads = False
        self.unwritten_bytes = self.written_bytes = 0
        self._later = later
        self._numbers = itertools.count(1)
        self._unwritten: dict[int, int] = {}  # the size of each
        self._is_warm: dict[int, bool] = {}  # False: it is being loaded

    @property
    def size_bytes(self) -> int:
        return sum([len(part) for parts in self.extents.values() for part in parts])

    def write(self, parts: Sequence[bytes]) -> int:
        extent = next(self._numbers)
        self.extents[extent] = list(parts)
        self._unwritten[extent] = sum(map(len, parts))
        self.unwritten_bytes += self._unwritten[extent]
        self._schedule(partial(self._finish_write, extent))
        return extent

    def resume(self) -> None:
        self.error, self.is_stalled = "", False
        for extent in list(self._unwritten):
            self._schedule(partial(self._finish_write, extent))

    def _schedule(self, work: Callable[[], None]) -> None:
        if self._later is None:
            work()
        else:
            self._later(work)

    def _finish_write(self, extent: int) -> None:
        if not (self.error or self.is_stalled):
            size_bytes = self._unwritten.pop(extent, 0)
            self.unwritten_bytes -= size_bytes
            self.written_bytes += size_bytes

    def read(self, extent: int, start: int, end: int) -> bytes:
        if self._later is not None and extent not in self._unwritten and not self._is_warm.get(extent):
            if extent not in self._is_warm:
                self._is_warm[extent] = False
                self._later(partial(self._load, extent))
            raise ReadPending
        for part in self.extents[extent]:
            if start < len(part):
                assert end <= len(part), "a read must stay within one part"
                return part[start:end]
            start, end = start - len(part), end - len(part)
        return b""

    def _load(self, extent: int) -> None:
        if extent in self.extents and not self.has_slow_reads:
            self._is_warm[extent] = True

    def free(self, extent: int) -> None:
        del self.extents[extent]
        self._is_warm.pop(extent, None)
        self.unwritten_bytes -= self._unwritten.pop(extent, 0)


def spill_file_of(world: World, sim: SimNode) -> SimSpillFile:
    """The file of a process that is about to start. It draws its own delays, so that it changes no other choice."""
    boot, rng = sim.boot, random.Random(f"spill file of {sim.id} at {sim.boot}")

    def finish(work: Callable[[], None]) -> None:
        core: Any = sim.process
        if core is None or sim.boot != boot:
            return
        if sim.paused:
            sim.inbox.append(partial(finish, work))
            return
        work()
        world.touched[sim.id] = sim
        core.prefetched()
        world.wake(sim)

    return SimSpillFile(lambda work: world.after(rng.randint(0, 8), partial(finish, work)))
