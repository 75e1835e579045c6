"""The MQTT state of a shard passes the relay and snapshots. The commands are submitted without a client."""

from typing import Any

from node.broker.effects import Reply, TakenOver
from node.broker.queues.commands import Parts
from node.broker.queues.mqtt import commands as mqtt
from node.broker.queues.mqtt import pages
from node.limits import MESSAGE_SIZE_BYTES_MAX_DEFAULT
from tests.relay.samples import record
from tests.sim.cluster import divert_effects
from tests.sim.scenarios.gateway import Scene, until


class Asker:
    """Takes the effects of the scene's shard at one node."""

    def __init__(self, scene: Scene, node: int) -> None:
        self.scene, self.core = scene, scene.cluster.cores[node]
        self.vhost = self.core.metadata.vhosts.uid_of("/")
        self.effects: list[Any] = []
        divert_effects(self.core, scene.gid, self.effects)

    def ask(self, command: Parts) -> Any:
        self.effects.clear()
        self.core.submit(self.scene.gid, command)
        until(self.scene.cluster, lambda: any(isinstance(effect, Reply) for effect in self.effects))
        return self.effects[-1].value

    def open(self, connection: int) -> Any:
        options = {"expiry_s": 60, "will_delay_s": 0}
        return self.ask(
            mqtt.open_session(1, connection, self.vhost, "c", "ann", clean_start=False, will=b"", **options)
        )


def test_idle_owner_learns_of_a_takeover_before_any_heartbeat() -> None:
    scene = Scene()
    world, leader = scene.cluster.world, Asker(scene, scene.leader)
    follower = next(node for node in scene.cluster.replicas(scene.gid) if node != scene.leader)
    for owner in (Asker(scene, scene.node), Asker(scene, follower)):
        owner.open(7)
        world.run(until_ms=world.now_ms + 3000)
        assert leader.open(8).is_present
        world.run(until_ms=world.now_ms + 20)
        assert owner.effects[-1] == TakenOver(7)


def test_largest_retained_message_passes_the_relay_and_a_snapshot() -> None:
    scene, large = Scene(), record(MESSAGE_SIZE_BYTES_MAX_DEFAULT)
    gateway = Asker(scene, scene.node)
    session = gateway.open(7).session
    gateway.ask(
        mqtt.store_retained(1, gateway.vhost, [mqtt.Retained("a", large)], count_max=1, bytes_max=1 << 30)
    )
    read = mqtt.read_retained(1, gateway.vhost, ["#"], (0, ""))
    assert pages.decode_retained_page(gateway.ask(read)) == ([(0, 1, large)], None)
    scene.compact()
    scene.set_replicas(4)
    until(scene.cluster, scene.has_replaced_gateway)
    assert scene.cluster.replicas(scene.gid)[scene.node].installs == 1
    assert pages.decode_retained_page(gateway.ask(read)) == ([(0, 1, large)], None)
    assert gateway.ask(mqtt.receive_qos2(1, 7, session, 1, [1])) is None
