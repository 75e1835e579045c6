"""MQTT clients of a simulated cluster. Each call lets the cluster come to rest."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from cluster.types import METADATA_GROUP
from node.protocols.mqtt.options import MqttOptions
from tests.amqp_client import ClientEvent
from tests.node.parts import context_of
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.client import Packet
from tests.sim.cluster import SimClient, SimCluster, SimMqttClient
from tests.sim.limits import Limits

REST_MS = 120
GRACE_MS = 1_000
TAKEOVER_MS = 360
KEPT = {"session_expiry": 600}


class Device:
    def __init__(self, fleet: Fleet, node: int, version: int) -> None:
        self._fleet = fleet
        self.version = version
        self.socket = SimMqttClient(fleet.cluster, node, version=version)
        self.connack: Packet | None = None

    def send(self, *packets: bytes) -> list[Packet]:
        """Returns all that has come since the last call."""
        self.socket.send(*packets)
        self._fleet.wait()
        return self.socket.take()

    def take(self) -> list[Packet]:
        return self.socket.take()

    def messages(self) -> list[tuple[str, bytes]]:
        return [(each.topic, each.payload) for each in self.take() if each.kind == "PUBLISH"]

    def subscribe(self, *filters: tuple[str, int], **properties: Any) -> list[int]:
        """Returns the reason codes. What comes behind the SUBACK stays for `take`."""
        suback, *rest = self.send(wire.subscribe(1, *filters, version=self.version, properties=properties))
        assert suback.kind == "SUBACK", suback
        self.socket.packets += rest
        return suback.reasons

    def publish(self, topic: str, payload: bytes = b"x", **options: Any) -> list[Packet]:
        return self.send(wire.publish(topic, payload, version=self.version, **options))

    def drop(self) -> None:
        self.socket.drop()
        self._fleet.wait()


class Fleet:
    def __init__(
        self,
        nodes: int = 3,
        *,
        shards: int = 3,
        upgraded_from: int = 0,
        walls_ms: Mapping[int, int] | None = None,
        **options: Any,
    ) -> None:
        """`upgraded_from`: the version of each node until its first restart."""
        limits = Limits(silent_ms_max=GRACE_MS, mqtt=MqttOptions(**options))
        self.cluster = SimCluster(
            1,
            nodes,
            shards,
            limits=limits,
            walls_ms=walls_ms,
            is_upgraded=upgraded_from > 0,
            old_version=upgraded_from,
        )
        self.cores, self.world = self.cluster.cores, self.cluster.world
        self._count = 0
        self.wait(1_500)

    def wait(self, ms: int = REST_MS) -> None:
        self.world.run(until_ms=self.world.now_ms + ms)

    def connect(
        self, client_id: str | None = None, node: int = 1, version: int = 5, **options: Any
    ) -> Device:
        """What comes behind the CONNACK stays for `take`."""
        self._count += 1
        device = Device(self, node, version)
        name = f"c{self._count}" if client_id is None else client_id
        packets = device.send(wire.connect(name, version=version, **options))
        for _ in range(TAKEOVER_MS // REST_MS):
            if not packets and device.socket.is_open:
                packets = device.send()
        device.connack = packets[0] if packets else None
        device.socket.packets += packets[1:]
        return device

    def persistent(self, client_id: str, node: int = 1, **options: Any) -> Device:
        properties = KEPT | options.pop("properties", {})
        return self.connect(client_id, node, clean=False, properties=properties, **options)

    def subscriber(self, topic_filter: str, qos: int = 0, node: int = 1) -> Device:
        device = self.connect(node=node)
        assert device.subscribe((topic_filter, qos)) == [qos]
        return device

    def amqp(self, node: int = 1) -> SimClient:
        """With confirms on its channel 1."""
        client = SimClient(self.cluster, node)
        self.wait()
        client.amqp.open_channel(1)
        self.finish(client)
        client.amqp.confirm_select(1)
        self.finish(client)
        return client

    def finish(self, client: SimClient) -> list[ClientEvent]:
        """Send what an AMQP client has to say. Returns all that has come since the last call."""
        client.flush()
        self.wait()
        events, client.events = client.events, []
        return events

    def change(self, *commands: tuple[bytes, ...]) -> None:
        for command in commands:
            self.cores[1].submit(METADATA_GROUP, command)
        self.world.wake(self.world.nodes[1])
        self.wait(400)

    def set_budget(self, size_bytes: int) -> None:
        """That of the backlogs of clean sessions, on the first node."""
        context = context_of(self.cores[1])
        context.options = replace(context.options, budget_bytes_max=size_bytes)

    def withhold_metadata(self, node: int, ms: int) -> None:
        """A node gets all but the entries of the metadata."""
        world = self.world
        ends_ms = world.now_ms + ms

        def drop(sim, envelope):
            if sim.id == node and world.now_ms < ends_ms:
                envelope.messages = [
                    (gid, message)
                    for gid, message in envelope.messages
                    if gid != METADATA_GROUP or not getattr(message, "entries", ())
                ]

        world.on_receive.append(drop)

    def kill(self, node: int) -> None:
        self.cluster.crash(node)
        self.wait(3 * GRACE_MS)

    def upgrade(self, node: int) -> None:
        self.kill(node)
        self.world.start(node)
        self.wait(3 * GRACE_MS)

    def queue_names(self) -> list[str]:
        return [record.name for record in self.cores[1].metadata.topology.queues()]


def kinds(packets: list[Packet]) -> list[tuple[str, int]]:
    """With the reason code of each."""
    return [(each.kind, each.reason) for each in packets]
