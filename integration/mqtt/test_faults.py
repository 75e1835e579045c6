"""Under load, one node is killed and another one is cut off. `pytest -s` prints the figures."""

import contextlib
import itertools
import time
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from integration.harness import READY_S_MAX, Node, wait_for
from integration.helpers.cuttable_cluster import CuttableCluster
from integration.mqtt.cluster import CuttableMqttCluster
from integration.mqtt.device import V3, V5, Device
from integration.mqtt.fleet import Roamer
from integration.nothing_lost import connected

SHARDS = 3
MORTALS = 2 * SHARDS
"""Clients with a will at each node that fails: enough for a home in most shards."""
PROGRESS = 30
"""Acknowledgements that each publisher gets between two steps."""


class Scene:
    """At each node and for QoS 1 and 2, a publisher and a subscriber with persistent sessions.

    All messages also go to a queue of AMQP, a shared subscription, and a clean session at a node that never fails.
    """

    def __init__(self, cluster: CuttableCluster, stack: contextlib.ExitStack, burst: int) -> None:
        self.cluster = cluster
        self.stack = stack
        self.wills: list[int] = []
        self.retained: dict[str, bytes] = {}
        with connected(cluster.nodes[0]) as channel:
            for name in ("load.1", "load.2", "wills"):
                channel.queue_declare(name, durable=True)
                channel.queue_bind(name, "amq.topic", f"{name}.#")
        self.publishers: list[Roamer] = []
        self.subscribers: list[Roamer] = []
        for index in range(3):
            nodes = cluster.nodes[index:] + cluster.nodes[:index]
            for qos in (1, 2):
                version = (V3, V5)[(index + qos) % 2]
                self.publishers.append(Roamer(nodes, f"p{index}{qos}", version, qos))
                self.subscribers.append(Roamer(nodes, f"s{index}{qos}", version, qos, f"load/{qos}/#"))
        for qos in (1, 2):
            self.subscribers.append(
                Roamer(cluster.nodes[2:], f"clean{qos}", V5, qos, f"load/{qos}/#", is_persistent=False)
            )
        self.members = [
            Roamer(nodes, f"member{nodes[0].name}{qos}", V5, qos, f"$share/all/load/{qos}/#")
            for nodes in (cluster.nodes, cluster.nodes[1:] + cluster.nodes[:1])
            for qos in (1, 2)
        ]
        self.mourner = Roamer(cluster.nodes, "mourner", V5, 2, "wills/#")
        self.clients = [*self.publishers, *self.subscribers, *self.members, self.mourner]
        for client in self.clients:
            client.start()
            stack.callback(client.stop)
        until(lambda: all(client.is_ready for client in self.clients), "the clients are not ready")
        for publisher in self.publishers:
            publisher.burst = burst

    def fail(self, node: Node, begin: Callable[[Node], None], end: Callable[[Node], None]) -> None:
        other = next(each for each in self.cluster.nodes if each is not node)
        for _ in range(MORTALS):
            number = len(self.wills)
            self.wills.append(number)
            will = ("wills/all", b"%d" % number)
            self.stack.enter_context(
                Device(node, f"mortal{number}", will=will, will_qos=2, is_persistent=number % 2 == 0)
            )
        self.retain(node)
        self.wait_progress()
        begin(node)
        started = time.monotonic()
        self.wait_progress()
        print(
            f"{begin.__name__} {node.name}: all publishers went on within {time.monotonic() - started:.1f} s"
        )
        until(lambda: len(self.mourner.received) == len(self.wills), "wills are missing")
        self.retain(other)
        end(node)
        self.cluster.wait_ready()
        self.wait_progress()

    def retain(self, node: Node) -> None:
        """Replace one retained message, add one, and delete the oldest of the others."""
        step = b"%d" % (int(self.retained.get("state/step", 0)) + 1)
        changes = {"state/step": step, f"state/{step.decode()}": step, f"state/{int(step) - 2}": b""}
        with Device(node) as device:
            for topic, payload in changes.items():
                assert device.publish(topic, payload, retain=True) in ("Success", "No matching subscribers")
        self.retained = {topic: payload for topic, payload in (self.retained | changes).items() if payload}

    def wait_progress(self) -> None:
        goals = {each: each.acknowledged + PROGRESS for each in self.publishers}
        until(lambda: all(each.acknowledged >= goal for each, goal in goals.items()), "a publisher is stuck")

    def check(self) -> None:
        for publisher in self.publishers:
            publisher.burst = 0
        until(
            lambda: all(each.acknowledged == each.sent for each in self.publishers), "a publish has no answer"
        )
        first, second = self.tally(1), self.tally(2)
        wills = [
            Counter(number for _, number in self.mourner.received.elements()),
            Counter(self.drain("wills")),
        ]
        retained = [retained_at(node) for node in self.cluster.nodes]
        print(f"wills: {len(self.wills)} due; {wills[0].total()} came by MQTT, {wills[1].total()} by AMQP")
        print(f"retained: as published at {retained.count(self.retained)} of {len(retained)} nodes")
        assert (first["lost"], second["lost"], second["twice"]) == (0, 0, 0)
        assert wills == [Counter(self.wills)] * 2
        assert retained == [self.retained] * 3
        assert [each.refusals for each in self.clients if each.refusals] == []
        assert all(all(each.sessions_present[1:]) for each in self.clients)

    def tally(self, qos: int) -> Counter[str]:
        sent = [
            (each.topic, number) for each in self.publishers if each.qos == qos for number in range(each.sent)
        ]
        subscribers = [each for each in self.subscribers if each.qos == qos]

        def deliveries() -> list[Counter[tuple[str, int]]]:
            one, other = [each.received.copy() for each in self.members if each.qos == qos]
            return [each.received.copy() for each in subscribers] + [one + other]

        wait_for(lambda: all(len(each) >= len(sent) for each in deliveries()), READY_S_MAX)
        # A queue's messages are compared by their numbers alone.
        pairs = [(Counter(number for _, number in sent), Counter(self.drain(f"load.{qos}")))]
        pairs += [(Counter(sent), each) for each in deliveries()]
        result = Counter(
            lost=sum((wanted - got).total() for wanted, got in pairs),
            twice=sum((got - wanted).total() for wanted, got in pairs),
        )
        moves = sum(len(each.sessions_present) - 1 for each in self.clients if each.qos == qos)
        print(
            f"QoS {qos}: {len(sent)} acknowledged, each for {len(pairs)} receivers; "
            f"{moves} reconnects; lost {result['lost']}, twice {result['twice']}"
        )
        return result

    def drain(self, queue: str) -> list[int]:
        with connected(self.cluster.nodes[0]) as channel:
            count = channel.queue_declare(queue, passive=True).method.message_count
            return [int(body) for body in channel.take(queue, count, READY_S_MAX)]


