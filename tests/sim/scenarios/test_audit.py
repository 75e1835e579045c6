"""The audit trail across the loss of nodes, and beside an older release."""

import random
from collections.abc import Callable
from dataclasses import replace

import pytest

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.metadata.audit import commands as audit
from node.broker.metadata.audit.sections import BROKER_OWNER, Tier, streams_of
from node.broker.metadata.audit.trail import IN_DOUBT_CAUSE, LEGACY_LASTING_STREAM
from node.broker.queues.commands.special_ids import AUDIT_STREAMS
from node.broker.version import Behaviour
from node.control import audit_archiver
from node.control.audit_archiver import AUDIT_SHARD
from node.core import NodeCore
from node.protocols.amqp091.wire import methods
from node.session.audited_change import AuditedChange
from tests.management.api.simulated import apis_of
from tests.node.parts import requests_of, roster_at
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.scenarios.clusters import formed
from tests.sim.steps import client_of, declare, publish, wait
from tests.sweeps import sweep


def audit_at(cluster: SimCluster, node: int, query: str = "") -> list[dict]:
    page = apis_of(cluster)[node]("GET", f"audit?count=1000&{query}").json
    assert page["is_complete"] and page["next"] is None
    return page["items"]


def leader_of(cluster: SimCluster, group: int) -> int:
    return next(node for node in cluster.running() if cluster.cores[node].leads(group))


def count_waiting(core: NodeCore) -> int:
    return sum(map(len, core.metadata.audit.outboxes.by_stream.values()))


def await_answer(cluster: SimCluster, client: SimClient, kind: type) -> None:
    client.flush()
    deadline_ms = cluster.world.now_ms + 1_000
    while not any(isinstance(getattr(event, "method", None), kind) for event in client.events):
        assert cluster.world.now_ms < deadline_ms
        cluster.world.run(steps=1)


@pytest.mark.parametrize(
    ("action", "answer"), [("delete", methods.QueueDeleteOk), ("purge", methods.QueuePurgeOk)]
)
def test_answered_change_has_its_record_although_its_node_dies_at_once(action: str, answer: type) -> None:
    cluster = formed(shards=1)
    node = leader_of(cluster, METADATA_GROUP)
    client = client_of(cluster, node)
    declare(cluster, client, "orders", durable=True)
    assert publish(cluster, client, "orders", 3) == [True] * 3
    getattr(client.amqp, action)(1, "orders")
    await_answer(cluster, client, answer)
    cluster.crash(node)
    wait(cluster, 3_000)
    for other in cluster.running():
        (record,) = audit_at(cluster, other, f"name=orders&action={action}d")
        assert (record["user"], record["messages"], record["node"]) == ("guest", 3, f"n{node}")


def with_orders(action: str) -> tuple[SimCluster, SimClient]:
    """Three messages in a queue, or in a stream if they are to be truncated. The client is at node 1."""
    cluster = formed(shards=1)
    client = client_of(cluster, 1)
    declare(
        cluster, client, "orders", {"x-queue-type": "stream"} if action == "truncated" else None, durable=True
    )
    assert publish(cluster, client, "orders", 3) == [True] * 3
    return cluster, client


def request_change(cluster: SimCluster, client: SimClient, action: str) -> None:
    """It must get no answer."""
    if action == "truncated":
        assert apis_of(cluster)[1]("POST", "queues/%2F/orders/truncate", {"before_offset": 3}).status == 503
    else:
        (client.amqp.delete if action == "deleted" else client.amqp.purge)(1, "orders")
        client.flush()
        wait(cluster, 500)
        assert "due to timeout" in str(client.events)


def stall_disks(cluster: SimCluster, *, is_stalled: bool = True) -> None:
    for node in cluster.running():
        cluster.world.stall_disk(node, is_stalled=is_stalled)


