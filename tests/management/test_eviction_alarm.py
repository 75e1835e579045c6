"""The alarms that name the backlogs which were evicted for lack of disk space."""

import pytest

from node.broker.queues import evictions
from node.control.eviction import kinds
from node.control.eviction import loop as eviction
from node.control.usage_reports import DiskGauges
from tests.management.watched import Watched
from tests.protocols.mqtt import client as wire
from tests.sim.cluster import SimClient, SimMqttClient


def test_alarm_names_the_client_to_its_vhost_and_ends_by_itself(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(eviction, "MARGIN_BYTES_MIN", 1_000)
    watched = Watched(3)
    device, publisher = [SimMqttClient(watched.cluster, node, version=5) for node in (1, 2)]
    device.send(
        wire.connect("door-17", clean=False, properties={"session_expiry": 600}), wire.subscribe(1, ("t", 1))
    )
    watched.run(1_000)
    device.drop()
    publisher.send(wire.connect("plant"), wire.publish("t", bytes(10_000), qos=1))
    watched.run(1_000)
    assert not watched.alarms(3)
    usage = watched.cluster.cores[1].loops.usage_reports
    usage._disk = DiskGauges(free_bytes=lambda: 500)
    with watched.advice_of("sessions_evicted", 3) as text:
        assert "client 'door-17' of vhost '/';" in text and "add disk space" in text
        (alarm,) = watched.status(3).alarms()
        assert [(each.vhost, each.name) for each in alarm.subjects] == [("/", "door-17")]
        usage._disk = DiskGauges()
        monkeypatch.setattr(evictions, "RECENT_MS", 5_000)


def test_alarm_names_the_queue_whose_dead_letters_were_evicted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(eviction, "MARGIN_BYTES_MIN", 1_000)
    monkeypatch.setattr(kinds, "RECENT_MS", 5_000)
    watched = Watched(1)
    client = SimClient(watched.cluster, 1)
    watched.run(500)
    client.amqp.open_channel(1)
    client.amqp.declare(1, "jobs", {"x-dead-letter-exchange": "missing", "x-message-ttl": 0}, durable=True)
    for _ in range(2):
        client.amqp.publish(1, "", "jobs", bytes(10_000))
    client.flush()
    watched.cluster.cores[1].loops.usage_reports._disk = DiskGauges(free_bytes=lambda: 500)
    with watched.advice_of("backlogs_evicted") as text:
        assert "dropped 2 dead letters that waited in queue 'jobs' in vhost '/';" in text
