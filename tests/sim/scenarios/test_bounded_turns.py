"""Work for many queues is spread over turns, and others are served meanwhile. Here, a turn has one step."""

import itertools
from collections.abc import Callable
from typing import Any

import pytest

from cluster.membership import leader_balancer
from cluster.replication import origin, transient_group
from cluster.replication.steps import TURN_NS, Steps
from cluster.types import METADATA_GROUP, transient_group_of
from node.broker.queues.checkpoint.machine_rows import STEP_QUEUES_MAX
from node.broker.queues.engine import Engine
from node.session.publishing import shared_runs
from tests.amqp_client import Confirmed, Received
from tests.node.parts import host_of, replica_at
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.limits import Limits
from tests.sim.steps import step

QUEUES = 33
SHARD = 1


class Scene:
    """One shard with a fanout to `QUEUES` queues. `client` is on node 1."""

    def __init__(self, nodes: int = 1, arguments: dict | None = None, **flags: bool) -> None:
        self.cluster = SimCluster(1, nodes, shards=1, limits=Limits(pause_chances=(1,), silent_ms_max=1_000))
        self.world = self.cluster.world
        self.run(2_000)
        (self.client,) = self.connect(1)
        for number in range(QUEUES):
            self.client.amqp.declare(1, f"q{number}", arguments, durable=not flags, **flags)
            self.client.amqp.bind(1, f"q{number}", "amq.fanout", "")
        self.client.amqp.declare(1, "other", durable=True)
        step(self.cluster, self.client, 2_500)
        self.publish(self.client)
        self.run(500)

    def run(self, ms: int) -> None:
        self.world.run(until_ms=self.world.now_ms + ms)

    def connect(self, count: int) -> list[SimClient]:
        clients = [SimClient(self.cluster, 1) for _ in range(count)]
        self.run(300)
        for client in clients:
            client.amqp.open_channel(1)
            client.amqp.confirm_select(1)
            client.flush()
        self.run(300)
        return clients

    def publish(self, client: SimClient, queue: str = "", body: bytes = b"m") -> None:
        client.amqp.publish(1, "" if queue else "amq.fanout", queue, body)
        client.flush()

    def consume_all(self) -> None:
        for number in range(QUEUES):
            self.client.amqp.consume(1, f"q{number}", f"c{number}")
        step(self.cluster, self.client, 1_000)

    def changes(self, node: int, read: Callable[[Engine], int], group: int = SHARD) -> list[int]:
        """By how much a number changes in each turn of a node, from now on."""
        found, last = [], [read(self.cluster.cores[node].queues[group]._engine)]

        def note(*_: object) -> None:
            last.append(read(self.cluster.cores[node].queues[group]._engine))
            found.append(abs(last[1] - last.pop(0)))

        self.world.on_flush.append(note)
        return found


def ready_count(engine: Engine) -> int:
    return sum([queue.ready_count for queue in engine.queues.values()])


def is_confirmed(client: SimClient) -> bool:
    return any(isinstance(event, Confirmed) and event.ok for event in client.events)


