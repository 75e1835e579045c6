"""Clusters with Raft's timeouts as the product has them, in which time without work is cheap.

Their idle nodes wake twice a second, and those of a plain `SimCluster` ten times. But a leader that falls silent is
replaced only after two to four seconds, so a scenario that waits for that costs less with `started`.
"""

from typing import Any

from cluster.cluster_time import TICK_MS
from cluster.timeouts import ELECTION_TIMEOUT_MS
from tests.sim.cluster import SimCluster
from tests.sim.limits import Limits
from tests.sim.steps import wait

FORMING_MS_MAX = 30_000


def product_limits() -> Limits:
    return Limits(election_ticks=ELECTION_TIMEOUT_MS // TICK_MS, heartbeat_ticks=4)


def formed(nodes: int = 3, shards: int = 3, *, seed: int = 1, **options: Any) -> SimCluster:
    """Each shard has its leader and its replicas. The options are those of `SimCluster`."""
    cluster = SimCluster(seed, nodes, shards, product_limits(), **options)
    deadline_ms = cluster.world.now_ms + FORMING_MS_MAX
    wait(cluster, 1_500)
    while not cluster.is_placed():
        assert cluster.world.now_ms < deadline_ms
        wait(cluster, 100)
    return cluster