def after_intent(monkeypatch: pytest.MonkeyPatch, fault: Callable[[], object]) -> None:
    """Let a fault come between the intent and the command for the shard."""
    make = AuditedChange.make
    monkeypatch.setattr(AuditedChange, "make", lambda *arguments: (fault(), make(*arguments))[1])


def count_intents(cluster: SimCluster) -> int:
    return len(cluster.cores[2].metadata.audit.intents.numbers_of(1))


def count_orders(cluster: SimCluster, node: int = 2) -> int:
    core = cluster.cores[node]
    record = core.metadata.topology.queue("/", "orders")
    return core.shards[record.group].counts(record.uid)[0]


@pytest.mark.parametrize("action", ["deleted", "purged", "truncated"])
def test_change_that_is_applied_after_its_request_has_timed_out_has_its_record(
    monkeypatch: pytest.MonkeyPatch, action: str
) -> None:
    cluster, client = with_orders(action)
    requests_of(cluster.cores[1]).timeout_ms = 200
    if action == "deleted":
        stall_disks(cluster)
    else:
        after_intent(monkeypatch, lambda: stall_disks(cluster))
    request_change(cluster, client, action)
    stall_disks(cluster, is_stalled=False)
    wait(cluster, 1_000)
    (record,) = audit_at(cluster, 2, f"name=orders&action={action}")
    assert (record["user"], record["messages"], count_intents(cluster)) == ("guest", 3, 0)


@pytest.mark.parametrize("action", ["purged", "truncated"])
def test_change_whose_intent_times_out_is_not_made_later(action: str) -> None:
    cluster, client = with_orders(action)
    requests_of(cluster.cores[1]).timeout_ms = 200
    stall_disks(cluster)
    request_change(cluster, client, action)
    stall_disks(cluster, is_stalled=False)
    wait(cluster, 1_000)
    assert audit_at(cluster, 2, f"name=orders&action={action}") == []
    assert (count_orders(cluster), count_intents(cluster)) == (3, 0)


@pytest.mark.parametrize("restarts", sweep([False, True], sample=[False]))
def test_purge_has_its_record_although_its_node_dies_before_it_knows_the_outcome(restarts: bool) -> None:
    """The node dies as soon as the leader of the shard has the purge."""
    cluster = formed(shards=1)
    node = next(each for each in cluster.running() if each != leader_of(cluster, 1))
    client = client_of(cluster, node)
    declare(cluster, client, "orders", durable=True)
    assert publish(cluster, client, "orders", 3) == [True] * 3
    wait(cluster, 500)
    log = cluster.replicas(1)[leader_of(cluster, 1)].raft
    last_index = log.last_index
    client.amqp.purge(1, "orders")
    client.flush()
    deadline_ms = cluster.world.now_ms + 1_000
    while log.last_index == last_index:
        assert cluster.world.now_ms < deadline_ms
        cluster.world.run(steps=1)
    cluster.crash(node)
    if restarts:
        cluster.world.start(node)
    wait(cluster, 10_000)
    assert count_orders(cluster, leader_of(cluster, 1)) == 0
    for other in cluster.running():
        (record,) = audit_at(cluster, other, "name=orders&action=purged")
        assert (record["user"], record["node"], record["cause"]) == ("guest", f"n{node}", IN_DOUBT_CAUSE)


def test_purge_without_an_answer_is_made_before_its_connection_closes_and_an_empty_one_leaves_nothing() -> (
    None
):
    cluster, client = with_orders("purged")
    for _ in range(2):
        client.amqp.send(1, methods.QueuePurge(queue="orders", no_wait=True))
    client.amqp.send(0, methods.ConnectionClose(reply_code=200))
    client.flush()
    wait(cluster, 1_000)
    assert [each["messages"] for each in audit_at(cluster, 2, "name=orders&action=purged")] == [3]
    assert (count_orders(cluster), count_intents(cluster)) == (0, 0)


