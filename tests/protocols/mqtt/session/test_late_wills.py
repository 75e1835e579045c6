"""A retained will counts as written at the last sign of life of its client."""

from collections.abc import Callable

import pytest

from node.broker.queues.mqtt import commands as mqtt_commands
from node.broker.queues.mqtt.retained import UNDATED
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import GRACE_MS, Device, Fleet

OFFLINE = wire.Will("status", b"offline", 1, True)


def come_online(fleet: Fleet, node: int, **options: object) -> Device:
    device = fleet.connect("", node, will=OFFLINE, **options)
    device.publish("status", b"online", qos=1, retain=True)
    return device


def status(fleet: Fleet, node: int = 3) -> list[bytes]:
    return [payload for _, payload in fleet.subscriber("status", node=node).messages()]


def crash(fleet: Fleet) -> None:
    fleet.cluster.crash(1)
    fleet.wait(GRACE_MS // 2)


def outage(fleet: Fleet) -> None:
    for node in (1, 2, 3):
        fleet.cluster.crash(node)
    fleet.wait(5 * GRACE_MS)
    for node in (2, 3):
        fleet.world.start(node)
    fleet.wait(GRACE_MS // 2)


@pytest.mark.each_choice
@pytest.mark.parametrize("fail", [crash, outage])
@pytest.mark.parametrize(("is_back", "expected"), [(True, b"online"), (False, b"offline")])
def test_will_of_a_dead_node_replaces_only_older_messages(
    fail: Callable[[Fleet], None], is_back: bool, expected: bytes
) -> None:
    """The delay makes the will late, however soon the node is given up."""
    fleet = Fleet()
    will = wire.Will("status", b"offline", 1, True, {"will_delay": 5})
    fleet.persistent("old", will=will)
    fleet.connect(node=2).publish("status", b"online", qos=1, retain=True)
    fleet.wait(GRACE_MS)
    fail(fleet)
    if is_back:
        fleet.wait(2 * GRACE_MS)
        come_online(fleet, 2)
    fleet.wait(10_000)
    assert status(fleet) == [expected]


@pytest.mark.parametrize("fail", [crash, outage])
def test_device_that_is_back_before_its_node_is_given_up_stays_online(fail: Callable[[Fleet], None]) -> None:
    fleet = Fleet()
    come_online(fleet, 1)
    fail(fleet)
    device = Device(fleet, 2, 5)
    device.send(wire.connect("", will=OFFLINE), wire.publish("status", b"online", qos=1, retain=True))
    fleet.wait(4 * GRACE_MS)
    assert status(fleet) == [b"online"]
    device.drop()
    assert status(fleet) == [b"offline"]


def test_will_after_a_keep_alive_timeout_is_published_but_not_retained(fleet: Fleet) -> None:
    bridge = fleet.connect(node=3)
    bridge.subscribe(("status", 0x08))  # with Retain As Published
    come_online(fleet, 1, keep_alive_s=2)
    come_online(fleet, 2)
    fleet.wait(4_000)
    assert [(each.payload, each.retain) for each in bridge.take()] == [
        (b"online", True),
        (b"online", True),
        (b"offline", False),
    ]
    assert status(fleet) == [b"online"]


def test_will_replaces_what_its_silent_client_has_written(fleet: Fleet) -> None:
    come_online(fleet, 1, keep_alive_s=2)
    fleet.wait(4_000)
    assert status(fleet) == [b"offline"]


def test_will_replaces_what_another_has_written_while_its_client_was_there(fleet: Fleet) -> None:
    device = come_online(fleet, 1)
    fleet.connect(node=2).publish("status", b"busy", qos=1, retain=True)
    device.drop()
    assert status(fleet) == [b"offline"]


def test_will_replaces_a_message_that_release_1_2_has_stored_without_a_date(monkeypatch) -> None:
    fleet, store = Fleet(), mqtt_commands.store_retained
    with monkeypatch.context() as patch:
        patch.setattr(
            mqtt_commands, "store_retained", lambda *each, **named: store(*each, **named | {"date": UNDATED})
        )
        fleet.connect().publish("status", b"online", qos=1, retain=True)
    assert status(fleet) == [b"online"]
    fleet.connect(will=OFFLINE).drop()
    assert status(fleet) == [b"offline"]
