"""A fault strikes at each step of the move of a busy queue with a backlog.

Nothing is lost, the order is kept, and each redelivery is marked. The queue serves during the fault, and then arrives.
"""

from collections.abc import Callable
from functools import partial
from itertools import product

import pytest

from cluster.types import METADATA_GROUP
from node.broker.metadata.records import MoveReason
from node.control.queue_moves import copy_sender, transfers
from node.protocols.amqp091.wire import methods
from tests.amqp_client import ClientEvent, Confirmed, Received, Replied
from tests.node.parts import known_leader
from tests.sim.checks.queues import audit
from tests.sim.faults.scripted import GIB, cut, set_free
from tests.sim.scenarios.move_steps import STEPS, keepers, steps_of
from tests.sim.scenarios.moving import is_at_rest, with_queue
from tests.sim.steps import client_of, record_of, step, until, wait
from tests.sweeps import sweep

BACKLOG = 60
PERIOD_MS = 100
PREFETCH = 5
FAULT_MS = 1_500


@pytest.fixture(autouse=True)
def _scaled(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(copy_sender, "COMMAND_BYTES_MAX", 200)
    monkeypatch.setattr(copy_sender, "WINDOW_BYTES", 400)
    monkeypatch.setattr(transfers, "RETRY_MS_MIN", 500)


class Scene:
    """A consumer that keeps its window full acks one message for each new one. Another, on the victim, acks none."""

    def __init__(self, role: str) -> None:
        cluster = self.cluster = with_queue()[0]
        self.uid, self.source = record_of(cluster).uid, record_of(cluster).group
        self.target = self.source % 2 + 1
        groups = {"source": self.source, "target": self.target, "metadata": METADATA_GROUP}
        self.leaders = {name: known_leader(cluster.cores[1], gid) for name, gid in groups.items()}
        self.victim = self.leaders[role]
        others = [node for node in cluster.running() if node != self.victim]
        node = min(others, key=lambda each: each in (self.leaders["source"], self.leaders["target"]))
        self.publisher, self.consumer, self.hoarder = (
            client_of(cluster, each) for each in (node, node, self.victim)
        )
        self.sent, self.is_busy = 0, True
        self.confirmed: list[int] = []
        self.received: list[tuple[int, bool]] = []
        self.held: list[int] = []
        self.surprises: list[ClientEvent] = []
        self.publisher.on_event = self.consumer.on_event = self._on_event
        while self.sent < BACKLOG:
            self._publish()
            wait(cluster, 1)
        for client in (self.hoarder, self.consumer):
            client.amqp.qos(1, PREFETCH)
            client.amqp.consume(1, "q", "c")
            step(cluster, client, 50)

    def move_until(self, name: str) -> None:
        """The clients act at each step on the way."""
        cluster, steps = self.cluster, steps_of(self.cluster)
        cluster.cores[1].loops.moves.coordinator.begin(
            self.uid, source=self.source, target=self.target, reason=MoveReason.OPERATOR
        )
        cluster.world.wake(cluster.world.nodes[1])
        ahead = list(STEPS)

        def is_reached() -> bool:
            for each in [each for each in ahead if any(map(steps[each], cluster.cores.values()))]:
                ahead.remove(each)
                self._act()
            return name not in ahead

        until(cluster, is_reached)

    def keep_busy(self) -> None:
        if self.is_busy:
            self._act()
            self.cluster.world.after(PERIOD_MS, self.keep_busy)

    def _act(self) -> None:
        self._publish()
        if self.held:
            self.consumer.amqp.ack(1, self.held.pop(0))
            self.consumer.flush()

    def _publish(self) -> None:
        self.sent += 1
        self.publisher.amqp.publish(1, "", "q", b"%d" % self.sent)
        self.publisher.flush()

    def _on_event(self, event: ClientEvent) -> None:
        match event:
            case Confirmed(ok=True):
                self.confirmed += event.seqs
            case Received():
                self.received.append((int(event.body), event.method.redelivered))
                self.held.append(event.method.delivery_tag)
            case Replied(method=methods.BasicQosOk() | methods.BasicConsumeOk()):
                pass
            case _:
                self.surprises.append(event)

    def check(self) -> None:
        cluster, self.is_busy = self.cluster, False
        until(cluster, lambda: is_at_rest(cluster) and keepers(cluster, self.uid) == {self.target}, 60_000)
        self.hoarder.drop()

        def is_drained() -> bool:
            if self.held:
                self.consumer.amqp.ack(1, self.held[-1], multiple=True)
                self.consumer.flush()
                self.held.clear()
            return len(self.confirmed) == self.sent and all(
                core.shards[self.target].is_drained(self.uid) for core in cluster.cores.values()
            )

        until(cluster, lambda: self.surprises or is_drained())
        numbers = list(range(1, self.sent + 1))
        assert not self.surprises
        assert [number for number, is_marked in self.received if is_marked] == numbers[:PREFETCH]
        assert [number for number, is_marked in self.received if not is_marked] == numbers[PREFETCH:]
        for core in cluster.cores.values():
            for machine in core.shards.values():
                audit(f"n{core.node_id}", machine)


Repair = Callable[[], None]


def kill(scene: Scene) -> Repair:
    scene.cluster.crash(scene.victim)
    return partial(scene.cluster.world.start, scene.victim)


def partition(scene: Scene) -> Repair:
    scene.cluster.world.isolate(scene.victim)
    return scene.cluster.world.heal


def cut_between_leaders(scene: Scene) -> Repair:
    assert scene.leaders["source"] != scene.leaders["target"]
    cut(scene.cluster, (scene.leaders["source"], scene.leaders["target"]))
    return scene.cluster.world.heal


def stall(scene: Scene) -> Repair:
    scene.cluster.world.stall_disk(scene.victim)
    return partial(scene.cluster.world.stall_disk, scene.victim, is_stalled=False)


def fill(scene: Scene) -> Repair:
    """All disks of the target."""

    def set_all(free_bytes: int) -> None:
        for node, sim in scene.cluster.world.nodes.items():
            set_free(scene.cluster, node, free_bytes)
            sim.disk.is_full = not free_bytes
            scene.cluster.world.wake(sim)

    set_all(0)
    return partial(set_all, 100 * GIB)


FAULTS = [
    *product((kill, partition, stall), ("source", "target", "metadata")),
    (cut_between_leaders, "source"),
    (fill, "target"),
]
CASES = [
    (after, *fault)
    for (row, after), (column, fault) in product(enumerate(STEPS), enumerate(FAULTS))
    if (row + column) % 2
]
"""Each fault strikes at every second step, and each step gets half of the faults."""
SAMPLE = [
    ("messages", kill, "source"),
    ("seal", stall, "source"),
    ("seal", fill, "target"),
    ("last round", partition, "source"),
    ("switch", kill, "target"),
]


@pytest.mark.parametrize(("after", "fault", "role"), sweep(CASES, sample=SAMPLE))
def test_queue_serves_during_a_fault_and_arrives_whole(
    after: str, fault: Callable[[Scene], Repair], role: str
) -> None:
    scene = Scene(role)
    scene.move_until(after)
    repair = fault(scene)
    scene.keep_busy()
    wait(scene.cluster, FAULT_MS)
    sent, received = scene.sent, len(scene.received)
    until(
        scene.cluster,
        lambda: len(scene.received) > received and (fault is fill or len(scene.confirmed) > sent),
    )
    repair()
    scene.check()


@pytest.mark.parametrize("after", sweep(STEPS, sample=["seal"]))
def test_deleted_queue_leaves_nothing_in_either_shard(after: str) -> None:
    scene = Scene("source")
    cluster, client = scene.cluster, client_of(scene.cluster, 1)
    scene.move_until(after)
    client.amqp.send(1, methods.QueueDelete(queue="q"))
    step(cluster, client, 100)
    until(cluster, lambda: scene.surprises and is_at_rest(cluster) and not keepers(cluster, scene.uid))
    assert [type(each.method) for each in (client.events[-1], *scene.surprises)] == [
        methods.QueueDeleteOk,
        methods.BasicCancel,
    ]
    for machine in cluster.cores[1].shards.values():
        audit("n1", machine)
