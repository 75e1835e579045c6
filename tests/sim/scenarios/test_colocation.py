"""Queues with the same `x-colocate` come together, and stay so while they move."""

import pytest

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.control.queue_moves import copy_sender, explanation, gathering, transfers
from node.control.usage_reports import DiskGauges
from node.protocols.amqp091.wire import methods
from tests.amqp_client import Received, Replied
from tests.node.parts import known_leader, replica_at, roster_at, snapshot_senders_of
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.scenarios.clusters import formed
from tests.sim.scenarios.moving import begin, is_at_rest
from tests.sim.steps import client_of, declare, record_of, step, until, wait
from tests.sweeps import sweep

SHOP = {"x-colocate": "shop"}


def shards_of(cluster: SimCluster) -> set[int]:
    return {record.group for record in cluster.cores[cluster.running()[0]].metadata.topology.queues()}


def fill(cluster: SimCluster, client: SimClient, queue: str, count: int, size_bytes: int = 0) -> None:
    for number in range(count):
        client.amqp.publish(1, "", queue, b"%*d" % (size_bytes, number))
    step(cluster, client, 100)


def with_group(*names: str) -> tuple[SimCluster, SimClient]:
    cluster = formed(3, 2)
    client = client_of(cluster, 1)
    for name in names:
        client.amqp.declare(1, name, SHOP, durable=True)
    step(cluster, client, 500)
    return cluster, client


def arrive_together(cluster: SimCluster, target: int) -> None:
    """No node ever finds two queues that it may use in different shards."""

    def has_arrived() -> bool:
        for node in cluster.running():
            metadata = cluster.cores[node].metadata
            usable = [each for each in metadata.topology.queues() if each.uid not in metadata.moves.active]
            assert len({each.group for each in usable}) <= 1
        return shards_of(cluster) == {target} and is_at_rest(cluster)

    until(cluster, has_arrived)


def test_queues_that_are_declared_at_once_through_different_nodes_share_a_shard():
    cluster = formed()
    for client in [client_of(cluster, node) for node in (1, 2, 3)]:
        client.amqp.declare(1, f"q{client.node}", SHOP, durable=True)
        client.flush()
    until(cluster, lambda: cluster.cores[1].metadata.topology.queue_count == 3)
    assert len(shards_of(cluster)) == 1


@pytest.mark.parametrize(("nodes", "largest"), [(3, 2), pytest.param(5, 3, marks=pytest.mark.long)])
def test_policy_gathers_queues_where_most_bytes_are_and_then_nothing_moves(nodes, largest):
    cluster = formed(nodes, nodes)
    for node in (1, 2, 3):
        client = client_of(cluster, node)
        declare(cluster, client, f"q{node}", durable=True)
        fill(cluster, client, f"q{node}", *((2, 9_000) if node == largest else (20, 10)))
    home = record_of(cluster, f"q{largest}").group
    assert len(shards_of(cluster)) == 3
    policy = changes.set_policy(0, "/", "p", pattern="^q", definition={"colocate": "shop"})
    cluster.cores[1].submit(METADATA_GROUP, policy)
    until(cluster, lambda: shards_of(cluster) == {home})
    wait(cluster, 4_000)
    assert (
        is_at_rest(cluster)
        and sum(core.loops.moves.coordinator.moved for core in cluster.cores.values()) == 2
    )


def test_gathering_gives_way_to_a_full_disk_and_resumes_with_room(monkeypatch):
    monkeypatch.setattr(gathering, "RETRY_MS_MIN", 1_000)
    monkeypatch.setattr(copy_sender, "COMMAND_BYTES_MAX", 2_000)
    cluster = formed()
    for node in (1, 2):
        client = client_of(cluster, node)
        declare(cluster, client, f"q{node}", durable=True)
        fill(cluster, client, f"q{node}", 30, 2_000)
        snapshot_senders_of(cluster.cores[node]).limit.per_s = 20_000
        cluster.cores[node].submit(METADATA_GROUP, changes.change_queue(0, "/", f"q{node}", SHOP))
    until(cluster, lambda: not is_at_rest(cluster))
    cluster.cores[3].loops.usage_reports._disk = DiskGauges(free_bytes=lambda: 0)
    until(cluster, lambda: is_at_rest(cluster))
    wait(cluster, 3_000)
    assert is_at_rest(cluster) and len(shards_of(cluster)) == 2
    for core in cluster.cores.values():
        assert (
            "1 colocation group stays apart, because no shard has room"
            in core.loops.moves.policy.explain()[0]
        )
    cluster.cores[3].loops.usage_reports._disk = DiskGauges()
    until(cluster, lambda: len(shards_of(cluster)) == 1 and is_at_rest(cluster))
    assert cluster.cores[3].loops.moves.policy.explain() == [
        explanation.DISABLED_TEXT,
        explanation.FULLY_REPLICATED_TEXT,
    ]


