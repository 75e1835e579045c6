"""Nodes lose single replicas, and keep the rest of their stores (node/storage/rebuild.py)."""

import random
from functools import partial

from cluster.membership.placement import first_configuration_of
from tests.sim.cluster import SimCluster
from tests.sim.part import Part


def rebuild(cluster: SimCluster, node: int, groups: list[int]) -> None:
    """The node stays down."""
    cluster.world.crash(node)
    cluster.world.note(f"n{node}", "loses its replicas of", groups)
    for group in groups:
        cluster.world.nodes[node].disk.empty(group, first_configuration_of(cluster.roster, group))


class Rebuilds(Part):
    """Whenever all stores are whole, most groups lose one replica each, on any nodes at once."""

    def begin(self) -> None:
        self._chance = random.Random(f"rebuilds of {self.run.seed}")

    def play(self) -> None:
        if self.run.is_failing and not self.run.is_calm:
            self.run.world.after(0, self._strike)
            self.run.world.after(self._chance.randint(1, 300), self.play)

    def _strike(self) -> None:
        run, chance = self.run, self._chance
        if not run.is_failing or run.faults.budget.ill() or not run.faults.budget.is_redundant():
            return
        losses: dict[int, list[int]] = {}
        for group in range(run.cluster.roster.shard_count + 1):
            sim = chance.choice(list(run.world.nodes.values()))
            if group in sim.disk.durable and chance.random() < 0.7:
                losses.setdefault(sim.id, []).append(group)
        for node, groups in losses.items():
            rebuild(run.cluster, node, groups)
            run.raft_checks.forgot(run.world.nodes[node], groups)
            run.changes["emptied replicas"] += len(groups)
            run.world.after(chance.choice((1, 10, 200)), partial(run.faults.start, node))
