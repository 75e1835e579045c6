"""A bridge carries QoS 1 and 2 both ways while brokers are killed. With `-s`, each fault prints its counts."""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

from integration.harness import ANSWER_S_MAX, HOST, Node, wait_for
from integration.links.proxy import Proxy
from integration.mqtt.cluster import MqttCluster, port
from integration.mqtt.device import V5
from integration.mqtt.fleet import Roamer
from integration.mqtt.mosquitto import Mosquitto
from tests.links.mqtt.sites import topic

pytestmark = pytest.mark.long

ROUNDS = 2
BETWEEN_FAULTS = 500
"""Messages."""


class Load:
    """Each side has a publisher for each QoS, and a subscriber to those of the other side."""

    def __init__(self, cluster: MqttCluster, remote: Sequence[Node | int]) -> None:
        self._cluster = cluster
        sides = (("out", cluster.nodes, remote), ("in", remote, cluster.nodes))
        self.publishers = [
            Roamer(nodes, f"{way}/{qos}", V5, qos) for way, nodes, _ in sides for qos in (1, 2)
        ]
        self.subscribers = [Roamer(nodes, way, V5, 2, f"load/+/{way}/#") for way, _, nodes in sides]

    def row(self) -> dict:
        return self._cluster.nodes[0].api("GET", "links")[0]

    def kill_owner(self) -> None:
        owner = self._cluster[wait_for(lambda: self.row()["node"], ANSWER_S_MAX)]
        owner.kill()
        self.flow()
        self._cluster.restart(owner)

    def flow(self) -> None:
        goal = self._arrived() + BETWEEN_FAULTS
        assert wait_for(lambda: self._arrived() >= goal, ANSWER_S_MAX), self.row()

    def through(self, title: str, fault: Callable[[], None]) -> Counter[int]:
        """Nothing may be lost. Returns the repetitions by QoS."""
        first = {each.topic: each.sent for each in self.publishers}
        for each in self.publishers:
            each.burst = 5
        for _ in range(ROUNDS):
            self.flow()
            fault()
        self.flow()
        for each in self.publishers:
            each.burst = 0
        wait_for(lambda: self._arrived() == sum(each.sent for each in self.publishers), ANSWER_S_MAX, 0.5)
        lost, repeated, sent = Counter[str](), Counter[int](), 0
        for each in self.publishers:
            for number in range(first[each.topic], each.sent):
                count = sum(subscriber.received[each.topic, number] for subscriber in self.subscribers)
                lost[each.name] += not count
                repeated[each.qos] += max(count - 1, 0)
                sent += 1
        print(f"{title}, {ROUNDS} times: {sent} sent, {lost.total()} lost, repeated by QoS {dict(repeated)}")
        assert not lost.total(), (lost, self.row())
        return repeated

    def _arrived(self) -> int:
        return sum(len(each.received) for each in self.subscribers)


@contextmanager
def loaded(cluster: MqttCluster, remote: Sequence[Node | int], value: dict) -> Iterator[Load]:
    load = Load(cluster, remote)
    cluster.nodes[0].api("PUT", "parameters/mqtt-bridge/%2F/b", {"value": {"topics": [topic()], **value}})
    assert wait_for(lambda: load.row()["state"] == "running", ANSWER_S_MAX), load.row()
    clients = load.publishers + load.subscribers
    for each in clients:
        each.start()
    try:
        assert wait_for(lambda: all(each.is_ready for each in clients), ANSWER_S_MAX)
        yield load
    finally:
        for each in clients:
            each.stop()


def test_between_two_warrens_over_tls(tmp_path: Path) -> None:
    with MqttCluster(tmp_path / "far", nodes=1) as far, MqttCluster(tmp_path / "near") as near:
        (remote,) = far.nodes

        def kill_remote() -> None:
            remote.kill()
            far.restart(remote)

        uri = f"mqtts://guest:guest@{HOST}:{port(remote, 'mqtts')}?cacertfile={far.ca.file}"
        with loaded(near, far.nodes, {"uri": uri}) as load:
            assert not load.through("the remote Warren is killed", kill_remote)[2]
            assert not load.through("the owner is killed", load.kill_owner)[2]


@pytest.mark.parametrize("version", ["5", "3.1.1"])
def test_with_mosquitto(tmp_path: Path, version: str) -> None:
    """Mosquitto acknowledges before it saves. So it is restarted, and not killed."""
    with (
        Mosquitto(tmp_path, "persistence true", "max_queued_messages 1000000", "log_type error") as remote,
        Proxy([remote.port]) as proxy,
        MqttCluster(tmp_path / "near") as near,
        loaded(
            near, [remote.port], {"uri": f"mqtt://{HOST}:{proxy.ports[0]}", "protocol-version": version}
        ) as load,
    ):

        def restart_remote() -> None:
            remote.stop()
            remote.start()

        def restart_bridge() -> None:
            near.nodes[0].api("POST", "links/%2F/mqtt-bridge/b/restart")

        assert not load.through("the bridge is restarted", restart_bridge).total()
        assert not load.through("the connection is cut", proxy.cut)[2]
        assert not load.through("the owner is killed", load.kill_owner)[2]
        load.through("Mosquitto is restarted", restart_remote)
