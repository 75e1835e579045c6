"""A damaged entry of the metadata hides the later ones from its node, also those that change the members."""

import pytest

from cluster.types import METADATA_GROUP
from tests.node.parts import replica_at
from tests.sim.cluster import SimCluster
from tests.sim.limits import Limits
from tests.sim.steps import client_of, declare, wait


@pytest.mark.long
def test_node_does_not_wait_for_the_copy_of_a_member_whose_removal_lies_behind_the_entry():
    cluster = SimCluster(1, 5, shards=1, limits=Limits(dead_node_ms=2_000))
    wait(cluster, 1_500)
    group = replica_at(cluster.cores[2], METADATA_GROUP)
    group.compactor.pin_checkpoint("test")  # so that it replays the entry after its restart
    declare(cluster, client_of(cluster, 1), "q", durable=True)
    index = replica_at(cluster.cores[1], METADATA_GROUP).applied
    wait(cluster, 1_000)
    cluster.crash(5)
    cluster.crash(2)
    for sim in cluster.world.nodes.values():
        sim.disk.damage(METADATA_GROUP, index)
    given_up = []
    cluster.world.on_damage = lambda sim: given_up.append((sim.id, 5 in cluster.roster.members))
    cluster.world.start(2)
    wait(cluster, 12_000)
    assert given_up == [(2, False)]
