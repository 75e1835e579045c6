"""MQTT under faults: a few of its random runs, and the races that they have shown."""

import json
from collections import Counter
from contextlib import nullcontext

import pytest

from cluster.types import METADATA_GROUP
from node.broker.effects import PeerAnnouncement
from node.protocols.mqtt.session.service import MqttService
from node.protocols.mqtt.session.subscribing.interest import Announcement
from tests.node.parts import context_of, peers_of
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import KEPT, Fleet
from tests.sim import workloads
from tests.sim.checks.history import Violation
from tests.sim.cluster import SimMqttClient
from tests.sim.mqtt.history import MqttHistory, Receiver


@pytest.mark.long
@pytest.mark.parametrize(("seed", "mode"), [(3, "safety"), (312, "safety"), (5, "liveness")])
def test_nothing_is_violated(seed: int, mode: str) -> None:
    report = workloads.mqtt(seed, mode).execute()
    assert not report.failure, f"{report.failure}\n{report.where}"
    assert report.changes["MQTT arrivals"]


def test_a_node_that_was_just_removed_is_not_in_reach() -> None:
    fleet = Fleet()
    core = fleet.cores[1]
    del peers_of(core)[3]  # as a new roster does, between two ticks
    assert list(core.reachable_peers()) == [2]


def test_the_end_of_a_filter_that_a_peer_never_had_leaves_nothing_there() -> None:
    """A table travels in pages, and a filter may end before its page is sent."""
    core = Fleet().cores[1]
    interest = core.service(MqttService).interest
    join_uid = core.metadata.revision + 1
    for announcement in (
        Announcement(join_uid, [], is_first=True),
        Announcement(join_uid, [("/", "t", False)]),
    ):
        interest.receive(PeerAnnouncement(2, json.dumps(announcement).encode()))
    assert context_of(core).topics.remote[2] == {}


@pytest.mark.parametrize("error_ms", [3_600_000, -3_600_000])
def test_one_wrong_clock_lets_no_message_expire_early(error_ms: int) -> None:
    """The subscriber's node has started with that clock."""
    fleet = Fleet(walls_ms={1: error_ms, 2: 0, 3: 0})
    reader, writer = fleet.persistent("reader", node=1), fleet.connect(node=2)
    reader.subscribe(("t", 1))
    writer.publish("t", b"fresh", qos=1, properties={"message_expiry": 60})
    assert [(each.payload, each.get("message_expiry")) for each in reader.take()] == [(b"fresh", 60)]


def test_an_old_value_in_the_queue_does_not_hide_the_retained_one() -> None:
    fleet = Fleet()
    reader, writer = fleet.persistent("reader", properties={"receive_maximum": 1}), fleet.connect()
    reader.subscribe(("t", 1))
    writer.publish("t", b"first", qos=1, retain=True)
    writer.publish("t", b"waits", qos=1, retain=True)
    first, _ = reader.send(wire.unsubscribe(2, "t"))
    writer.publish("t", b"stored", qos=1, retain=True)
    reader.subscribe(("t", 1))
    (second,) = reader.send(wire.ack("PUBACK", first.packet_id))
    rest = reader.send(wire.ack("PUBACK", second.packet_id))
    assert [each.payload for each in (first, second, *rest)] == [b"first", b"waits", b"stored"]


@pytest.mark.parametrize(
    ("qos", "old_sent_ms", "new_sent_ms", "new_arrivals", "is_stale"),
    [
        pytest.param(1, [1], [2], 1, True, id="no repeat"),
        pytest.param(1, [1, 3], [2, 3], 1, False, id="repeated after the newer one"),
        pytest.param(1, [1, 2], [2], 1, True, id="repeated before the newer one"),
        pytest.param(1, [1, 3], [2, 3], 2, True, id="the repeat of the newer one has arrived"),
        pytest.param(2, [1, 3], [2, 3], 1, True, id="repeated at QoS 2"),
    ],
)
def test_only_a_later_repeat_at_qos_1_may_bring_a_retained_value_back(
    qos: int, old_sent_ms: list[int], new_sent_ms: list[int], new_arrivals: int, *, is_stale: bool
) -> None:
    history, reader = MqttHistory(Fleet(1).cluster, Counter()), Receiver("reader", qos)
    old, new = [history.new_message("t", qos, "writer", is_retained=True) for _ in range(2)]
    for message, times in ((old, old_sent_ms), (new, new_sent_ms)):
        for sent_ms in times:
            history.send(message)
            message.sendings.append((1, sent_ms))
    for _ in range(new_arrivals):
        history.arrive(reader, new, is_current=True)
    with pytest.raises(Violation, match="stale retained value") if is_stale else nullcontext():
        history.arrive_retained(reader, old, None)


def at_home_in(fleet: Fleet, node: int) -> str:
    """A client id whose shard that node leads."""
    core = fleet.cores[node]
    return next(
        name for name in "abcdefghijklmn" if core.leads(core.service(MqttService).shard_of("/", name))
    )


def answers(fleet: Fleet, node: int, *packets: bytes) -> SimMqttClient:
    """Returns as soon as a connection has had an answer to each packet."""
    for _ in range(100):
        client = SimMqttClient(fleet.cluster, node)
        client.send(*packets)
        while client.is_open and len(client.packets) < len(packets):
            fleet.wait(1)
        if client.is_open:
            return client
    raise AssertionError(node)


def test_a_node_floods_a_peer_that_has_joined_while_it_was_down() -> None:
    fleet = Fleet()
    fleet.cluster.crash(3)
    fleet.wait(3_000)
    subscriber = fleet.subscriber("t", 1, node=2)
    fleet.persistent("other").subscribe(("t", 1))
    fleet.world.rules[2, 3].delay_ms = (200, 200)
    fleet.world.start(3)
    answers(fleet, 3, wire.connect("publisher"), wire.publish("t", b"x", qos=1))
    fleet.wait(500)
    assert subscriber.messages() == [("t", b"x")]


def test_a_repeated_subscribe_waits_for_the_peers_too() -> None:
    fleet = Fleet()
    publisher, name = fleet.connect(node=3), at_home_in(fleet, 1)
    fleet.persistent(at_home_in(fleet, 3), node=3).subscribe(("t", 1))  # so the publisher's node has a route
    first = fleet.persistent(name)
    assert fleet.cores[1].leads(METADATA_GROUP)
    fleet.world.rules[1, 3].delay_ms = (200, 200)
    first.socket.send(wire.subscribe(1, ("t", 1)))
    fleet.wait(25)
    assert not first.take()
    second = answers(fleet, 1, wire.connect(name, clean=False, properties=KEPT), wire.subscribe(1, ("t", 1)))
    publisher.publish("t", b"x", qos=1)
    fleet.wait(1_000)
    assert [each.kind for each in second.take()] == ["CONNACK", "SUBACK", "PUBLISH"]


def test_a_connection_that_has_ended_takes_no_more_messages() -> None:
    """Its SUBSCRIBE ends later. By then another connection may have settled them, and their entry may be gone."""
    fleet = Fleet()
    publisher, name = fleet.connect(), at_home_in(fleet, 1)
    first = fleet.persistent(name)
    first.subscribe(("t", 1))
    fleet.world.rules[1, 3].delay_ms = (300, 300)
    first.socket.send(wire.subscribe(2, ("u", 1)))
    publisher.publish("t", b"x", qos=1)
    assert not first.take()
    first.drop()
    fleet.world.rules[1, 3].delay_ms = (0, 3)
    fleet.wait(500)
    assert [(each.payload, each.dup) for each in fleet.persistent(name).take()] == [(b"x", False)]
