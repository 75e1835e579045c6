"""MQTT under faults: a few of its random runs, and the races that they have shown."""

import pytest

from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Fleet
from tests.sim.mqtt.run import run


@pytest.mark.parametrize(
    ("seed", "mode"),
    [
        (1, "safety"),
        (3, "safety"),
        (5, "liveness"),
        *[pytest.param(seed, "safety", marks=pytest.mark.long) for seed in range(4, 24)],
        *[pytest.param(seed, "liveness", marks=pytest.mark.long) for seed in range(6, 16)],
    ],
)
def test_nothing_is_violated(seed: int, mode: str) -> None:
    report = run(seed, mode)
    assert not report.failure, f"{report.failure}\n{report.where}"
    assert report.changes["MQTT arrivals"]


def test_a_node_that_was_just_removed_is_not_in_reach() -> None:
    fleet = Fleet()
    core = fleet.cores[1]
    del core.host.peers[3]  # as a new roster does, between two ticks
    assert list(core.reachable_peers()) == [2]


def test_an_old_value_in_the_queue_does_not_hide_the_retained_one() -> None:
    fleet = Fleet()
    reader, writer = fleet.kept("reader", properties={"receive_maximum": 1}), fleet.connect()
    reader.subscribe(("t", 1))
    writer.publish("t", b"first", qos=1, retain=True)
    writer.publish("t", b"waits", qos=1, retain=True)
    first, _ = reader.send(wire.unsubscribe(2, "t"))
    writer.publish("t", b"stored", qos=1, retain=True)
    reader.subscribe(("t", 1))
    (second,) = reader.send(wire.ack("PUBACK", first.packet_id))
    rest = reader.send(wire.ack("PUBACK", second.packet_id))
    assert [each.payload for each in (first, second, *rest)] == [b"first", b"waits", b"stored"]
