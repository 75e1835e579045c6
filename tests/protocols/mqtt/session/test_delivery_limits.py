"""Messages of a queue with limits or keys do not gather behind a client's Receive Maximum."""

import pytest

from node.broker.metadata import changes
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Device, Fleet


def set_policy(fleet: Fleet, definition: dict[str, object]) -> None:
    fleet.change(changes.set_policy(0, "/", "limits", pattern="", definition=definition))
    fleet.wait(1_000)


def flood(fleet: Fleet, topic: str, count: int) -> None:
    fleet.connect().send(
        *[wire.publish(topic, b"%d" % at, version=5, qos=1, packet_id=at + 1) for at in range(count)]
    )
    fleet.wait(300)


def work_off(device: Device) -> list[tuple[str, bytes]]:
    done, held = [], device.take()
    while held:
        done += [(each.topic, each.payload) for each in held]
        held = device.send(*[wire.ack("PUBACK", each.packet_id) for each in held])
    return done


@pytest.mark.parametrize("is_live", [False, True])
def test_quiet_topic_waits_for_one_receive_maximum(fleet: Fleet, is_live: bool) -> None:
    if not is_live:
        set_policy(fleet, {"fair-by": "routing-key"})
    device = fleet.persistent("a", properties={"receive_maximum": 2})
    device.subscribe(("#", 1))
    flood(fleet, "busy", 20)
    flood(fleet, "quiet", 1)
    if is_live:
        set_policy(fleet, {"fair-by": "routing-key"})
    done = work_off(device)
    assert ("quiet", b"0") in done[:4]
    assert [int(payload) for topic, payload in done if topic == "busy"] == list(range(20))


def test_inherited_deliveries_keep_their_packet_ids(fleet: Fleet) -> None:
    set_policy(fleet, {"fair-by": "routing-key"})
    device = fleet.persistent("a")
    device.subscribe(("#", 1))
    flood(fleet, "busy", 5)
    packet_ids = [each.packet_id for each in device.take()]
    device = fleet.persistent("a", node=2, properties={"receive_maximum": 1})
    fleet.wait(500)
    held = device.take()
    for packet_id in packet_ids:
        assert [each.packet_id for each in held] == [packet_id]
        held = device.send(wire.ack("PUBACK", packet_id))
    assert (len(packet_ids), held) == (5, [])


def test_member_that_is_busy_with_another_topic_leaves_its_messages_to_an_idle_one(fleet: Fleet) -> None:
    set_policy(fleet, {"max-unacked": 4})
    busy = fleet.connect(properties={"receive_maximum": 4})
    busy.subscribe(("other", 1), ("$share/g/jobs", 1))
    flood(fleet, "other", 4)
    flood(fleet, "jobs", 10)
    assert len(work_off(fleet.subscriber("$share/g/jobs", 1, node=2))) == 10
    assert work_off(busy)[4:] == []
    flood(fleet, "jobs", 10)
    assert len(busy.take()) == 2
