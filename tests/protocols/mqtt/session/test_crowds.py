"""Devices that come together take few commands, and share their rounds."""

from collections import Counter
from collections.abc import Iterable

import pytest

from cluster.cluster_time import TICK_MS
from cluster.replication.origin import HELD_TICKS_MAX
from cluster.types import METADATA_GROUP
from node.broker.queues.commands import sync_point
from node.session.topology import request_batcher
from tests.node.parts import replica_at
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Device, Fleet, kinds
from tests.protocols.mqtt.session.succession import holding_back, home_of

SHARDS = 8


def arrive(fleet: Fleet, names: Iterable[str]) -> list[Device]:
    devices = []
    for name in names:
        devices.append(Device(fleet, 1, 4))
        devices[-1].socket.send(wire.connect(name, version=4, clean=False))
    return devices


def names_at(fleet: Fleet, shards: Iterable[int], count: int = 1) -> list[str]:
    names = [f"d{number}" for number in range(50 * SHARDS)]
    return [
        name for shard in shards for name in [each for each in names if home_of(fleet, each) == shard][:count]
    ]


@pytest.fixture
def wide() -> Fleet:
    fleet = Fleet(shards=SHARDS)
    fleet.connect()
    return fleet


def test_first_subscribe_is_one_change(monkeypatch: pytest.MonkeyPatch) -> None:
    fleet = Fleet()
    device, core, groups = fleet.persistent("a"), fleet.cores[1], Counter[int]()
    submit = core.submit

    def count(group: int, parts: tuple[bytes, ...], **options: bool) -> None:
        groups[group] += 1
        submit(group, parts, **options)

    monkeypatch.setattr(core, "submit", count)
    assert device.subscribe(("a/#", 1), ("all", 1)) == [1, 1]
    assert (groups.pop(METADATA_GROUP), groups.total()) == (1, 3)  # create, attach, read


def test_first_suback_waits_for_the_attach(fleet: Fleet) -> None:
    fleet.connect()
    name = next(each for each in "abcdefgh" if home_of(fleet, each) != home_of(fleet, ""))
    device = fleet.persistent(name)
    with holding_back(fleet, 1, home_of(fleet, name)):
        assert device.send(wire.subscribe(1, ("t", 1))) == []
    assert [each.kind for each in device.take()] == ["SUBACK"]


def test_devices_that_trickle_in_during_a_round_share_the_next(wide: Fleet) -> None:
    slow, group = range(1, request_batcher.BATCHING_REQUESTS_MIN), replica_at(wide.cores[1], SHARDS)
    before = group.pipeline.next_seq
    with holding_back(wide, 1, *slow):
        devices = arrive(wide, names_at(wide, slow))
        for name in names_at(wide, [SHARDS], 10):
            wide.wait(15)
            devices += arrive(wide, [name])
        wide.wait(20)
    assert all(kinds(each.take()) == [("CONNACK", 0)] for each in devices)
    assert group.pipeline.next_seq - before == 1


@pytest.mark.parametrize("stuck", [1, SHARDS - 1])
def test_shards_that_do_not_answer_are_awaited_only_once(wide: Fleet, stuck: int) -> None:
    names = names_at(wide, range(1, stuck + 1), 15)
    with holding_back(wide, 1, *range(1, stuck + 1)):
        arrive(wide, names[::3])
        wide.wait(2 * (request_batcher.ROUND_MS_MAX + TICK_MS))  # the first few were a batch of their own
        for number, name in enumerate(names_at(wide, [SHARDS], 2), 1):
            arrive(wide, names[number::3])
            wide.wait(10)
            (device,) = arrive(wide, [name])
            wide.wait(TICK_MS)
            assert kinds(device.take()) == [("CONNACK", 0)]


@pytest.mark.parametrize(("has_ack", "ticks"), [(True, 1), (False, HELD_TICKS_MAX + 1)])
def test_held_command_leaves_by_itself_and_delays_no_other(wide: Fleet, has_ack: bool, ticks: int) -> None:
    core = wide.cores[1]
    pipeline = replica_at(core, SHARDS).pipeline
    if has_ack:
        core.submit(SHARDS, sync_point(0), is_deferred=True)
    core.submit_held(SHARDS, sync_point(0))
    for _ in range(ticks):
        assert pipeline.has_unbatched
        wide.wait(TICK_MS)
    assert not pipeline.has_unbatched


def test_crowd_of_many_batches_subscribes_and_returns(wide: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(request_batcher, "BATCH_REQUESTS_MAX", 7)
    publisher, names = wide.connect(node=2), names_at(wide, range(1, SHARDS + 1), 5)
    publisher.publish("t", b"retained", qos=1, retain=True)
    devices = arrive(wide, names)
    for device in devices:
        device.socket.send(wire.subscribe(1, ("t", 1), version=4))
    wide.wait(400)
    for device in devices:
        assert [each.kind for each in device.take()] == ["CONNACK", "SUBACK", "PUBLISH"]
        device.socket.drop()
    publisher.publish("t", b"live", qos=1, packet_id=2)
    devices = arrive(wide, names)
    wide.wait(400)
    assert all(each.messages() == [("t", b"retained"), ("t", b"live")] for each in devices)