def until(condition: Callable[[], bool], otherwise: str) -> None:
    assert wait_for(condition, READY_S_MAX), otherwise


def retained_at(node: Node) -> dict[str, bytes]:
    """All under state/: retained messages come in the order of the subscriptions, so one after them ends the list."""
    found = {}
    with Device(node) as device:
        device.publish("end", b"end", retain=True)
        device.subscribe("state/#")
        device.subscribe("end")
        while (message := device.message()).topic != "end":
            found[message.topic] = message.payload
    return found


@contextlib.contextmanager
def checked_scene(directory: Path, *, burst: int) -> Iterator[Scene]:
    with (
        CuttableMqttCluster(directory, settings={"shards": SHARDS}) as cluster,
        contextlib.ExitStack() as stack,
    ):
        scene = Scene(cluster, stack, burst)
        yield scene
        scene.check()
        assert not any("Traceback" in node.log() for node in cluster.nodes)


@pytest.mark.slow
def test_node_is_killed(tmp_path: Path) -> None:
    with checked_scene(tmp_path, burst=1) as scene:
        scene.fail(scene.cluster.nodes[0], Node.kill, Node.start)


@pytest.mark.long
def test_nodes_are_killed_and_cut_off_in_turns(tmp_path: Path) -> None:
    with checked_scene(tmp_path, burst=2) as scene:
        cluster = scene.cluster
        for killed, cut_off in itertools.permutations(cluster.nodes[:2]):
            scene.fail(killed, Node.kill, Node.start)
            scene.fail(cut_off, cluster.cut_off, cluster.reconnect)