@pytest.mark.parametrize("flags", [{}, {"exclusive": True}])
def test_burst_is_applied_in_many_turns(flags: dict[str, bool], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.broker.queues.fanout.enqueue.SPREAD_STEP_QUEUES_MAX", 6)
    scene = Scene(**flags)
    clients = scene.connect(5)
    changes = scene.changes(1, ready_count, scene.cluster.cores[1].metadata.topology.queue("/", "q0").group)
    for client in clients:
        scene.publish(client)
    scene.run(500)
    assert all(map(is_confirmed, clients))
    assert sum(changes) == 5 * QUEUES
    assert max(changes) <= QUEUES


def test_mass_expiry_pauses_between_queues() -> None:
    scene = Scene(arguments={"x-message-ttl": 1_000})
    changes = scene.changes(1, ready_count)
    scene.run(2_000)
    assert (sum(changes), max(changes)) == (QUEUES, 1)


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_rewrite_takes_many_turns_and_has_the_newest_state(is_interrupted: bool) -> None:
    scene = Scene()
    compactor, turns = replica_at(scene.cluster.cores[1], SHARD).compactor, []

    def note(*_: object) -> None:
        turns.append(compactor.is_rewrite_due and compactor.is_saving)
        if is_interrupted and turns[-1] and sum(turns) == QUEUES - 1:
            compactor.pin_checkpoint("backup")
            scene.world.after(1, lambda: scene.publish(scene.client))
            scene.world.after(200, lambda: compactor.unpin_checkpoint("backup"))

    scene.world.on_flush.append(note)
    compactor.note_damage()
    scene.run(2_000)
    assert sum(turns) > QUEUES and not compactor.is_damaged
    scene.cluster.crash(1)
    scene.world.start(1)
    scene.run(2_000)
    assert ready_count(scene.cluster.cores[1].queues[SHARD]._engine) == QUEUES * (1 + is_interrupted)


def test_end_of_a_node_pauses_between_queues() -> None:
    scene = Scene(3)
    scene.consume_all()
    changes = scene.changes(2, ready_count)
    scene.cluster.crash(1)
    scene.run(2_000)
    assert (sum(changes), max(changes)) == (QUEUES, 1)


def test_checkpoint_pauses_and_is_whole() -> None:
    scene = Scene()
    changes = scene.changes(1, lambda engine: len(engine.dirty.touched))
    replica_at(scene.cluster.cores[1], SHARD).compactor.request()
    scene.run(500)
    assert max(changes) <= STEP_QUEUES_MAX < QUEUES <= sum(changes)
    scene.cluster.crash(1)
    scene.world.start(1)
    assert ready_count(scene.cluster.cores[1].shards[SHARD]._engine) == QUEUES


def test_snapshot_loads_in_many_turns_and_shows_at_once() -> None:
    scene = Scene(3)
    scene.cluster.crash(3)
    for _ in range(3):
        scene.publish(scene.client)
        scene.run(1_500)
        for node in (1, 2):
            replica_at(scene.cluster.cores[node], SHARD).compactor.request()
    scene.run(500)
    scene.world.start(3)
    host, loading = host_of(scene.cluster.cores[3]), []
    changes = scene.changes(3, ready_count)
    scene.world.on_flush.append(lambda sim, _: loading.append(sim.id == 3 and bool(host.receivers._loads)))
    scene.run(2_000)
    assert host.groups[SHARD].installs == 1
    assert sum(loading) > QUEUES
    assert max(changes) >= 3 * QUEUES
    assert ready_count(scene.cluster.cores[3].shards[SHARD]._engine) == 4 * QUEUES


def test_narrow_publish_overtakes_wide_ones_unless_they_share_a_queue(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(origin, "COST_IN_FLIGHT_MAX", QUEUES)
    monkeypatch.setattr(shared_runs, "JOINED_BYTES_MAX", 0)  # or the crowd would need only two commands
    scene = Scene()
    bystander, *crowd = scene.connect(25)
    scene.publish(scene.client, "other")
    scene.publish(scene.client, "q0", b"first")
    scene.run(300)
    for client in crowd:
        scene.publish(client)
    scene.publish(crowd[-1], "q0", b"last")
    scene.publish(bystander, "other")
    while not is_confirmed(bystander):
        scene.world.run(steps=1)
    assert sum(map(is_confirmed, crowd)) <= len(crowd) // 2
    scene.client.amqp.consume(1, "q0")
    step(scene.cluster, scene.client)
    bodies = [event.body for event in scene.client.events if isinstance(event, Received)]
    assert bodies == [b"m", b"first", *[b"m"] * len(crowd), b"last"]


def test_exclusive_queues_drop_their_notes_in_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    scene = Scene(exclusive=True)
    changes = scene.changes(1, lambda engine: len(engine.dirty.touched), transient_group_of(1))
    monkeypatch.setattr(transient_group, "DIRTY_ENTRIES_MAX", 1)
    scene.publish(scene.client)
    scene.run(300)
    assert max(changes) < QUEUES == sum(changes)


def test_node_that_still_replays_gets_no_leadership_back(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(leader_balancer, "PEER_STABLE_MS", 100)
    cluster = SimCluster(1, shards=1)
    world, preferred = cluster.world, cluster.roster.placements[SHARD].leader
    world.run(until_ms=world.now_ms + 1_500)
    cluster.crash(preferred)
    world.run(until_ms=world.now_ms + 1_500)
    world.start(preferred)
    group, ends_ms = replica_at(cluster.cores[preferred], SHARD), world.now_ms + 1_500
    apply = group.machine.apply_in_steps

    def slowly(*arguments: Any) -> Steps[list[Any]]:
        while world.now_ms < ends_ms:
            yield
        return (yield from apply(*arguments))

    monkeypatch.setattr(group.machine, "apply_in_steps", slowly)
    monkeypatch.setattr(group.budget, "_clock_ns", itertools.count(step=TURN_NS).__next__)
    world.nodes[preferred].turn_ms = lambda: 10
    world.run(until_ms=ends_ms - 1)
    assert group.is_mid_apply
    assert not group.raft.is_leader
    world.run(until_ms=ends_ms + 2_000)
    assert group.leads


def test_half_applied_change_of_the_metadata_is_not_settled() -> None:
    cluster = SimCluster(1, nodes=1, shards=1)
    cluster.world.run(until_ms=cluster.world.now_ms + 1_500)
    host = host_of(cluster.cores[1])
    assert host.invalidations.is_settled(applied := host.groups[METADATA_GROUP].applied)
    assert not host.invalidations.is_settled(applied + 1)
