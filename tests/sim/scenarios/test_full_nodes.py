"""Three nodes are under the disk alarm with the backlog of one shard, and more nodes join."""

import pytest

from cluster.membership import lifecycle, low_disks
from cluster.replication.envelope import Health
from cluster.replication.steps import finish
from node.broker.metadata.records import MoveReason
from node.broker.queues.moves import weights
from node.control import usage_reports
from node.control.queue_moves import copy_sender, disk_policy, explanation, policy, transfers
from node.control.usage_reports import DiskGauges
from tests.node.parts import health_of, host_of, snapshot_senders_of
from tests.sim.cluster import SimCluster
from tests.sim.scenarios.clusters import formed
from tests.sim.steps import client_of, declare, record_of, step, until, wait

NAMES = [f"q{number}" for number in range(8)]
COUNT = 10
BODY = bytes(10_000)


@pytest.fixture(autouse=True)
def _scaled(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lifecycle, "BALANCE_CHECK_MS", 1_000)
    monkeypatch.setattr(low_disks, "EVACUATE_AFTER_MS", 0)
    monkeypatch.setattr(usage_reports, "SIZE_INTERVAL_MS", 1_000)
    monkeypatch.setattr(disk_policy, "BALANCE_CHECK_MS", 1_000)
    monkeypatch.setattr(disk_policy, "SETTLING_MS", 3_000)
    monkeypatch.setattr(policy, "STEADY_PASSES", 3)
    monkeypatch.setattr(policy, "USELESS_PLAN_TIMEOUT_MS", 1_000)


def stored_bytes(cluster: SimCluster, node: int, shard: int) -> int:
    image = cluster.world.nodes[node].disk.durable.get(shard)
    return sum([len(entry.data) for entry in (image.log | image.live).values()]) if image else 0


def limit_disk(cluster: SimCluster, node: int, capacity_bytes: int) -> None:
    """It frees nothing, as if hollowing took very long."""
    core, most = cluster.cores[node], dict[int, int]()

    def size_bytes(shard: int) -> int:
        most[shard] = max(most.get(shard, 0), stored_bytes(cluster, node, shard))
        return most[shard]

    def free_bytes() -> int:
        return capacity_bytes - sum(map(size_bytes, core.shards))

    core.loops.usage_reports._disk = DiskGauges(size_bytes, free_bytes, lambda: free_bytes() + capacity_bytes)
    health_of(core).set_shortage(Health.LOW_ON_DISK if free_bytes() <= 0 else Health(0))


def grown(joining: str = "abc", *, shared: int = 0, together: int = 0, is_enabled: bool = True) -> SimCluster:
    """The first queues have the same messages, or are kept together. The last one is a stream."""
    cluster = formed(3, 1)
    client = client_of(cluster, 1)
    for number, name in enumerate(NAMES):
        arguments = {"x-colocate": "g"} if number < together else {}
        declare(
            cluster,
            client,
            name,
            {"x-queue-type": "stream"} if name == NAMES[-1] else arguments,
            durable=True,
        )
        client.amqp.bind(1, name, "amq.direct", "q0" if number < shared else name)
    for _ in range(COUNT):
        for name in NAMES:
            client.amqp.publish(1, "amq.direct", name, BODY)
        step(cluster, client, 50)
    capacity_bytes = stored_bytes(cluster, 1, 1)
    for node in cluster.cores:
        limit_disk(cluster, node, capacity_bytes)
    wait(cluster, 1_500)
    for name in joining:
        cluster.join(name)
    until(cluster, lambda: len(cluster.cores) == 3 + len(joining))
    for node, core in cluster.cores.items():
        limit_disk(cluster, node, capacity_bytes)
        core.loops.moves.policy.is_enabled = is_enabled
    return cluster


def moved(cluster: SimCluster) -> list[str]:
    return [name for name in NAMES if record_of(cluster, name).group != 1]


def until_all_say(cluster: SimCluster, words: str) -> None:
    policies = [cluster.cores[node].loops.moves.policy for node in cluster.running()]
    for _ in range(60):
        wait(cluster, 500)
        if all(words in " ".join(each.explain()) for each in policies):
            return
    raise AssertionError([each.explain() for each in policies])