def test_group_that_fits_none_of_its_shards_gathers_in_another():
    cluster = formed(5, 5)
    for node in (1, 2):
        declare(cluster, client_of(cluster, node), f"q{node}", durable=True)
    homes, core = shards_of(cluster), cluster.cores[1]
    first, second = [set(roster_at(core).placements[shard].voters) for shard in homes]
    cluster.cores[min(first & second)].loops.usage_reports._disk = DiskGauges(free_bytes=lambda: 0)
    wait(cluster, 2_000)
    core.submit(
        METADATA_GROUP, changes.set_policy(0, "/", "p", pattern="^q", definition={"colocate": "shop"})
    )
    until(cluster, lambda: core.metadata.colocation.split)
    assert explanation.COLOCATING_TEXT in core.loops.moves.policy.explain()
    until(cluster, lambda: len(shards_of(cluster)) == 1)
    assert shards_of(cluster).isdisjoint(homes)


def test_group_follows_its_smallest_queue_which_waits_for_the_largest(monkeypatch):
    monkeypatch.setattr(copy_sender, "COMMAND_BYTES_MAX", 2_000)
    cluster, client = with_group("q", *[f"q{n}" for n in range(transfers.RUNNING_MAX)], "large")
    fill(cluster, client, "large", 100, 2_000)
    for core in cluster.cores.values():
        snapshot_senders_of(core).limit.per_s = 100_000
    _, target = begin(cluster)
    declare(cluster, client, "late", SHOP, durable=True)
    arrive_together(cluster, target)
    wait(cluster, 3_000)
    assert shards_of(cluster) == {target} and not any(
        core.loops.moves.coordinator.aborted for core in cluster.cores.values()
    )


@pytest.mark.parametrize("moment", sweep(["begun", "sealed"], sample=["sealed"]))
def test_group_stays_together_when_the_leader_of_its_source_dies(moment):
    cluster, client = with_group("q", "out")
    for name in ("q", "out"):
        fill(cluster, client, name, 10)
    source, target = begin(cluster)
    leader, uid = cluster.cores[known_leader(cluster.cores[1], source)], record_of(cluster).uid
    until(
        cluster,
        lambda: leader.metadata.moves.active if moment == "begun" else leader.shards[source].is_sealed(uid),
    )
    cluster.crash(leader.node_id)
    cluster.world.after(1_500, lambda: cluster.world.start(leader.node_id))
    arrive_together(cluster, target)


def test_each_commit_is_in_one_log_entry_while_its_group_moves():
    cluster, client = with_group("q", "out")
    fill(cluster, client, "q", total := 150)
    uids, commits = [record_of(cluster, name).uid for name in ("q", "out")], []
    worker = SimClient(cluster, 3)
    step(cluster, worker, 100)

    def forward(event) -> None:
        if isinstance(event, Received):
            worker.amqp.publish(1, "", "out", event.body)
            worker.amqp.ack(1, event.method.delivery_tag)
            worker.amqp.send(1, methods.TxCommit())
        elif event == Replied(1, methods.TxCommitOk()):
            commits.append(event)

    def check_sum(sim, _turn) -> None:
        for gid, machine in sim.process.shards.items():
            if all(map(machine.has_queue, uids)) and not replica_at(sim.process, gid).is_mid_apply:
                assert sum(sum(machine.counts(uid)[:2]) for uid in uids) == total

    worker.on_event = forward
    worker.amqp.open_channel(1)
    worker.amqp.send(1, methods.TxSelect())
    worker.amqp.qos(1, 3)
    worker.amqp.consume(1, "q", "c")
    step(cluster, worker, 50)
    cluster.world.on_turn.append(check_sum)
    for _ in range(3):
        arrive_together(cluster, begin(cluster)[1])
    assert 0 < len(commits) < total
    until(cluster, lambda: len(commits) == total)
