"""A node catches up by a snapshot of the metadata, with and without the memory for two copies of that."""

import gc
from typing import Any

import pytest

from cluster.replication import checkpoint
from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.metadata.graph import Binding
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.vhost import Vhost
from tests.node.parts import replica_at
from tests.sim.cluster import SimCluster
from tests.sim.steps import client_of, declare, publish, started, step, until, wait

LATE = 3
KEYS = [f"lagging.{number}" for number in range(20)]
ROOMY, FULL = (1 << 30, 1 << 20), (8 << 20, 1 << 20)


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> SimCluster:
    """The late node has routed by all keys, and is cut off. The others no longer have the entry of one more binding."""
    monkeypatch.setattr(checkpoint, "SMALL_STATE_BYTES_MAX", 0)
    cluster = started(shards=1)
    client = client_of(cluster, LATE)
    declare(cluster, client, "q", durable=True)
    for key in KEYS:
        client.amqp.bind(1, "q", "amq.topic", key)
        client.amqp.publish(1, "amq.topic", key, b"x")
    step(cluster, client)
    cluster.world.isolate(LATE)
    wait(cluster, 3_000)
    for key in ("new", "newer"):
        cluster.cores[1].submit(
            METADATA_GROUP, changes.bind_queue(0, "/", "q", "amq.topic", key, {}, session=0)
        )
        for _ in range(2):
            for node in (1, 2):
                replica_at(cluster.cores[node], METADATA_GROUP).compactor.request()
                cluster.world.wake(cluster.world.nodes[node])
            wait(cluster, 300)
    return cluster


def catch_up(cluster: SimCluster) -> None:
    cluster.world.reconnect(LATE)
    until(cluster, lambda: replica_at(cluster.cores[LATE], METADATA_GROUP).installs)


def binding_count() -> int:
    return sum(type(each) is Binding and each.routing_key in KEYS for each in gc.get_objects())


@pytest.mark.parametrize(("room", "extra_copies"), [(ROOMY, 1), (FULL, 0)])
def test_node_holds_its_metadata_twice_only_if_it_has_room(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch, room: tuple[int, int], extra_copies: int
) -> None:
    counts, bind = [], Vhost.bind

    def counted(host: Vhost, *fields: Any) -> bool:
        if "new" in fields:
            counts.append(binding_count())
        return bind(host, *fields)

    monkeypatch.setattr(Vhost, "bind", counted)
    cluster.cores[LATE].memory_reports.report(*room)
    gc.collect()
    before = binding_count()
    catch_up(cluster)
    assert counts == [before + extra_copies * len(KEYS)]


def test_load_beside_the_old_copy_is_given_up_when_the_room_ends(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    late, restore, finished = cluster.cores[LATE], MetadataMachine.restore_in_steps, []

    def filling(machine: MetadataMachine, rows: Any) -> Any:
        if rows and machine is not late.metadata:
            late.memory_reports.report(*FULL)
        for _ in restore(machine, rows):
            late.host.open.budget._until_ns = 0  # the step has used up its turn
            yield
        if rows:
            finished.append(machine)

    monkeypatch.setattr(MetadataMachine, "restore_in_steps", filling)
    late.memory_reports.report(*ROOMY)
    catch_up(cluster)
    assert finished == [late.metadata]


def test_no_turn_of_a_full_node_sees_less_than_the_old_metadata(cluster: SimCluster) -> None:
    late, counts = cluster.cores[LATE], set()
    cluster.world.on_turn.append(
        lambda *_: counts.add(len(late.metadata._context.vhosts["/"].exchanges["amq.topic"].outgoing))
    )
    late.memory_reports.report(*FULL)
    catch_up(cluster)
    late.memory_reports.report(*ROOMY)
    wait(cluster, 3_000)
    assert counts == {len(KEYS), len(KEYS) + 2}
    assert publish(cluster, client_of(cluster, LATE), "q") == [True]
