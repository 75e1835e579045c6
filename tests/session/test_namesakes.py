"""A new consumer tries again if a queue that is just arriving in its shard has one with the same id."""

import pytest

from node.broker.effects import Rejection
from node.broker.queues.commands import sync_point
from node.broker.queues.mqtt import commands as mqtt_commands
from node.session.channels import consume
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Fleet
from tests.sim.cutovers import cutover
from tests.sim.scenarios.test_cluster import step
from tests.sim.scenarios.test_partitions import client_of, declare
from tests.sim.scenarios.test_queue_moves import record_of


@pytest.mark.parametrize("is_link", [False, True], ids=["persistent session", "link"])
def test_consumer_attaches_after_the_cutover(monkeypatch: pytest.MonkeyPatch, is_link: bool) -> None:
    fleet, asked = Fleet(1, shards=2), []
    cluster, core = fleet.cluster, fleet.cores[1]
    client, device = client_of(cluster, 1), fleet.kept("a")
    for name in ("q", "other"):
        declare(cluster, client, name, durable=True)
    client.amqp.purge(1, "q")
    step(cluster, client, 100)
    command = (consume, "attach_link") if is_link else (mqtt_commands, "attach_session")
    with cutover(cluster, record_of(cluster).uid, "before the claim"):
        monkeypatch.setattr(*command, lambda number, *_, **__: asked.append(number) or sync_point(0))
        if is_link:
            client.amqp.consume(1, "other", "c", arguments={"x-warren-link": 7})
        else:
            device.send(wire.subscribe(1, ("t", 1), version=5))
        step(cluster, client, 100)
        monkeypatch.undo()
        core.frontend.context.requests.answer(*asked, Rejection.DUPLICATE)
    (consumer,) = core.frontend.context.consumers.by_id.values()
    assert core.shards[consumer.group].counts(consumer.uid) == (0, 0, 1)
