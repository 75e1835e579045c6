"""What waits for a subscriber's receive maximum goes back to its queue, unless it may have been sent before."""

import pytest

from node.broker.metadata import changes
from node.session.delivery.consumer import ClientConsumer
from node.session.delivery.read_ahead import UNSENT_MS_MAX
from tests.node.parts import context_of
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.client import Packet
from tests.protocols.mqtt.session.fleet import KEPT, Device, Fleet

RETURN_MS = UNSENT_MS_MAX + 100


def _publish(fleet: Fleet, count: int, topic: str = "t") -> None:
    fleet.connect().send(*[wire.publish(topic, b"%d" % n, qos=1, packet_id=n + 1) for n in range(count)])


def _work(fleet: Fleet, device: Device, job_ms: int, count: int) -> list[Packet]:
    """Acknowledge up to so many messages, one after the other. Returns all that have come."""
    got = device.take()
    for done in range(count):
        if done < len(got):
            fleet.wait(job_ms)
            got += device.send(wire.ack("PUBACK", got[done].packet_id))
    return got


def _consumer(fleet: Fleet) -> ClientConsumer:
    (consumer,) = context_of(fleet.cores[1]).consumers.by_id.values()
    return consumer


def test_length_limit_holds_for_a_session_that_does_not_acknowledge() -> None:
    fleet = Fleet(1)
    fleet.change(changes.set_policy(0, "/", "short", pattern="", definition={"max-length": 2}))
    device = fleet.persistent("a", properties={"receive_maximum": 2})
    device.subscribe(("t", 1))
    _publish(fleet, 10)
    fleet.wait(RETURN_MS)
    got = _work(fleet, device, 0, 10)
    assert [(each.payload, each.dup) for each in got] == [(b"%d" % n, False) for n in (0, 1, 8, 9)]


@pytest.mark.parametrize("job_ms", [300, 2 * UNSENT_MS_MAX])
def test_slow_device_returns_its_backlog_only_once(job_ms: int) -> None:
    fleet = Fleet(1)
    device = fleet.persistent("a", properties={"receive_maximum": 1})
    device.subscribe(("t", 1))
    _publish(fleet, 20)
    got = _work(fleet, device, job_ms, 15)
    assert [each.payload for each in got] == [b"%d" % n for n in range(16)]
    assert _consumer(fleet).read_ahead.end_id <= 2 * 20


def test_inherited_deliveries_keep_their_packet_ids() -> None:
    fleet = Fleet(1)
    device = fleet.persistent("a")
    device.subscribe(("t", 1))
    _publish(fleet, 3)
    packet_ids = [each.packet_id for each in device.take()]
    device.drop()
    device = fleet.persistent("a", properties={"receive_maximum": 1})
    got = _work(fleet, device, RETURN_MS, 3)
    assert [(each.packet_id, each.dup) for each in got] == [(each, True) for each in packet_ids]


def test_session_and_shared_subscription_take_turns_at_a_slow_device() -> None:
    fleet = Fleet(1)
    device = fleet.persistent("a", properties={"receive_maximum": 1})
    device.subscribe(("own", 1), ("$share/g/shared", 1))
    _publish(fleet, 10, "own")
    _publish(fleet, 10, "shared")
    got = _work(fleet, device, RETURN_MS, 8)
    for topic in ("own", "shared"):
        payloads = [each.payload for each in got if each.topic == topic]
        assert payloads == [b"%d" % n for n in range(max(len(payloads), 3))]


def test_messages_behind_inherited_deliveries_go_back_to_their_queue() -> None:
    fleet = Fleet(1)
    fleet.change(changes.set_policy(0, "/", "short", pattern="", definition={"max-length": 2}))
    device = fleet.persistent("a")
    device.subscribe(("t", 1))
    _publish(fleet, 2)
    inherited = [(each.payload, True) for each in device.take()]
    device.drop()
    device = Device(fleet, 1, 5)
    device.socket.send(wire.connect("a", version=5, clean=False, properties=KEPT))
    while not context_of(fleet.cores[1]).consumers.by_id:
        fleet.world.run(steps=1)
    device.socket.set_writable(is_writable=False)
    _publish(fleet, 10)
    fleet.wait(RETURN_MS)
    assert _consumer(fleet).has_inherited_unsent
    device.socket.set_writable(is_writable=True)
    fleet.wait()
    got = [(each.payload, each.dup) for each in device.take() if each.kind == "PUBLISH"]
    assert got == [*inherited, (b"8", False), (b"9", False)]
