"""Careless clients send valid packets in a random order, and vanish at any step. Then nothing may be left of them."""

import random

import pytest

from node.broker.queues.mqtt.state import MqttState
from node.protocols.mqtt.session.service import MqttService
from tests.node.parts import context_of
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.client import Packet, Will
from tests.protocols.mqtt.session.fleet import Fleet
from tests.sim.cluster import SimMqttClient
from tests.sweeps import sweep

CLIENT_IDS = ("a", "b", "c", "d")
TOPICS = ("x", "x/y", "z/y")
FILTERS = (*TOPICS, "#", "+/y", "$share/g/x/#", "$share/h/+/y")
ANSWERS = {"PUBREC": "PUBREL", "PUBREL": "PUBCOMP"}
EXPIRY_S = 2
TAKEN_OVER = 0x8E


class Careless:
    def __init__(self, fleet: Fleet, rng: random.Random) -> None:
        self.rng, self.version = rng, rng.choice((4, 5, 5))
        self.diligence = rng.choice((0, 0.7, 1, 1))
        self.reasons: list[int] = []
        node = rng.choice(list(fleet.cores))
        self.socket = SimMqttClient(fleet.cluster, node, self.answer, version=self.version)
        properties = {"session_expiry": rng.choice((0, EXPIRY_S)), "receive_maximum": rng.choice((1, 3, 100))}
        will = Will(rng.choice(TOPICS), b"w", qos=rng.randrange(3), retain=rng.random() < 0.3)
        options = {"clean": rng.random() < 0.3, "will": rng.choice((will, None)), "properties": properties}
        self.socket.send(wire.connect(rng.choice(CLIENT_IDS), version=self.version, **options))

    def answer(self, packet: Packet) -> None:
        if packet.kind in ("CONNACK", "DISCONNECT"):
            self.reasons.append(packet.reason)
        kind = (None, "PUBACK", "PUBREC")[packet.qos] or ANSWERS.get(packet.kind)
        if kind and self.rng.random() < self.diligence:
            self.socket.send(wire.ack(kind, packet.packet_id))

    def packet(self) -> bytes:
        rng, version = self.rng, self.version
        packet_id, filters = rng.randint(1, 5), rng.sample(FILTERS, rng.randint(1, 3))
        match rng.randrange(8):
            case 0 | 1:
                return wire.subscribe(9, *[(each, rng.randrange(3)) for each in filters], version=version)
            case 2:
                return wire.unsubscribe(9, *filters, version=version)
            case 3:
                return wire.ack("PUBREL", packet_id)
        options = {"qos": rng.randrange(3), "packet_id": packet_id, "retain": rng.random() < 0.2}
        return wire.publish(rng.choice(TOPICS), rng.choice((b"", b"m")), version=version, **options)

    def act(self) -> None:
        match self.rng.randrange(24):
            case 0:
                self.socket.drop()
            case 1:
                self.socket.send(self.packet(), wire.disconnect())
            case 2 | 3:
                self.socket.set_writable(is_writable=not self.socket.is_writable)
            case _:
                self.socket.send(*[self.packet() for _ in range(self.rng.randint(1, 4))])


def leftovers(fleet: Fleet) -> dict[tuple[int, str], object]:
    found = {}
    for node, core in fleet.cores.items():
        frontend, service = core.frontend, core.service(MqttService)
        state = {
            "connections": frontend.connection_count + len(service.sessions),
            "requests": frontend.open_requests,
            "charged bytes": frontend.pending_bytes + frontend.partial_bytes + frontend.unread_bytes,
            "backlogs": service.counters.backlog_bytes,
            "consumers": frontend.consumer_count,
            "stalled": context_of(frontend).stalled,
            "local filters": context_of(frontend).topics.local or service.subscription_count,
            "remote filters": any(context_of(frontend).topics.remote.values()),
            "kept filters": core.metadata.subscribers.subscription_count,
            "queues": [record.name for record in core.metadata.topology.queues()],
            "sessions": sum(len(shard.state_of(MqttState).sessions.by_uid) for shard in core.shards.values()),
            "wills": [
                will for shard in core.shards.values() for will in shard.state_of(MqttState).due_wills()
            ],
        }
        found |= {(node, name): value for name, value in state.items() if value}
    return found


@pytest.mark.parametrize("seed", sweep(range(5), sample=[0]))
def test_nothing_is_left(seed: int) -> None:
    rng, fleet = random.Random(seed), Fleet((3, 1, 5)[seed % 3], session_expiry_s_max=EXPIRY_S)
    clients: list[Careless] = []
    for step in range(1_000):
        if step >= 200 and any(TAKEN_OVER in client.reasons for client in clients):
            break
        connected = [client for client in clients if client.socket.is_open]
        if not connected or rng.random() < 0.1:
            clients.append(Careless(fleet, rng))
        else:
            rng.choice(connected).act()
        fleet.wait(rng.choice((0, 1, 2, 5, 20)))
    for client in clients:
        client.socket.drop()
    fleet.wait(1_000 * EXPIRY_S + 4_000)
    assert leftovers(fleet) == {}
    assert {reason for client in clients for reason in client.reasons} == {0, TAKEN_OVER}
