"""When the backlogs of clean sessions exceed their node's budget, those that cause it are cut."""

import pytest

from node.protocols.mqtt.session.delivery.backlog_budget import FREE_BYTES, STANDSTILL_MS
from node.protocols.mqtt.session.service import MqttService
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Device, Fleet

UNIT_BYTES = FREE_BYTES // 2
"""Of a message. The first two in a backlog are free."""
BUDGET_UNITS = 16


@pytest.fixture
def fleet() -> Fleet:
    fleet = Fleet(1)
    fleet.set_budget(BUDGET_UNITS * UNIT_BYTES)
    return fleet


def paused(fleet: Fleet, topic: str, qos: int) -> Device:
    device = fleet.subscriber(topic, qos)
    device.socket.set_writable(is_writable=False)
    return device


def publish(fleet: Fleet, topic: str, count: int, *, qos: int = 1, units: int = 1) -> None:
    payloads = [bytes([number]) * (units * UNIT_BYTES) for number in range(count)]
    fleet.connect().send(*[wire.publish(topic, each, qos=qos, packet_id=1 + each[0]) for each in payloads])


def resumed(device: Device) -> list[int] | None:
    """The numbers of the messages that it gets. None: its session has ended."""
    device.socket.set_writable(is_writable=True)
    packets = device.send()
    return [each.payload[0] for each in packets] if device.socket.is_open else None


@pytest.mark.each_choice
@pytest.mark.parametrize("qos", [0, 1])
@pytest.mark.parametrize("stalled_qos", [0, 1])
@pytest.mark.parametrize(("stalled_count", "each_count"), [(1, 17), (3, 7), (15, 3), (30, 2)])
def test_stalled_subscribers_leave_a_healthy_one_its_burst(
    fleet: Fleet, stalled_count: int, each_count: int, stalled_qos: int, qos: int
) -> None:
    stalled = [paused(fleet, "cameras", stalled_qos) for _ in range(stalled_count)]
    publish(fleet, "cameras", each_count)
    fleet.wait(STANDSTILL_MS)
    healthy = paused(fleet, "orders", qos)
    publish(fleet, "orders", 12)
    publish(fleet, "cameras", 1)
    assert resumed(healthy) == list(range(12))
    assert stalled_qos or all(each.socket.is_open for each in stalled)


def test_qos_0_goes_before_a_larger_session_ends(fleet: Fleet) -> None:
    large, small = paused(fleet, "a", 1), paused(fleet, "b", 0)
    publish(fleet, "b", 8)
    publish(fleet, "a", 13)
    got = resumed(small)
    assert got == list(range(8 - fleet.cores[1].service(MqttService).counters.dropped))
    assert (len(got) < 8, resumed(large)) == (True, list(range(13)))


def test_backlog_of_both_kinds_keeps_what_needs_an_ack(fleet: Fleet) -> None:
    device = paused(fleet, "a", 1)
    publish(fleet, "a", 10, qos=0)
    publish(fleet, "a", 12)
    got = resumed(device)
    assert got == [*range(len(got) - 12), *range(12)]
    assert len(got) <= BUDGET_UNITS + 2


def test_only_the_largest_session_ends(fleet: Fleet) -> None:
    large, small = paused(fleet, "a", 1), paused(fleet, "b", 1)
    publish(fleet, "a", 15)
    publish(fleet, "b", 8)
    assert (resumed(large), resumed(small)) == (None, list(range(8)))


def test_one_large_broadcast_ends_nobody(fleet: Fleet) -> None:
    devices = [paused(fleet, "firmware", 1) for _ in range(5)]
    publish(fleet, "firmware", 1, units=8)
    assert list(map(resumed, devices)) == [[0]] * 5
