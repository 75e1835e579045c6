"""A process whose boot epoch is below that of an earlier one learns so, and the next one serves."""

import pytest

from cluster.replication.envelope import Envelope
from tests.node.parts import replica_at
from tests.sim.cluster import SimCluster
from tests.sim.scenarios.clusters import formed
from tests.sim.scenarios.steady_load import connected
from tests.sim.steps import step
from tests.sim.world import SimNode

DAY_MS = 86_400_000


def run(cluster: SimCluster, time_ms: int) -> None:
    cluster.world.run(until_ms=cluster.world.now_ms + time_ms)


@pytest.mark.each_choice
@pytest.mark.parametrize("is_blank", [True, False])
@pytest.mark.parametrize(("nodes", "only_in_shard"), [(3, False), (5, True)])
def test_node_serves_after_a_process_with_a_higher_boot_epoch(
    nodes: int, *, only_in_shard: bool, is_blank: bool
) -> None:
    """The others have restarted, so only the groups remember it: all, or a shard of which the node has no replica."""
    cluster = formed(nodes, 1)
    world = cluster.world
    metadata = replica_at(cluster.cores[1], 0)
    node = max({*cluster.gateways(1)} - {metadata.leader}) if only_in_shard else 3
    sim = world.nodes[node]
    low = sim.boot
    world.crash(node)
    sim.boot += DAY_MS
    world.start(node)

    def lose_metadata_batches(sender: SimNode, envelope: Envelope) -> None:
        if only_in_shard and sender is sim:
            envelope.batches = [batch for batch in envelope.batches if batch.group]

    world.on_send.append(lose_metadata_batches)
    run(cluster, 2_000)
    high = sim.boot
    for each in world.nodes:
        world.crash(each)
    world.on_send.pop()
    if is_blank:
        cluster.resync(sim)
    sim.boot = low
    for each in world.nodes:
        world.start(each)
    assert sim.boot < high
    run(cluster, 6_000)
    assert sim.boot > high
    client = connected(cluster, node)
    client.amqp.confirm_select(1)
    client.amqp.publish(1, "", "q", b"")
    step(cluster, client)
    assert client.is_open and not client.amqp.unconfirmed(1)
