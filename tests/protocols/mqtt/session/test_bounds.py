"""A careless client can neither fill a node's memory nor stall it."""

from collections.abc import Iterator
from itertools import product
from typing import Any

import pytest

from cluster.replication.envelope import Health
from node.broker.metadata import changes
from node.broker.queues.mqtt import queries
from node.broker.queues.mqtt.state import MqttState
from node.broker.topics.topic_tree import TopicTree
from node.limits import NEVER_MS
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.session.delivery import fan_out
from node.protocols.mqtt.session.publishing.batch import BATCH_RUNS_MAX
from node.protocols.mqtt.session.service import MqttService
from node.protocols.mqtt.session.subscribing import subscriptions
from tests.node.parts import health_of, requests_of
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Fleet, kinds

PING = wire.packet(0xC0)


@pytest.fixture
def fleet() -> Fleet:
    return Fleet(1)


def set_alarm(fleet: Fleet, shortage: Health) -> None:
    health_of(fleet.cores[1]).set_shortage(shortage)
    fleet.wait()


def test_waiting_subscribes_count_for_their_size(fleet: Fleet) -> None:
    device, frontend = fleet.connect(), fleet.cores[1].frontend
    frontend.receive(device.socket.conn, wire.subscribe(1, ("t" * 50_000, 0)) * 11)
    assert frontend.pending_bytes > 500_000
    assert (len(device.send(PING)), frontend.pending_bytes) == (12, 0)


def test_stray_pubrels_take_turns(fleet: Fleet) -> None:
    device, frontend = fleet.persistent("a"), fleet.cores[1].frontend
    frontend.receive(device.socket.conn, (wire.ack("PUBREL", 1) + wire.ack("PUBACK", 1)) * 20)
    assert frontend.open_requests <= 2
    assert kinds(device.send(PING)).count(("PUBCOMP", 0)) == 20


