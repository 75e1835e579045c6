"""The topics below `$SYS/broker`."""

from typing import Any

import pytest

from node import __version__
from node.broker.metadata import changes
from node.protocols.mqtt.session.system_metrics import TOPICS, SystemMetrics
from tests.node.parts import groups_of
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Device, Fleet
from tests.protocols.mqtt.session.permissions import NOT_AUTHORIZED, add_user, topics

UPTIME = "$SYS/broker/uptime"
INTERVAL_MS = 10_100


def values(device: Device) -> dict[str, str]:
    return {topic.removeprefix("$SYS/broker/"): payload.decode() for topic, payload in device.messages()}


@pytest.mark.each_choice
@pytest.mark.parametrize("version", [3, 4, 5])
@pytest.mark.parametrize("is_clean", [True, False])
def test_values_come_at_once_and_then_when_they_change(fleet: Fleet, version: int, is_clean: bool) -> None:
    expiry = {} if is_clean else {"session_expiry": 60}
    device = fleet.connect(version=version, clean=is_clean, properties=expiry)
    assert device.subscribe(("$SYS/broker/+", 1)) == [1]
    first, uptime = device.take()
    assert (first.payload, first.retain, first.qos) == (f"warren version {__version__}".encode(), True, 0)
    fleet.wait(INTERVAL_MS)
    (later,) = device.take()
    assert (later.topic, later.retain) == (UPTIME, False)
    assert int(later.payload.removesuffix(b" seconds")) - int(uptime.payload.split()[0]) in (10, 11)


def test_a_wildcard_at_the_start_does_not_match(fleet: Fleet) -> None:
    device = fleet.connect()
    device.subscribe(("#", 0), ("+/broker/uptime", 0), ("$SYS/other/#", 0), ("$SYSTEM/#", 0))
    fleet.wait(INTERVAL_MS)
    assert device.take() == []


def test_options_of_subscriptions_hold(fleet: Fleet) -> None:
    device = fleet.connect()
    device.subscribe((UPTIME, wire.NO_RETAINED), subscription_id=1)
    device.subscribe(("$SYS/+/uptime", wire.NO_RETAINED | wire.RETAIN_AS_PUBLISHED), subscription_id=2)
    device.subscribe((UPTIME, wire.RETAINED_IF_NEW), subscription_id=1)
    assert device.take() == []
    fleet.wait(INTERVAL_MS)
    (one,) = device.take()
    assert (one.retain, one.get_all("subscription_id")) == (True, [1, 2])


def test_figures_are_those_of_the_own_vhost(fleet: Fleet) -> None:
    fleet.change(changes.add_vhost(0, "east"), changes.set_permissions(0, "guest", "east", ".*", ".*", ".*"))
    fleet.subscriber("a")
    publisher = fleet.connect()
    for _ in range(3):
        publisher.publish("a")
    fleet.wait(5_100)
    names = ("clients/connected", "subscriptions/count", "messages/received", "messages/sent")
    for login, expected in (({"user": "east:guest", "password": "guest"}, "1100"), ({}, "3233")):
        device = fleet.connect(**login)
        device.subscribe(("$SYS/#", 0))
        found = values(device)
        assert len(found) == len(TOPICS) and "".join(found[name] for name in names) == expected


def test_topic_permissions_decide_each_topic_each_time(fleet: Fleet) -> None:
    assert fleet.connect(**add_user(fleet, "ann", "^home")).subscribe(("$SYS/#", 0)) == [NOT_AUTHORIZED]
    device = fleet.connect(**add_user(fleet, "probe", r"^[$]SYS[.]broker[.]uptime$"))
    device.subscribe(("$SYS/#", 0))
    fleet.wait(INTERVAL_MS)
    assert topics(device) == [UPTIME, UPTIME]
    fleet.change(changes.set_permissions(0, "probe", "/", ".*", ".*", "^mqtt-"))
    fleet.wait(INTERVAL_MS)
    assert device.take() == []


def test_a_persistent_session_resumes_them_and_queues_none(fleet: Fleet) -> None:
    device = fleet.persistent("a")
    device.subscribe((UPTIME, 1))
    device.drop()
    fleet.wait(3 * INTERVAL_MS)
    device = fleet.persistent("a", node=2)
    assert device.take() == []
    fleet.wait(INTERVAL_MS)
    assert topics(device) == [UPTIME]


def test_updates_write_to_no_log(fleet: Fleet) -> None:
    def logged() -> list[int]:
        return [group.applied for core in fleet.cores.values() for group in groups_of(core).values()]

    devices = [fleet.subscriber("$SYS/#"), fleet.persistent("a")]
    devices[1].subscribe(("$SYS/#", 1))
    fleet.wait(2 * INTERVAL_MS)
    before = logged()
    for device in devices:
        device.take()
    fleet.wait(2 * INTERVAL_MS)
    assert [topics(device).count(UPTIME) for device in devices] == [2, 2] and logged() == before


def test_nothing_is_computed_without_a_subscriber(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    fleet.subscriber("#")
    fleet.subscriber(UPTIME).drop()
    fleet.subscriber("$SYS/#").send(wire.unsubscribe(2, "$SYS/#"))
    calls: list[Any] = []
    monkeypatch.setattr(SystemMetrics, "payloads", lambda *each: calls.append(each))
    fleet.wait(2 * INTERVAL_MS)
    assert calls == []


@pytest.mark.parametrize(("interval_s", "count"), [(0, 0), (2, 3)])
def test_interval_is_a_setting(interval_s: int, count: int) -> None:
    fleet = Fleet(1, sys_interval_s=interval_s)
    device = fleet.subscriber(UPTIME)
    fleet.wait(5_000)
    assert topics(device) == [UPTIME] * count
