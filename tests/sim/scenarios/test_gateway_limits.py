"""Back-pressure and storage quotas hold for clients at nodes without a replica of their queue."""

import pytest

from cluster.replication.envelope import Flows, FlowSubscription
from node.broker.metadata import changes
from node.broker.metadata.records import Scope
from node.session.flow_control import consumer_lag, unread_deliveries
from tests.sim.cluster import SimCluster
from tests.sim.faults.scripted import set_delay
from tests.sim.scenarios.clusters import formed
from tests.sim.scenarios.steady_load import JOB_MS, MEASURED_MS, Publisher, Worker, connected
from tests.sim.steps import step


def with_queue() -> tuple[SimCluster, int, list[int]]:
    """A cluster with the queue q; its leader, and its two gateways."""
    cluster = formed(5, 1)
    connected(cluster, 1)
    record = cluster.cores[1].metadata.topology.queue("/", "q")
    assert record is not None
    voters, leader = cluster.roster.placements[record.group]
    return cluster, leader, [node for node in cluster.cores if node not in voters]


def flow_receivers(cluster: SimCluster) -> set[int]:
    """From now on, collects the nodes that get a message about flows."""
    receivers: set[int] = set()
    cluster.world.on_turn.append(
        lambda _, turn: receivers.update(
            node
            for node, envelope in turn.envelopes.items()
            for message in envelope.peer_messages
            if isinstance(message, Flows | FlowSubscription)
        )
    )
    return receivers


@pytest.mark.long
@pytest.mark.parametrize("is_leader_killed", [False, True])
def test_publisher_at_a_gateway_waits_for_the_workers(
    monkeypatch: pytest.MonkeyPatch, *, is_leader_killed: bool
) -> None:
    monkeypatch.setattr(consumer_lag, "FAST_ACKS_PER_S", 100)
    monkeypatch.setattr(consumer_lag, "FREE_CONFIRMS_PER_S", 100)
    cluster, leader, (gateway, bystander) = with_queue()
    set_delay(cluster, 1)
    worker, publisher = Worker(connected(cluster, gateway)), Publisher(connected(cluster, gateway))
    step(cluster, publisher.client, 1000)
    if is_leader_killed:
        cluster.crash(leader)
    step(cluster, publisher.client, 9000)
    before, receivers = worker.count, flow_receivers(cluster)
    step(cluster, publisher.client, MEASURED_MS)
    assert (worker.count - before) * JOB_MS > 0.85 * MEASURED_MS
    assert (publisher.count - worker.count) * JOB_MS < consumer_lag.TARGET_DELAY_MS_MAX
    assert gateway in receivers and bystander not in receivers


@pytest.mark.long
@pytest.mark.parametrize(
    ("publish_at", "work_at"),
    [("leader", "follower"), ("follower", "gateway"), ("gateway", "leader"), ("gateway", "gateway")],
)
def test_publisher_at_any_node_waits_for_a_worker_without_a_prefetch(
    monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest, publish_at: str, work_at: str
) -> None:
    monkeypatch.setattr(consumer_lag, "FAST_ACKS_PER_S", 100)
    monkeypatch.setattr(consumer_lag, "FREE_CONFIRMS_PER_S", 100)
    monkeypatch.setattr(unread_deliveries, "WATCHED_UNACKED_MIN", 1)
    cluster, leader, gateways = with_queue()
    follower = next(node for node in cluster.cores if node not in (leader, *gateways))
    nodes = {"leader": leader, "follower": follower, "gateway": gateways[0]}
    set_delay(cluster, 5)
    worker = Worker(connected(cluster, nodes[work_at]), prefetch=0)
    cluster.cores[nodes[work_at]].frontend.watch_sockets(worker.backlog)
    publisher = Publisher(connected(cluster, nodes[publish_at]))
    step(cluster, publisher.client, 8000)
    before = worker.count
    step(cluster, publisher.client, MEASURED_MS)
    assert (publisher.count - worker.count) * JOB_MS < 2 * consumer_lag.TARGET_DELAY_MS_MAX
    busy_share = (worker.count - before) * JOB_MS / MEASURED_MS
    if publish_at == work_at == "gateway":
        assert busy_share > 0.8
        request.applymarker(
            pytest.mark.xfail(reason="with both at a gateway, the worker idles for 15 % of the time")
        )
    assert busy_share > 0.85


def test_single_messages_on_an_idle_queue_cause_no_notes() -> None:
    cluster, _, gateways = with_queue()
    worker, client = Worker(connected(cluster, gateways[0])), connected(cluster, gateways[1])
    receivers = flow_receivers(cluster)
    for _ in range(10):
        client.amqp.publish(1, "", "q", b"")
        step(cluster, client, 100)
    assert (worker.count, receivers) == (10, set())


def test_quota_counts_the_shards_that_a_node_lacks() -> None:
    cluster, leader, (gateway, _) = with_queue()
    cluster.cores[leader].submit(0, changes.set_limits(0, Scope.VHOST, "/", {"max-stored-bytes": 1000}))
    publisher, admin = connected(cluster, gateway), connected(cluster, gateway)
    publisher.amqp.confirm_select(1)
    step(cluster, publisher, 2000)
    for size_bytes in (900, 100, 1, 1):  # the third one blocks its connection
        publisher.amqp.publish(1, "", "q", bytes(size_bytes))
        step(cluster, publisher, 1200)
    assert publisher.amqp.unconfirmed(1) == [4]
    cluster.crash(leader)
    step(cluster, admin, 4000)
    assert publisher.amqp.unconfirmed(1) == [4]
    admin.amqp.purge(1, "q")
    step(cluster, admin, 1500)
    assert publisher.amqp.unconfirmed(1) == []


def test_batch_of_a_gateway_is_not_sent_to_the_lazy_follower() -> None:
    cluster, leader, (gateway, _) = with_queue()
    client, world, appends = connected(cluster, gateway), cluster.world, []
    for rules in world.rules.values():
        rules.delay_ms = (1, 1)
    for sim in world.nodes.values():
        sim.sync_ms = (1, 1)
    step(cluster, client, 1_000)
    world.on_send.append(
        lambda sim, envelope: appends.extend(
            [sim.id for gid, message in envelope.messages if gid and getattr(message, "entries", ())]
        )
    )
    for _ in range(40):
        client.amqp.publish(1, "", "q", b"")
        step(cluster, client, 20)
    assert 40 <= appends.count(leader) <= 50, "one for each batch, and one for each heartbeat"
