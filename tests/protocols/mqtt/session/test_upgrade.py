"""MQTT during a rolling upgrade from the last release."""

import json

import pytest

from node.broker.effects import PeerAnnouncement
from node.broker.queues.commands import special_ids
from node.broker.version import Behaviour
from node.protocols.mqtt.session.service import MqttService
from tests.node.parts import context_of
from tests.protocols.mqtt.session.fleet import Fleet


def mixed_fleet() -> Fleet:
    """Only node 3 is still at release 1.2."""
    fleet = Fleet(upgraded_from=Behaviour.RELEASE_1_2)
    for node in (1, 2):
        fleet.upgrade(node)
    return fleet


def stored_counts(fleet: Fleet) -> list[int]:
    """The ready messages of the only queue, at each node."""
    (record,) = fleet.cores[1].metadata.topology.queues()
    return [core.shards[record.group].counts(record.uid)[0] for core in fleet.cores.values()]


def test_long_backlog_takes_qos_0_until_the_upgrade_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    """An old replica takes a target with `IF_SHORT_BIT` for an unknown queue, even if that is short."""
    monkeypatch.setattr(special_ids, "SHORT_QUEUE_MESSAGES_MAX", 1)
    fleet = mixed_fleet()
    device, publisher = fleet.persistent("d"), fleet.connect(node=2)
    device.subscribe(("t", 1))
    device.drop()
    for payload in (b"first", b"second"):
        publisher.publish("t", payload)
    assert stored_counts(fleet) == [2, 2, 2]
    fleet.upgrade(3)
    publisher.publish("t", b"not stored")
    assert stored_counts(fleet) == [2, 2, 2]


def test_filters_that_a_node_of_release_1_2_announces_are_taken() -> None:
    """Its array has a fifth field."""
    core = Fleet().cores[1]
    announcement = [core.metadata.revision + 1, [["/", "t", True]], True, True, 0]
    core.service(MqttService).interest.receive(PeerAnnouncement(2, json.dumps(announcement).encode()))
    assert list(context_of(core).topics.remote[2]["/"].filters()) == ["t"]
