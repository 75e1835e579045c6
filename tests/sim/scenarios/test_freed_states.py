"""A node with a large heap makes no full collection. So a state that it gives up must be in no cycle."""

import gc
import weakref
from collections.abc import Iterator

import pytest

from cluster.raft.rpc import InstallSnapshot
from cluster.replication.checkpoint import SnapshotRows, StagedCheckpoint
from cluster.types import METADATA_GROUP
from node.broker.queues.engine import Engine
from node.broker.queues.machine import QueueMachine
from node.broker.queues.mqtt.state import MqttState
from tests.node.parts import host_of, replica_at
from tests.sim.cluster import SimCluster

SHARD = 1


@pytest.fixture(autouse=True)
def _without_collector() -> Iterator[None]:
    was_enabled = gc.isenabled()
    gc.disable()
    yield
    if was_enabled:
        gc.enable()


def started() -> SimCluster:
    cluster = SimCluster(1, shards=1)
    cluster.world.run(until_ms=cluster.world.now_ms + 1_500)
    return cluster


def large_parts(machine: QueueMachine) -> weakref.WeakSet[object]:
    mqtt = machine.state_of(MqttState)
    return weakref.WeakSet([machine.state_of(Engine), mqtt.sessions, mqtt.retained])


def test_state_that_a_snapshot_replaces_is_freed() -> None:
    machine = QueueMachine(1)
    parts = large_parts(machine)
    machine.adopt(machine.blank())
    assert not list(parts)


def test_deleted_replica_is_freed() -> None:
    cluster = started()
    host = next(host_of(core) for core in cluster.cores.values() if not core.leads(SHARD))
    parts = large_parts(cluster.cores[host.node].shards[SHARD])
    host._delete_replica(host.groups[SHARD])
    cluster.world.run(until_ms=cluster.world.now_ms + 3_000)
    assert not list(parts)


def test_snapshot_that_comes_too_late_is_freed() -> None:
    core = next(core for core in started().cores.values() if not core.leads(METADATA_GROUP))
    group, machine = replica_at(core, METADATA_GROUP), core.metadata.blank()
    meta, context = group.compactor.checkpoint, weakref.ref(machine._context)
    group.stage(
        InstallSnapshot(group.leader, group.node, group.term, meta),
        SnapshotRows(),
        StagedCheckpoint(meta, machine),
    )
    del machine
    assert context() is None
