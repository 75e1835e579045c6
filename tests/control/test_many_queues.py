"""The control loops cost by what changes, and not by the number of queues."""

from typing import Any

import pytest

from cluster.repair.consistency_check import FIRST_CHECK_DELAY_MS
from node.broker.queues import commands
from node.broker.queues.machine import QueueMachine
from node.broker.queues.mqtt.state import MqttState
from node.control import jobs, quotas, reconciler
from node.control.jobs import JobKind
from node.management.stats.shard_levels import BacklogLevelCache
from node.management.view.node import NodeView
from tests.control.lone_leader import LoneLeader
from tests.control.quota_scene import BODY, LIMIT, Serving
from tests.node.parts import replica_at
from tests.node.single_node import SHARD, SingleNode
from tests.protocols.mqtt.session.fleet import Fleet
from tests.sim.steps import started, wait


def calls_of(monkeypatch: pytest.MonkeyPatch, owner: Any, name: str) -> list[tuple[Any, ...]]:
    calls, original = [], getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda *values: calls.append(values) or original(*values))
    return calls


def test_traffic_causes_no_sweep_but_a_lost_queue_does(monkeypatch: pytest.MonkeyPatch) -> None:
    node = SingleNode()
    node.declare("a", "b")
    node.wait(60)
    machine = node.core.shards[SHARD]
    uid, examined = min(machine.queue_uids()), calls_of(monkeypatch, QueueMachine, "arguments_of")
    node.core.submit(SHARD, commands.purge(0, uid))
    node.wait(40)
    assert not examined
    node.core.submit(SHARD, commands.delete_queue(0, uid, if_unused=False, if_empty=False))
    node.wait(40)
    assert machine.has_queue(uid)


def test_a_growing_cluster_rests_between_its_sweeps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reconciler, "SWEPT_PER_PASS", 10)
    node = SingleNode()
    node.declare(*map(str, range(50)))
    examined = calls_of(monkeypatch, reconciler.Reconciler, "_sync_command")
    for second in range(10):
        node.declare(f"late{second}")
        node.wait(20)
    assert len(examined) <= 2 * 60
    node.wait(140)
    assert all(node.core.shards[SHARD].has_queue(each.uid) for each in node.core.metadata.topology.queues())


def test_queues_that_expire_together_are_deleted_a_few_at_a_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reconciler, "EXPIRED_MAX", 3)
    node, at_once, original = SingleNode(), [], reconciler.Reconciler.delete_expired
    node.declare(*map(str, range(10)), auto_delete=True)
    node.wait(20)
    deletions = calls_of(monkeypatch, reconciler, "delete_ended_queue")

    def delete_expired(*values: Any) -> None:
        original(*values)
        at_once.append(len(deletions))
        deletions.clear()

    monkeypatch.setattr(reconciler.Reconciler, "delete_expired", delete_expired)
    for uid in node.core.shards[SHARD].queue_uids():
        node.core.submit(
            SHARD, commands.attach(0, 1, uid, uid, prefetch=0, no_ack=False, exclusive=False, priority=0)
        )
    node.core.submit(SHARD, commands.close_session(0, 1))
    node.wait(4)  # one for each three
    assert max(at_once) == 3
    assert node.core.metadata.topology.queue_count == 0


def test_a_step_starts_a_bounded_number_of_jobs() -> None:
    started = []

    def script(job: jobs.Job, key: int) -> Any:
        started.append(key)
        while True:
            yield from job.pause()

    leader, machine = (
        LoneLeader(JobKind(lambda _: range(jobs.STARTS_PER_STEP_MAX + 1), script, None, lambda: 1), print),
        QueueMachine(1),
    )
    leader.step(machine)
    assert len(started) == jobs.STARTS_PER_STEP_MAX
    leader.step(machine)
    assert len(started) == jobs.STARTS_PER_STEP_MAX + 1


def test_a_quota_counts_only_shards_that_have_changed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(quotas, "QUEUES_PER_CHECK_MAX", 1)
    node = Serving()
    publisher = node.client("a")
    node.limit(LIMIT)
    counts = calls_of(monkeypatch, QueueMachine, "stored_bytes_by_uid")
    publisher.publish("q", *[BODY] * 11)
    node.wait(40)
    assert counts.count((node.core.shards[SHARD],)) == 1
    publisher.publish("q", BODY)
    assert publisher.paused


def test_queues_of_sessions_are_not_swept_again_and_again(monkeypatch: pytest.MonkeyPatch) -> None:
    fleet, examined = Fleet(), calls_of(monkeypatch, MqttState, "queue_of")
    device = fleet.persistent("device")
    device.subscribe(("t", 1))
    device.drop()
    fleet.wait(2_500)
    assert examined
    examined.clear()
    fleet.wait(2_500)
    assert not examined


def test_a_comparison_of_replicas_causes_no_recount() -> None:
    """With many queues it has many parts, and goes on for minutes."""
    cluster = started(3, 1)
    core = cluster.cores[1]
    levels, group = BacklogLevelCache(NodeView(core)), replica_at(core, SHARD)
    wait(cluster, FIRST_CHECK_DELAY_MS // 2)
    applied, counted = group.applied, list(levels.steps(SHARD, core.shards[SHARD]))[-1]
    wait(cluster, FIRST_CHECK_DELAY_MS)
    assert group.applied > applied
    assert list(levels.steps(SHARD, core.shards[SHARD])) == [counted]