def test_overlapping_wildcards_are_limited(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(subscriptions, "MQTT_FILTER_SHAPES_MAX", 3)
    device = fleet.connect()
    assert device.subscribe(*[("/".join(each), 0) for each in product("a+", repeat=2)]) == [0, 0, 0, 0x97]
    assert device.subscribe(("b/+", 0), ("b/b/b", 0), ("b/#", 0)) == [0, 0, 0x97]
    device.send(wire.unsubscribe(2, "+/a"))
    assert device.subscribe(("b/#", 0)) == [0]


def test_new_wildcards_do_not_each_search_all_plans(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    publisher, device, steps, scan = fleet.connect(), fleet.persistent("a"), [], TopicTree.scan
    publisher.send(*[wire.publish(f"d/{number}/x") for number in range(200)])

    def counted(*arguments: Any) -> Iterator[Any]:
        return (steps.append(step) or step for step in scan(*arguments))

    monkeypatch.setattr(TopicTree, "scan", counted)
    device.subscribe(*[(f"+/+/y{number}", 0) for number in range(50)], ("+/+/x", 0))
    assert len(steps) < 1_000
    publisher.publish("d/1/x")
    assert device.messages() == [("d/1/x", b"x")]


def test_waiting_message_holds_no_list_of_subscribers(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fan_out, "STEP_SUBSCRIBERS", 1)
    staying, leaving, publisher = fleet.subscriber("t"), fleet.subscriber("t"), fleet.connect()
    frontend = fleet.cores[1].frontend
    frontend.receive(publisher.socket.conn, wire.publish("t", b"x"))
    frontend.receive(leaving.socket.conn, wire.unsubscribe(2, "t"))
    publisher.send(PING)
    assert (staying.messages(), leaving.messages()) == ([("t", b"x")], [])


def test_flood_from_other_nodes_drops_only_the_messages_of_its_vhost(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fan_out, "STEP_SUBSCRIBERS", 0)
    monkeypatch.setattr(fan_out, "PENDING_BYTES_MAX", 10_000)
    fleet = Fleet(1)
    fleet.change(
        changes.add_vhost(0, "other"), changes.set_permissions(0, "guest", "other", ".*", ".*", ".*")
    )
    fleet.subscriber("t")
    assert fleet.connect(user="other:guest").subscribe(("t", 0)) == [0]
    service = fleet.cores[1].service(MqttService)
    for vhost in ["/"] * 15 + ["other"]:
        service.fan_out.deliver(vhost, Header("t", 0, False, b"", -1), [bytes(1_000)], 1_000, None)
    assert (service.counters.dropped, service.fan_out.pending[-1].vhost) == (4, "other")


def test_burst_to_many_topics_is_spread_over_turns(fleet: Fleet) -> None:
    subscriber, publisher = fleet.subscriber("#"), fleet.connect()
    topics, frontend = [str(number) for number in range(2 * BATCH_RUNS_MAX + 1)], fleet.cores[1].frontend
    frontend.receive(publisher.socket.conn, b"".join(map(wire.publish, topics)) + wire.disconnect())
    fleet.cores[1].service(MqttService).fan_out.send_gathered()
    assert frontend.counters.vhost("/").deliver_no_ack == BATCH_RUNS_MAX
    publisher.send(PING)
    assert [topic for topic, _ in subscriber.messages()] == topics


def test_no_retained_message_is_read_for_a_client_that_does_not_read(fleet: Fleet) -> None:
    fleet.connect().publish("r", bytes(10_000), retain=True)
    device = fleet.connect()
    device.socket.set_writable(is_writable=False)
    device.subscribe(("r", 0))
    assert fleet.cores[1].service(MqttService).counters.backlog_bytes < 1_000
    device.socket.set_writable(is_writable=True)
    assert len(device.send()) == 1


def test_unacknowledged_retained_messages_end_a_session_on_a_crowded_node(fleet: Fleet) -> None:
    fleet.connect().send(*[wire.publish(topic, bytes(300_000), qos=1, retain=True) for topic in "ab"])
    device = fleet.connect(properties={"receive_maximum": 1})
    fleet.set_budget(10_000)
    assert kinds(device.send(wire.subscribe(1, ("#", 1))))[-1] == ("DISCONNECT", 0x97)


def test_during_an_alarm_retained_messages_are_copied_as_they_are_taken(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(queries, "PAGE_ITEMS_MAX", 2)
    fleet.connect().send(*[wire.publish(f"r/{number}", b"x", retain=True) for number in range(6)])
    device = fleet.persistent("a")
    set_alarm(fleet, Health.LOW_ON_DISK)
    device.socket.set_writable(is_writable=False)
    device.send(wire.subscribe(1, ("#", 1)))
    fleet.wait(500)
    (record,) = fleet.cores[1].metadata.topology.queues()
    assert sum(fleet.cores[1].shards[record.group].counts(record.uid)[:2]) == 2
    device.socket.set_writable(is_writable=True)
    fleet.wait(1_000)
    assert sorted(each.kind for each in device.take()) == ["PUBLISH"] * 6 + ["SUBACK"]


@pytest.mark.parametrize("end", ["alarm", "connection"])
def test_copying_that_waits_for_the_client_takes_no_ticks_and_ends_with(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch, end: str
) -> None:
    monkeypatch.setattr(queries, "PAGE_ITEMS_MAX", 2)
    fleet.connect().send(*[wire.publish(f"r/{number}", b"x", retain=True) for number in range(6)])
    device, core = fleet.persistent("a"), fleet.cores[1]
    set_alarm(fleet, Health.LOW_ON_DISK)
    device.socket.set_writable(is_writable=False)
    device.send(wire.subscribe(1, ("#", 1)))
    fleet.wait(500)
    (wait,) = [wait for waits in requests_of(core).waits.values() for wait in waits]
    assert wait.due_ms == NEVER_MS
    if end == "alarm":
        set_alarm(fleet, Health(0))
    else:
        device.drop()
    fleet.wait(500)
    (record,) = core.metadata.topology.queues()
    stored = sum(core.shards[record.group].counts(record.uid)[:2])
    assert (stored, core.frontend.open_requests) == (6 if end == "alarm" else 2, 0)


def test_memory_alarm_admits_no_new_persistent_session(fleet: Fleet) -> None:
    fleet.persistent("old").drop()
    set_alarm(fleet, Health.LOW_ON_MEMORY)
    assert (fleet.persistent("old").connack.is_present, fleet.connect().connack.reason) == (True, 0)
    assert fleet.persistent("new").connack is None
    assert (
        sum(len(shard.state_of(MqttState).sessions.by_uid) for shard in fleet.cores[1].shards.values()) == 2
    )