@pytest.mark.parametrize(("joining", "count"), [("abc", 4), pytest.param("a", 6, marks=pytest.mark.long)])
def test_new_nodes_take_their_share_and_no_more_while_the_space_is_freed(joining: str, count: int) -> None:
    cluster = grown(joining)
    until_all_say(cluster, "is being freed")
    wait(cluster, 3_000)
    assert (
        len(moved(cluster))
        == sum([core.loops.moves.coordinator.moved for core in cluster.cores.values()])
        == count
    )
    for record in [record_of(cluster, name) for name in moved(cluster)]:
        assert cluster.cores[4].shards[record.group].counts(record.uid)[0] == COUNT
    cluster.world.crash(2)
    until_all_say(cluster, "n2 is down")


def test_queues_that_share_their_messages_stay() -> None:
    cluster = grown("a", shared=len(NAMES))
    until_all_say(cluster, "fanout")
    assert not moved(cluster)


@pytest.mark.long
def test_queues_that_are_kept_together_count_as_one() -> None:
    cluster = grown(together=4)
    until_all_say(cluster, "is being freed")
    assert moved(cluster) == NAMES[:4]


def test_fanout_and_group_hide_no_other_queue_from_the_samples(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(weights, "SAMPLED_QUEUES_MAX", 2)
    cluster = grown("", shared=4)
    uids = [record_of(cluster, name).uid for name in NAMES]
    steps = weights.weigh(cluster.cores[1].shards[1], lambda uid: "group" if uid in uids[4:7] else uid)
    assert finish(steps).sampled.get(uids[-1]) is False


def test_move_that_waits_for_room_does_not_hold_up_the_relief(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transfers, "RUNNING_MAX", 1)
    monkeypatch.setattr(disk_policy, "OTHER_PLAN_WAIT_MS", 1_000)
    cluster = grown("a")
    until(cluster, lambda: cluster.roster.shard_count > 1)
    cluster.cores[1].loops.moves.coordinator.begin(
        record_of(cluster, "q0").uid, source=1, target=2, reason=MoveReason.OPERATOR
    )
    until(cluster, lambda: moved(cluster), limit_ms=30_000)
    assert "q0" not in moved(cluster)


def test_only_an_operator_moves_queues_without_move_queues() -> None:
    cluster = grown(is_enabled=False)
    until_all_say(cluster, "is off on its leader")
    assert not moved(cluster) and explanation.DISABLED_TEXT in cluster.cores[1].loops.moves.policy.explain()
    for core in cluster.cores.values():
        target = core.loops.moves.policy.choose_target(record_of(cluster, "q0").uid)
        assert cluster.roster.placements[target].voters == (4, 5, 6)


def test_plans_are_cancelled_when_their_target_fills_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(copy_sender, "COMMAND_BYTES_MAX", len(BODY))
    cluster = grown()
    moves = cluster.cores[1].metadata.moves
    until(cluster, lambda: moves.plans, limit_ms=30_000)
    for core in cluster.cores.values():
        snapshot_senders_of(core).limit.per_s = len(BODY)
        snapshot_senders_of(core).limit.take(1 << 30, host_of(core).clock.now_ms)
    limit_disk(cluster, 4, 0)
    until(cluster, lambda: not moves.plans)
    assert not moved(cluster)


def test_queue_that_an_operator_has_placed_is_not_packed_after_a_restart() -> None:
    cluster = formed(1, 3)
    client = client_of(cluster, 1)
    for name in NAMES[:4]:
        declare(cluster, client, name, durable=True)
    for name, target, reason in (("q0", 2, MoveReason.OPERATOR), ("q1", 3, MoveReason.LOAD)):
        cluster.cores[1].loops.moves.coordinator.begin(
            record_of(cluster, name).uid, source=1, target=target, reason=reason
        )
    wait(cluster, 2_000)
    assert [record_of(cluster, name).group for name in NAMES[:2]] == [2, 3]
    cluster.world.crash(1)
    cluster.world.start(1)
    cluster.cores[1].loops.moves.policy.is_enabled = True
    wait(cluster, 45_000)
    assert [record_of(cluster, name).group for name in NAMES[:2]] == [2, 1]
