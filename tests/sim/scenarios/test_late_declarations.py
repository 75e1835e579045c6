"""A queue ends by itself while a declaration of it is between the metadata and its shard."""

from typing import Any

import pytest

from node.protocols.amqp091.wire.methods import QueueDeclareOk
from tests.amqp_client import ChannelGone, Replied
from tests.node.parts import context_of
from tests.sim.cluster import SimCluster
from tests.sim.faults.scripted import slow_down
from tests.sim.scenarios.gateway import until
from tests.sim.steps import client_of, record_of, step

ENDS: dict[str, dict[str, Any]] = {
    "x-expires": {"arguments": {"x-expires": 50}},
    "auto-delete": {"auto_delete": True},
}


@pytest.mark.each_choice
@pytest.mark.parametrize("is_passive", [False, True])
@pytest.mark.parametrize("end", ENDS)
def test_declaration_succeeds_only_if_its_queue_lives(end: str, *, is_passive: bool) -> None:
    cluster = SimCluster(1, nodes=4, shards=4)
    until(cluster, cluster.is_placed)
    owner = client_of(cluster, 1)
    owner.amqp.declare(1, "q", durable=True, **ENDS[end])
    owner.amqp.consume(1, "q", "c")
    step(cluster, owner, 100)
    first = record_of(cluster)
    (node,) = cluster.gateways(first.group)
    late = client_of(cluster, node)

    slow_down(cluster, node)
    late.events.clear()
    late.amqp.declare(1, "q", durable=True, passive=is_passive, **ENDS[end])
    late.flush()
    until(cluster, lambda: first.uid in context_of(cluster.cores[node]).queue_creator.created)
    owner.amqp.cancel(1, "c")
    owner.flush()
    until(cluster, lambda: late.events)

    (answer,) = late.events
    if is_passive:
        assert isinstance(answer, ChannelGone)
        assert answer.reply_code == 404
    else:
        assert isinstance(answer, Replied)
        assert isinstance(answer.method, QueueDeclareOk)
        assert cluster.cores[node].metadata.topology.queue("/", "q") not in (None, first)
