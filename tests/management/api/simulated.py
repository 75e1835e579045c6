"""The HTTP API of each node of a simulated cluster. The simulation runs while a request is open."""

import asyncio
from functools import partial
from typing import Any, cast

from node.management.administration import Administration
from node.management.api.request import ManagedNode
from node.management.api.resources.messages.remote_search import answer_search
from node.management.backups import Backups
from node.management.stats.cluster import ClusterStats, answer_peer
from node.management.stats.local import LocalStats
from node.management.stats.process import ProcessStats
from node.system.log_buffer import LogBuffer
from tests.management.api.client import ApiDriver, Response
from tests.management.test_status import status_of
from tests.sim.cluster import SimCluster


class SimulatedApi(ApiDriver):
    """It has no internal AMQP client. `queries`: the nodes that it has asked, in order."""

    def __init__(self, cluster: SimCluster, node: int, others: dict[int, "SimulatedApi"]) -> None:
        self.cluster, self._others = cluster, others
        self.core = core = cluster.cores[node]
        self.queries: list[int] = []
        wake = partial(cluster.world.wake, cluster.world.nodes[node])
        process = ProcessStats(
            f"n{node}",
            core,
            sockets_max=10,
            memory_bytes_max=1 << 40,
            disk_bytes_min=7,
            disk_free_bytes=lambda: 8,
        )
        self.here = LocalStats(f"n{node}", core, lambda _: None, str, wake, process.row, LogBuffer())
        self.here.search = answer_search
        status = status_of(cluster, node, {})
        stats = ClusterStats(self.here, core.names, self._query)
        status.attach(stats)
        backups = Backups(core.host.backups, wake, cluster_id="c1", cluster_name="warren")
        changes = Administration(core, wake)
        self.node = ManagedNode(core, status, changes, core.names, cast("Any", None), [], stats, backups)

    async def _query(self, node: int, query: bytes) -> list[bytes] | None:
        self.queries.append(node)
        if node not in self.cluster.running():
            return None
        return [part async for part in answer_peer(self._others[node].here, query)]

    async def request(
        self, method: str, path: str, body: Any = None, *, user: str | None = "guest", **headers: str
    ) -> Response:
        world = self.cluster.world
        response = asyncio.ensure_future(super().request(method, path, body, user=user, **headers))
        while not response.done():
            world.run(until_ms=world.now_ms + 2)
            await asyncio.sleep(0)
        return response.result()


def apis_of(cluster: SimCluster) -> dict[int, SimulatedApi]:
    apis: dict[int, SimulatedApi] = {}
    for node in cluster.cores:
        apis[node] = SimulatedApi(cluster, node, apis)
    return apis
