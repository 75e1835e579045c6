"""Clients that call themselves a bridge, by the highest bit of their protocol level."""

import pytest

from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import KEPT, Device, Fleet
from tests.protocols.mqtt.transcript import VERSIONS


def deliveries(packets: list[wire.Packet]) -> list[tuple[str, bool]]:
    return [(each.topic, each.retain) for each in packets if each.kind == "PUBLISH"]


def bridge_of(fleet: Fleet, version: int, *, is_persistent: bool, node: int = 1) -> Device:
    properties = KEPT if is_persistent else {}
    return fleet.connect(
        "edge", node, version, clean=not is_persistent, properties=properties, is_bridge=True
    )


@pytest.mark.each_choice
@pytest.mark.parametrize("is_persistent", [False, True])
@pytest.mark.parametrize("version", VERSIONS)
def test_a_bridge_gets_no_echo_and_sees_the_retain_flag(
    fleet: Fleet, version: int, is_persistent: bool
) -> None:
    bridge, other = bridge_of(fleet, version, is_persistent=is_persistent), fleet.subscriber("own/#", node=2)
    assert bridge.subscribe(("#", 2), ("own/+", 0)) == [2, 0]
    for qos in range(3):
        assert deliveries(bridge.publish(f"own/{qos}", qos=qos, packet_id=qos + 1, retain=qos == 1)) == []
    assert len(other.take()) == 3
    other.publish("state", retain=True)
    other.publish("event")
    other.publish("state", b"", retain=True)
    assert deliveries(bridge.take()) == [("state", True), ("event", False), ("state", True)]


def test_that_holds_when_it_resumes_its_session_at_another_node(fleet: Fleet) -> None:
    bridge = bridge_of(fleet, 4, is_persistent=True)
    bridge.subscribe(("#", 1))
    bridge.drop()
    fleet.connect().publish("state", qos=1, retain=True)
    bridge = bridge_of(fleet, 4, is_persistent=True, node=2)
    assert deliveries(bridge.publish("own", qos=1)) == [("state", True)]


def test_a_bridge_may_be_a_member_of_a_share(fleet: Fleet) -> None:
    bridge = bridge_of(fleet, 4, is_persistent=True)
    assert bridge.subscribe(("$share/edges/state", 1)) == [1]
    fleet.connect(node=2).publish("state", qos=1, retain=True)
    assert deliveries(bridge.take()) == [("state", True)]
