"""Clients that say all at once, and close without waiting for CONNACK."""

import pytest

from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.client import Will
from tests.protocols.mqtt.session.fleet import KEPT, Device, Fleet, kinds

WILL = Will("t", b"gone", qos=1)


def sensor(fleet: Fleet, *packets: bytes, node: int = 1, version: int = 5, **options) -> None:
    Device(fleet, node, version).socket.hang_up(wire.connect("a", version=version, **options), *packets)


@pytest.mark.each_choice
@pytest.mark.parametrize("is_clean", [True, False])
@pytest.mark.parametrize("qos", [0, 1, 2])
def test_reading_arrives_and_the_will_does_not(fleet: Fleet, qos: int, is_clean: bool) -> None:
    watcher, reading = (
        fleet.subscriber("t", 1, node=2),
        wire.publish("t", b"21", version=4, qos=qos, retain=True),
    )
    sensor(fleet, reading, wire.disconnect(), version=4, clean=is_clean, will=WILL)
    fleet.wait(500)
    assert watcher.messages() == fleet.subscriber("t").messages() == [("t", b"21")]
    assert fleet.cores[1].frontend.connection_count == 1


def test_will_follows_the_reading_without_a_disconnect(fleet: Fleet) -> None:
    watcher = fleet.subscriber("t", 1, node=2)
    sensor(fleet, wire.publish("t", b"21"), will=WILL)
    fleet.wait(500)
    assert watcher.messages() == [("t", b"21"), ("t", b"gone")]


def test_nothing_counts_after_a_refused_login(fleet: Fleet) -> None:
    watcher = fleet.subscriber("t", node=2)
    sensor(fleet, wire.publish("t", b"21"), will=WILL, user="nobody", password="p")
    fleet.wait(500)
    assert (watcher.messages(), fleet.cores[1].frontend.connection_count) == ([], 0)


def test_messages_of_its_session_wait_for_a_client_that_listens(fleet: Fleet) -> None:
    device = fleet.persistent("a")
    device.subscribe(("t", 0))
    device.drop()
    fleet.connect().publish("t", b"waits")
    sensor(fleet, wire.publish("u", b"21"), wire.unsubscribe(1, "v"), clean=False, properties=KEPT)
    fleet.wait(500)
    assert fleet.persistent("a").messages() == [("t", b"waits")]


def test_node_stops_reading_a_client_that_sends_much_before_connack(fleet: Fleet) -> None:
    watcher, device, body = fleet.subscriber("t"), Device(fleet, 1, 5), bytes(1 << 20)
    fleet.world.rules[1, 2].delay_ms = fleet.world.rules[1, 3].delay_ms = (20, 20)
    device.socket.send(wire.connect("a"))
    for _ in range(6):
        device.socket.send(wire.publish("t", body))
        fleet.wait(2)
    fleet.wait(500)
    assert (kinds(device.take()), len(watcher.messages())) == ([("CONNACK", 0)], 6)
