"""Reads the kernel's account of each container, and ends the run when a node dies."""

import asyncio
import contextlib
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple, TextIO

from integration.cgroups.container import Container
from integration.harness import Node
from integration.soak.memory.stage import Failure, Stage

SAMPLE_S = 0.5
SAMPLES_PER_LINE = 10
PROGRESS_S = 60


class Peaks(NamedTuple):
    """Bytes, by the name of each node."""

    held: Counter[str]
    sockets: Counter[str]

    def __str__(self) -> str:
        held, sockets = (", ".join(str(size >> 20) for size in each.values()) for each in self)
        return f"{held} MiB, in sockets {sockets} MiB"


class Watch:
    def __init__(self, stage: Stage, containers: Sequence[Container], file: TextIO) -> None:
        self._stage, self._file = stage, file
        self._containers = list(zip(stage.site.nodes, containers, strict=True))
        self._may_end: Node | None = None
        self.peaks, self.scene_peaks = Peaks(Counter(), Counter()), Peaks(Counter(), Counter())

    def kills(self) -> dict[str, int]:
        return {node.name: container.kills() for node, container in self._containers}

    def begin_scene(self) -> None:
        self.scene_peaks = Peaks(Counter(), Counter())

    @contextlib.contextmanager
    def expecting_end_of(self, node: Node) -> Iterator[None]:
        """A kill by the kernel still counts."""
        self._may_end = node
        try:
            yield
        finally:
            self._may_end = None

    async def run(self) -> None:
        print("time_s,node,held_bytes,socket_bytes", file=self._file)
        samples, progress_due_s = 0, PROGRESS_S
        while True:
            now = self._sample()
            self._check()
            if samples % SAMPLES_PER_LINE == 0:
                for name, held in now.held.items():
                    line = f"{self._stage.elapsed_s:.0f},{name},{held},{now.sockets[name]}"
                    print(line, file=self._file, flush=True)
            if self._stage.elapsed_s >= progress_due_s:
                self._stage.note(f"the nodes hold {now}")
                progress_due_s = self._stage.elapsed_s + PROGRESS_S
            samples += 1
            await asyncio.sleep(SAMPLE_S)

    def _sample(self) -> Peaks:
        now = Peaks(
            Counter({node.name: container.held_bytes() for node, container in self._containers}),
            Counter({node.name: container.socket_bytes() for node, container in self._containers}),
        )
        for peaks in (self.peaks, self.scene_peaks):
            for highest, sizes in zip(peaks, now, strict=True):
                for name, size in sizes.items():
                    highest[name] = max(highest[name], size)
        return now

    def _check(self) -> None:
        for node, container in self._containers:
            if container.kills():
                raise Failure(f"the kernel has killed {node.name}; peaks of this scene: {self.scene_peaks}")
            if node is not self._may_end and not node.is_running:
                raise Failure(node.last_words())