def test_page_that_is_stored_twice_by_two_leaders_shows_once_also_without_a_replica(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The first leader dies when the stream has its page, and the outbox still has it too."""
    monkeypatch.setattr(audit_archiver, "PAGE_BYTES", 1_000)
    cluster = formed(nodes=5, shards=1)
    first, names = leader_of(cluster, AUDIT_SHARD), [f"v{number}" for number in range(40)]
    stream = streams_of(BROKER_OWNER.user_class, Tier.LASTING)[1]
    for name in names:
        cluster.cores[first].submit(METADATA_GROUP, changes.add_vhost(0, name))
    cluster.world.wake(cluster.world.nodes[first])
    replicas, deadline_ms = cluster.replicas(AUDIT_SHARD).values(), cluster.world.now_ms + 3_000
    while not any(group.machine.has_queue(AUDIT_STREAMS[stream]) for group in replicas):
        assert cluster.world.now_ms < deadline_ms
        cluster.world.run(steps=1)
    assert all(count_waiting(core) in (0, 40) for core in cluster.cores.values())
    cluster.crash(first)
    wait(cluster, 5_000)
    assert set(cluster.gateways(AUDIT_SHARD)) & set(cluster.running())
    for node in cluster.running():
        assert count_waiting(cluster.cores[node]) < 12
        assert [each["name"] for each in audit_at(cluster, node)] == names[::-1]


def flood(cluster: SimCluster, user: str, count: int) -> None:
    """Through all nodes in turn. Each change has a record of about 800 bytes, when it is compressed."""
    rng, nodes = random.Random(cluster.world.now_ms), list(cluster.running())
    for number in range(count):
        node = nodes[number % len(nodes)]
        command = changes.set_parameter(0, "", "", user, rng.randbytes(400).hex())
        cluster.cores[node].submit(
            METADATA_GROUP, audit.actor_prefix(audit.Actor(f"n{node}", user)) + command
        )
        cluster.world.wake(cluster.world.nodes[node])
    wait(cluster, 3_000)


def test_flood_through_all_nodes_spares_what_others_did_before_and_after_an_upgrade(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    options = SimCluster.session_options
    monkeypatch.setattr(
        SimCluster, "session_options", lambda self: replace(options(self), audit_bytes_max=64_000)
    )
    cluster = SimCluster(1, 3, 1, is_upgraded=True, old_version=Behaviour.RELEASE_1_0)
    wait(cluster, 1_500)
    flood(cluster, "anna", 18)
    wait(cluster, 3_000)
    for node in (1, 2, 3):
        cluster.crash(node)
    for node in (1, 2, 3):
        cluster.world.start(node)
    wait(cluster, 3_000)
    flood(cluster, "anna", 6)
    before = audit_at(cluster, 1, "user=anna")
    assert len(before) == 24 and cluster.cores[1].shards[AUDIT_SHARD].has_queue(
        AUDIT_STREAMS[LEGACY_LASTING_STREAM]
    )
    flood(cluster, "app", 100)
    cluster.crash(leader_of(cluster, AUDIT_SHARD))
    flood(cluster, "app", 100)
    wait(cluster, 3_000)
    for node in cluster.running():
        assert (
            audit_at(cluster, node, "user=anna") == before and len(audit_at(cluster, node, "user=app")) < 60
        )
        assert [each["user"] for each in apis_of(cluster)[node]("GET", "audit").json["displaced"]] == ["app"]


def test_drain_and_removal_of_a_node_are_recorded() -> None:
    cluster = formed(nodes=4, shards=1)
    assert apis_of(cluster)[1]("PUT", "cluster/members/n4/drain").status == 204
    deadline_ms = cluster.world.now_ms + 60_000
    while roster_at(cluster.cores[1]).named("n4") is not None:
        assert cluster.world.now_ms < deadline_ms
        wait(cluster, 500)
    wait(cluster, 2_000)
    assert [(each["user"], each["text"]) for each in audit_at(cluster, 1)] == [
        (None, "node 'n4': removed (drained)"),
        ("guest", "drain the nodes ['n4']"),
    ]
