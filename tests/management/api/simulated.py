"""The HTTP API of each node of a simulated cluster. The simulation runs while a request waits for it."""

import asyncio
import selectors
from collections.abc import Callable
from functools import partial
from typing import Any, cast

from node.links.manager import LinkManager
from node.management.actions import NodeActions
from node.management.administration import Administration
from node.management.api.request import ManagedNode
from node.management.backups import Backups
from node.management.queries import Queries
from node.management.served_queries import serve_queries
from node.management.stats.cluster import ClusterStats
from node.management.stats.local import LocalStats
from node.management.stats.process import ProcessStats
from node.management.view.node import NodeView
from node.system.log_buffer import LogBuffer
from tests.management.api.client import ApiDriver, Response
from tests.management.simulated_status import status_of
from tests.node.parts import backups_of
from tests.sim.cluster import SimCluster
from tests.sim.world import START_MS, World


class SimulatedLoop(asyncio.SelectorEventLoop):
    """It has the world's clock and no threads, and runs the world only when it has nothing else to do.

    So a seed gives the same run, however many time slices a request takes on this machine.
    """

    def __init__(self, world: World, step_ms: int = 2) -> None:
        class Selector(selectors.DefaultSelector):
            def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
                ready = super().select(0)
                if not ready and timeout != 0:
                    world.run(until_ms=world.now_ms + step_ms)
                return ready

        self._world = world
        super().__init__(Selector())

    def time(self) -> float:
        return (self._world.now_ms - START_MS) / 1000  # a larger float is too coarse for the timers

    def run_in_executor(self, executor: Any, func: Callable[..., Any], *args: Any) -> Any:
        async def run() -> Any:
            return func(*args)

        return self.create_task(run())


class SimulatedApi(ApiDriver):
    """It has no internal client. `queries`: the nodes that it has asked, in order."""

    def __init__(
        self,
        cluster: SimCluster,
        node: int,
        others: dict[int, SimulatedApi],
        links: LinkManager | None = None,
    ) -> None:
        self.cluster, self._others = cluster, others
        self.core = core = cluster.cores[node]
        self.queries: list[int] = []
        wake = partial(cluster.world.wake, cluster.world.nodes[node])
        self.view, actions = NodeView(core), NodeActions(core, wake)
        process = ProcessStats(
            f"n{node}",
            self.view,
            sockets_max=10,
            memory_bytes_max=1 << 40,
            disk_bytes_min=7,
            disk_free_bytes=lambda: 8,
        )
        self.here = LocalStats(f"n{node}", self.view, lambda _: None, str, actions, process.row, LogBuffer())
        queries = Queries(node, core.names, self._query)
        stats = ClusterStats(self.here, queries)
        status = status_of(cluster, node, {}, stats)
        backups = Backups(backups_of(core), wake, cluster_id="c1", cluster_name="warren")
        changes = Administration(core, wake, queries)
        self.node = ManagedNode(
            self.view, status, changes, actions, cast("Any", None), [], queries, stats, backups, links=links
        )
        serve_queries(self.node)

    async def _query(self, node: int, query: bytes) -> list[bytes] | None:
        self.queries.append(node)
        if node not in self.cluster.running():
            return None
        return [part async for part in self._others[node].node.queries.answer_peer(query)]

    def __call__(
        self, method: str, path: str, body: Any = None, *, user: str | None = "guest", **headers: str
    ) -> Response:
        with asyncio.Runner(loop_factory=partial(SimulatedLoop, self.cluster.world)) as runner:
            return runner.run(self.request(method, path, body, user=user, **headers))


def apis_of(cluster: SimCluster) -> dict[int, SimulatedApi]:
    apis: dict[int, SimulatedApi] = {}
    for node in cluster.cores:
        apis[node] = SimulatedApi(cluster, node, apis)
    return apis
