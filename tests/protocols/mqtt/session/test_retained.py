"""Retained messages."""

from functools import partial

import pytest

from node.broker.effects import PeerAnnouncement
from node.protocols.mqtt.session import routing_barrier, service
from node.protocols.mqtt.session.delivery import fan_out
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Device, Fleet, kinds
from tests.sweeps import sweep


@pytest.fixture(params=["clean", "kept"])
def device(request: pytest.FixtureRequest, fleet: Fleet) -> Device:
    return (fleet.persistent if request.param == "kept" else fleet.connect)("a", node=2)


def test_wildcard_gets_the_last_values_but_not_those_of_the_system(fleet: Fleet, device: Device) -> None:
    values = [("a/1", b"old"), ("a/1", b"new"), ("a/2", b"deleted"), ("a/2", b""), ("$SYS/1", b"x")]
    fleet.connect().send(*[wire.publish(*each, qos=1, retain=True) for each in values])
    device.subscribe(("#", 2), subscription_id=5)
    (message,) = device.take()
    assert (message.payload, message.retain, message.qos, message.get("subscription_id")) == (
        b"new",
        True,
        1,
        5,
    )


def test_retain_handling(fleet: Fleet, device: Device) -> None:
    fleet.connect().publish("t", retain=True)
    counts = []
    for option in (wire.RETAINED_IF_NEW, wire.RETAINED_IF_NEW, wire.NO_RETAINED, 0):
        device.subscribe(("t", option))
        counts.append(len(device.take()))
    assert counts == [1, 0, 0, 1]


@pytest.mark.rotates("device", 1)
def test_many_pages_arrive_whole(fleet: Fleet, device: Device) -> None:
    fleet.connect().send(b"".join(wire.publish(f"t/{number}", b"x", retain=True) for number in range(2_100)))
    device.subscribe(("t/+", 0))
    assert len(set(device.messages())) == 2_100


@pytest.mark.each_choice
@pytest.mark.parametrize("delay_ms", sweep(range(0, 40, 4), sample=[8, 16, 24]))
def test_subscriber_ends_with_the_newest_value(fleet: Fleet, device: Device, delay_ms: int) -> None:
    publisher = fleet.connect(node=3)
    publisher.publish("t", b"old", retain=True)
    fleet.world.after(16, lambda: device.socket.send(wire.subscribe(1, ("t", 0))))
    fleet.world.after(delay_ms, lambda: publisher.socket.send(wire.publish("t", b"new", retain=True)))
    fleet.wait(300)
    assert device.messages()[-1] == ("t", b"new")


@pytest.mark.each_choice
@pytest.mark.parametrize("burst", [1, 3])
@pytest.mark.parametrize("node", [1, 2, 3])
def test_no_older_value_follows_the_stored_one(
    fleet: Fleet, device: Device, node: int, burst: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fan_out, "TURN_RUNS_MAX", 1)
    publisher = fleet.connect(node=node)
    for ends, rules in fleet.world.rules.items():
        if node in ends:
            rules.delay_ms = (40, 50)
    for topic, delay_ms in zip("abc", (100, 135, 170), strict=True):
        for step in range(60):
            values = [wire.publish(topic, b"%03d" % (step * burst + at), retain=True) for at in range(burst)]
            fleet.world.after(12 * step, partial(publisher.socket.send, *values))
        fleet.world.after(delay_ms, partial(device.socket.send, wire.subscribe(1, (topic, 0))))
        fleet.wait(1_800)
        got = [int(value) for _, value in device.messages()]
        assert got == sorted(got) and set(got) == set(range(got[0], 60 * burst))


def test_a_node_that_does_not_answer_only_delays_them(fleet: Fleet, device: Device) -> None:
    fleet.connect().publish("t", retain=True)
    fleet.cores[3].frontend.effect_handlers[PeerAnnouncement] = lambda _: None
    device.socket.send(wire.subscribe(1, ("t", 0)))
    fleet.wait(routing_barrier.WAIT_MS_MAX + 500)
    assert device.messages() == [("t", b"x")]


def test_persistent_session_gets_them_after_a_failover(fleet: Fleet) -> None:
    fleet.connect().send(*[wire.publish(topic, b"x", qos=1, retain=True) for topic in "abc"])
    fleet.persistent("a", node=2, properties={"receive_maximum": 1}).subscribe(("+", 1))
    fleet.kill(2)
    assert [(each.topic, each.retain) for each in fleet.persistent("a").take()] == [
        (topic, True) for topic in "abc"
    ]


def test_reads_take_turns(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(service, "RETAINED_READS_MAX", 1)
    fleet.connect().publish("t", retain=True)
    devices = [fleet.connect() for _ in range(4)]
    for each in devices:
        each.socket.send(wire.subscribe(1, ("t", 0)))
    fleet.wait(300)
    assert [each.messages() for each in devices] == [[("t", b"x")]] * 4


def test_limit_refuses_new_topics_only() -> None:
    fleet = Fleet(1, retained_count_max=1)
    watcher, publisher = fleet.subscriber("#"), fleet.connect()
    acks = [publisher.publish(topic, qos=1, retain=True)[0] for topic in "aba"]
    assert kinds(acks) == [("PUBACK", 0), ("PUBACK", 0x97), ("PUBACK", 0)]
    assert [topic for topic, _ in watcher.messages()] == ["a", "a"]
