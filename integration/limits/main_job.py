"""The main job beside a scene: each node takes confirmed messages, and the next one delivers them for their acks."""

import asyncio
import contextlib
import os
from collections import Counter
from collections.abc import Callable
from pathlib import Path

from integration.harness import Cluster, Node
from integration.nothing_lost import Options, Run

RATE = 150
"""Messages a second, of all publishers."""
AFTERWARDS_MESSAGES = 300
SAMPLE_S = 0.2
SCENE_S_MAX = 1200.0


class MainJob(Run):
    """Attributes:
    peak_bytes: of each node's private mappings, which RLIMIT_DATA bounds.
    """

    def __init__(self, cluster: Cluster, scene: Callable[[], None]) -> None:
        count = len(cluster.nodes)
        super().__init__(cluster, Options(queues=count, publishers=count, consumers=count, rate=RATE))
        self._scene = scene
        self.peak_bytes: Counter[str] = Counter()
        self.peak_load = 0.0

    async def _disturb(self) -> None:
        for publisher in self._publishers:
            publisher.silent_s = SCENE_S_MAX  # it stays connected while it is blocked
        await self._wait(lambda: self.history.consumed >= RATE, "consumed")
        scene = asyncio.create_task(asyncio.to_thread(self._scene))
        while not (await asyncio.wait([scene], timeout=SAMPLE_S))[0]:
            self.peak_load = max(self.peak_load, os.getloadavg()[0])
            for node in self.cluster.nodes:
                with contextlib.suppress(AssertionError, OSError, IndexError):  # it does not run now
                    self.peak_bytes |= {node.name: data_bytes(node)}
        scene.result()
        self._kills_min, self._target = 0, self.history.confirmed + AFTERWARDS_MESSAGES


def run_beside_main_job(cluster: Cluster, scene: Callable[[], None]) -> None:
    """Start the cluster and play the scene. No node may end, and no message may be lost or out of order."""
    with cluster:
        job = MainJob(cluster, scene)
        try:
            result = asyncio.run(job.main())
        finally:
            print("peak MiB:", {name: size >> 20 for name, size in job.peak_bytes.items()})
            assert [node.last_words() for node in cluster.nodes if not node.is_running] == []
        print(result.line(), f"peak_load={job.peak_load:.1f}")
        assert result.errors == []
        assert job.history.refused == 0
        assert [node.name for node in cluster.nodes if "MemoryError" in node.log()] == []


def data_bytes(node: Node) -> int:
    return int(Path(f"/proc/{node.pid}/status").read_text().split("VmData:")[1].split()[0]) << 10
