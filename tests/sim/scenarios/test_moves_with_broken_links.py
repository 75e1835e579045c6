"""A leader that is to lose its vote picks a successor that can finish the move."""

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.faults.scripted import cut
from tests.sim.scenarios.gateway import until
from tests.sim.scenarios.members import drain
from tests.sim.steps import wait
from tests.sweeps import sweep


@pytest.mark.parametrize("follower", sweep([0, 1], sample=[1]))
def test_lead_avoids_a_voter_that_does_not_reach_the_incoming_one(follower: int) -> None:
    cluster = SimCluster(1, nodes=4, shards=1)
    until(cluster, cluster.is_placed)
    replicas, (incoming,) = cluster.replicas(1), cluster.gateways(1)
    leaving = cluster.roster.placements[1].leader
    until(cluster, lambda: replicas[leaving].leads)
    unfit = replicas[sorted(replicas.keys() - {leaving})[follower]]
    cut(cluster, (unfit.node, incoming))
    wait(cluster, 5_000)
    drain(cluster, leaving, f"n{leaving}")
    until(cluster, lambda: unfit.leads or incoming in unfit.configuration.voters)
    assert not unfit.leads
