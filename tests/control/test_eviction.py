"""Disconnected MQTT sessions end only if that averts the disk alarm, and no more of them than it takes."""

import pytest

from node.broker.queues.mqtt import evictions
from node.broker.queues.mqtt.evictions import TURN_MS
from node.broker.topics.subscriptions import session_queue_name
from node.control.mqtt import eviction
from node.control.usage_reports import DiskGauges
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Device, Fleet

MESSAGE_BYTES = 1_000
MARGIN_BYTES = 10 * MESSAGE_BYTES
REVIEW_MS = 8_000


@pytest.fixture
def fleet(monkeypatch: pytest.MonkeyPatch) -> Fleet:
    monkeypatch.setattr(eviction, "MARGIN_BYTES_MIN", MARGIN_BYTES)
    return Fleet()


def subscribe(fleet: Fleet, client_id: str, *filters: str) -> Device:
    device = fleet.persistent(client_id)
    device.subscribe(*[(each, 1) for each in filters or [client_id]])
    return device


def fill(fleet: Fleet, topic: str, count: int) -> None:
    publisher = fleet.connect()
    publisher.send(
        *[wire.publish(topic, bytes(MESSAGE_BYTES), qos=1, packet_id=1 + at) for at in range(count)]
    )


def leave_backlogs(fleet: Fleet, **counts: int) -> None:
    for client_id, count in counts.items():
        subscribe(fleet, client_id).drop()
        fill(fleet, client_id, count)


def set_disks(
    fleet: Fleet, free_bytes: int, *, nodes: tuple[int, ...] = (1, 2, 3), shard_bytes: int = 0
) -> None:
    for node in nodes:
        fleet.cores[node].loops.usage_reports._disk = DiskGauges(lambda _: shard_bytes, lambda: free_bytes)


def survivors(fleet: Fleet, *client_ids: str) -> list[str]:
    return [each for each in client_ids if session_queue_name(each) in fleet.queue_names()]


def test_all_nodes_at_once_end_only_the_largest_and_its_client_is_told(fleet: Fleet) -> None:
    leave_backlogs(fleet, a=40, b=50, c=41, d=3)
    set_disks(fleet, MARGIN_BYTES)
    fleet.wait(REVIEW_MS)
    assert survivors(fleet, *"abcd") == [*"abcd"]
    set_disks(fleet, MARGIN_BYTES - 1)
    fleet.wait(3 * REVIEW_MS)  # in which no disk gets the space back
    assert survivors(fleet, *"abcd") == [*"acd"]
    ended, kept = fleet.persistent("b"), fleet.persistent("a")
    assert (ended.connack.is_present, len(ended.messages())) == (False, 0)
    assert (kept.connack.is_present, len(kept.messages())) == (True, 40)


@pytest.mark.parametrize(("backlog_max", "expected"), [(49, ""), (50, "a")])
def test_connected_client_that_is_far_behind_does_not_fill_the_disk(
    fleet: Fleet, backlog_max: int, expected: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(evictions, "SHORT_QUEUE_MESSAGES_MAX", backlog_max)
    subscribe(fleet, "a")
    fill(fleet, "a", 50)
    set_disks(fleet, 0)
    fleet.wait(REVIEW_MS)
    assert survivors(fleet, "a") == [*expected]
    assert fleet.persistent("a").connack.is_present == bool(expected)


def test_node_does_not_act_in_the_turn_of_another(fleet: Fleet) -> None:
    leave_backlogs(fleet, a=50, b=40, c=30)
    for node, expected in ((1, "bc"), (2, "bc"), (1, "c")):
        set_disks(fleet, 0, nodes=(node,))
        fleet.wait(REVIEW_MS)
        assert survivors(fleet, *"abc") == [*expected]
        set_disks(fleet, 1 << 40)
        fleet.wait(2_000)


@pytest.mark.long
def test_next_session_ends_if_the_disk_stays_full(fleet: Fleet) -> None:
    leave_backlogs(fleet, a=50, b=40)
    set_disks(fleet, 0)
    fleet.wait(TURN_MS + 2 * REVIEW_MS)
    assert survivors(fleet, *"ab") == []


@pytest.mark.parametrize(
    ("free_bytes", "shard_bytes"),
    [
        pytest.param(-100_000, 0, id="it frees too little"),
        pytest.param(0, 1 << 20, id="others fill the disk"),
    ],
)
def test_session_stays_if_its_end_does_not_avert_the_alarm(
    fleet: Fleet, free_bytes: int, shard_bytes: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(eviction, "MARGIN_BYTES_MAX", MARGIN_BYTES)
    leave_backlogs(fleet, a=50)
    set_disks(fleet, free_bytes, shard_bytes=shard_bytes)
    fleet.wait(REVIEW_MS)
    assert survivors(fleet, "a") == ["a"]


def test_session_stays_while_the_disk_gains_space(fleet: Fleet) -> None:
    leave_backlogs(fleet, a=50)
    for free_bytes in range(-REVIEW_MS, 0, 500):
        set_disks(fleet, free_bytes)
        if free_bytes == -REVIEW_MS:
            for core in fleet.cores.values():
                core.service(eviction.SessionEviction)._free_bytes.clear()
        fleet.wait(500)
    assert survivors(fleet, "a") == ["a"]


@pytest.mark.parametrize(("is_one_connected", "expected"), [(True, "abcd"), (False, "d")])
def test_sessions_with_the_same_messages_end_all_or_none(
    is_one_connected: bool, expected: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(eviction, "MARGIN_BYTES_MIN", MARGIN_BYTES)
    fleet = Fleet(shards=1)
    devices = [subscribe(fleet, each, "t") for each in "abc"]
    for device in devices[is_one_connected:]:
        device.drop()
    fill(fleet, "t", 50)
    leave_backlogs(fleet, d=3)
    set_disks(fleet, 0)
    fleet.wait(REVIEW_MS)
    assert survivors(fleet, *"abcd") == [*expected]


@pytest.mark.parametrize(("is_one_connected", "expected"), [(True, "abc"), (False, "c")])
def test_backlog_of_a_shared_subscription_ends_with_all_its_members(
    fleet: Fleet, is_one_connected: bool, expected: str
) -> None:
    members = [subscribe(fleet, each, "$share/g/t") for each in "ab"]
    for member in members[is_one_connected:]:
        member.drop()
    fill(fleet, "t", 50)
    leave_backlogs(fleet, c=3)
    set_disks(fleet, 0)
    fleet.wait(REVIEW_MS)
    assert survivors(fleet, *"abc") == [*expected]
    assert ("mqtt-share-g/t" in fleet.queue_names()) == is_one_connected
    assert fleet.persistent("b").connack.is_present == is_one_connected
